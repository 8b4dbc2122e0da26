# shellcheck shell=sh disable=SC1091,SC2086,SC2154
# Tests that connections use a source address that replies can reach, whichever networks the server
# and client are in. Sourced by suite.sh.

for master in m1 m2; do
    [ ! -e "/tmp/$master.pid" ] || stop "$master"
    rm -f "/tmp/$master/log"
    serve "$master"
done

# The second master is in a separate network and has no route to the node's other address.
ip -n n1 addr add 10.1.0.21/24 dev eth0
ip -n m2 addr add 10.1.0.12/24 dev eth0
ip -n m2 route add blackhole 10.0.0.21/32
apart() {
    within 15000 ask n1 10.0.0.11:6443 && within 15000 ask n1 10.1.0.12:6443 || return
    front once --vip $VIP --server 10.0.0.11,10.1.0.12 --yes || return
    found=$(spread n1 $VIP:6443)
    [ "$found" = "3 m1 3 m2 " ] || { echo "found: $found" && false; }
}
check 'servers in two networks are both reached' apart
settled() { front once --vip $VIP --server 10.0.0.11,10.1.0.12 --yes | grep 'Nothing was changed'; }
check 'and once more is nothing to do' settled

through() {
    cat >/tmp/through.yaml <<YAML
apiVersion: etcdha.dev/v1alpha1
kind: Frontend
serveRemote: true
services:
  - vip: $VIP
    servers: [{address: 10.0.0.11}, {address: 10.1.0.12}]
YAML
    front once --config /tmp/through.yaml --yes || return
    [ -e /run/netns/c2 ] || host c2 32
    ip -n c2 route replace $VIP via 10.0.0.21
    found=$(spread c2 $VIP:6443)
    [ "$found" = "3 m1 3 m2 " ] || { echo "found: $found" && false; }
}
check 'and so are they by others through the node' through
tidy() {
    ip -n m2 route del blackhole 10.0.0.21/32
    front remove --this-host --vip $VIP --yes && ip -n n1 addr del 10.1.0.21/24 dev eth0 && ip -n m2 addr del 10.1.0.12/24 dev eth0
}
check 'remove takes all of it away' tidy
for master in m1 m2; do stop "$master" && rm "/tmp/$master.pid"; done
