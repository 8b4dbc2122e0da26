# shellcheck shell=sh disable=SC1091,SC2086,SC2154,SC2034,SC2016
# (lib.sh's variables contain no spaces, and single-quoted strings are evaluated later)
# Tests that "frontend once", "status" and "remove --this-host" agree with ipvsadm. Sourced by suite.sh; here the
# masters serve plain HTTP.

for master in m1 m2 m3; do serve "$master"; done
all_serve

dry_run() {
    front once --vip $VIP --server $ALL --dry-run -o json >/tmp/plan.json
    grep -q '"addService"' /tmp/plan.json && grep -q '"setRoute"' /tmp/plan.json && holds ''
}
check 'a dry run tells the plan and changes nothing' dry_run
check 'without a terminal and --yes nothing is changed' fails_with 2 front once --vip $VIP --server $ALL
check 'once sets it up and the virtual address answers' front once --vip $VIP --server $ALL --yes
check 'ipvsadm sees the service and its servers' holds "-A -t $VIP:6443 -s rr
    -a -t $VIP:6443 -r 10.0.0.11:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.12:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.13:6443 -m -w 1"
the_route() {
    ip -n n1 route show table local | grep -q "^local $VIP dev lo proto 77 scope host src 10.0.0.21" &&
        [ "$(on n1 cat /proc/sys/net/ipv4/vs/expire_nodest_conn)" = 1 ]
}
check 'the address is a local route with the node as its source, and deleted servers reset' the_route
check 'connections go to all masters in turn' spreads_evenly n1 $VIP:6443
# Expects the connections made by "once", plus six. The kernel updates its statistics every two
# seconds.
counted() {
    sleep 2.5
    front status --vip $VIP --server $ALL -o json >/tmp/status.json
    told=$(awk '/"connections":/ { sum += $2 } END { print sum }' /tmp/status.json)
    kernel=$(on n1 ipvsadm -Ln --stats | awk '$1 == "->" && /:6443/ { sum += $3 } END { print sum }')
    if [ "$told" -lt 7 ] || [ "$told" -ne "$kernel" ]; then
        echo "ipvsadm: $kernel" && cat /tmp/status.json
        return 1
    fi
}
check 'status counts connections' counted
unchanged() {
    front once --vip $VIP --server $ALL --dry-run -o json | tr -d ' \n' | grep -q '"operations":\[\]'
}
check 'once more is nothing to do' unchanged

for scheduler in rr wrr lc wlc lblc lblcr dh sh mh sed nq fo ovf; do
    scheduled() {
        front once --vip $VIP --server $ALL --scheduler "$scheduler" --yes && has "-A -t $VIP:6443 -s $scheduler" &&
            ask n1 $VIP:6443
    }
    check "scheduler $scheduler" scheduled
done
# Debian's kernel is built without this scheduler.
unloadable() {
    fails_with 1 front once --vip $VIP --server $ALL --scheduler twos --yes 2>/tmp/err
    grep -q 'this kernel has no scheduler twos (module ip_vs_twos)' /tmp/err || { cat /tmp/err && false; }
}
check 'a scheduler that the kernel lacks is named' unloadable
check 'an unknown scheduler is refused with the known ones' fails_with 2 front once --vip $VIP --server $ALL --scheduler own --yes

front once --vip $VIP --server $ALL --yes >/dev/null
on n1 ipvsadm -A -t 10.96.0.1:443 -s wrr
on n1 ipvsadm -a -t 10.96.0.1:443 -r 10.0.0.11:6443 -m -w 7
on n1 ipvsadm -A -u 10.96.0.10:53 -s rr
on n1 ipvsadm -A -f 7 -s rr
on n1 ipvsadm -A -t $VIP:80 -s rr
FOREIGN="-A -t 10.96.0.1:443 -s wrr
    -a -t 10.96.0.1:443 -r 10.0.0.11:6443 -m -w 7
    -A -u 10.96.0.10:53 -s rr
    -A -f 7 -s rr
    -A -t $VIP:80 -s rr"
WHOLE="-A -t $VIP:6443 -s rr
    -a -t $VIP:6443 -r 10.0.0.11:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.12:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.13:6443 -m -w 1
    $FOREIGN"

repaired() {
    on n1 ipvsadm "$@" || return
    fails_with 5 front status --vip $VIP --server $ALL >/dev/null &&
        front once --vip $VIP --server $ALL --yes && holds "$WHOLE"
}
check 'a service that was deleted comes back, others stay' repaired -D -t $VIP:6443
check 'a server that was deleted comes back' repaired -d -t $VIP:6443 -r 10.0.0.12:6443
check 'a weight that was changed is put right' repaired -e -t $VIP:6443 -r 10.0.0.12:6443 -m -w 9
check 'a forwarding method that was changed is put right' repaired -e -t $VIP:6443 -r 10.0.0.12:6443 -g -w 1
check 'a stranger among the servers goes' repaired -a -t $VIP:6443 -r 10.0.0.99:6443 -m -w 1
check 'a scheduler that was changed is put right' repaired -E -t $VIP:6443 -s lc
check 'persistence that was added is taken away' repaired -E -t $VIP:6443 -s rr -p 60
limits() { repaired -e -t $VIP:6443 -r 10.0.0.11:6443 -m -w 1 -x 5 -y 2; }
check 'connection limits that were added are taken away' limits
rerouted() {
    ip -n n1 route del local $VIP dev lo table local || return
    fails_with 5 front status --vip $VIP --server $ALL >/dev/null &&
        front once --vip $VIP --server $ALL --yes && the_route
}
check 'a route that was deleted comes back' rerouted

cat >/tmp/persistent.yaml <<'YAML'
apiVersion: etcdha.dev/v1alpha1
kind: Frontend
services:
  - vip: 169.254.247.1
    scheduler: sh
    schedulerFlags: [fallback, port]
    persistence: 5m
    servers:
      - {address: 10.0.0.11, weight: 3}
      - {address: 10.0.0.12, weight: 0}
YAML
persistent() {
    front once --config /tmp/persistent.yaml --yes && holds "-A -t $VIP:6443 -s sh -p 300 -b sh-fallback,sh-port
        -a -t $VIP:6443 -r 10.0.0.11:6443 -m -w 3
        -a -t $VIP:6443 -r 10.0.0.12:6443 -m -w 0
        $FOREIGN" && [ "$(on n1 cat /proc/sys/net/ipv4/vs/expire_quiescent_template)" = 1 ]
}
check 'a file gives persistence, scheduler flags and weights' persistent
check 'and they go again' front once --vip $VIP --server $ALL --yes
check 'to the very state of before' holds "$WHOLE"

stop m2
left_out() { front once --vip $VIP --server $ALL --yes && lacks 10.0.0.12 && ask n1 $VIP:6443; }
check 'a server that refuses is left out' left_out
stop m1
stop m3
all_stay() { fails_with 5 front once --vip $VIP --server $ALL --yes && holds "$WHOLE"; }
check 'when all refuse, all stay' all_stay
for master in m1 m2 m3; do serve "$master"; done
all_serve
check 'and the virtual address answers as soon as they do' spreads_evenly n1 $VIP:6443

# A connection that is open while its server is cut off, and then deleted from the table.
reset_soon() {
    front once --vip $VIP --server 10.0.0.12 --yes || return
    { sleep 4; echo GET; sleep 30; } | on n1 busybox nc $VIP 6443 >/dev/null 2>&1 &
    client=$!
    sleep 1
    ip -n sw link set m2-e down
    front once --vip $VIP --server 10.0.0.11 --yes
    sleep 4.5
    ip -n sw link set m2-e up
    ! kill -0 $client 2>/dev/null
}
check 'a connection to a deleted server is reset at its next packet' reset_soon
on n1 ipvsadm -d -t $VIP:6443 -r 10.0.0.11:6443
# 7 is curl's exit code for a refused connection; a hang would give another after three seconds.
refused_at_once() { fails_with 7 ask n1 $VIP:6443; }
check 'without a server, connections are refused at once' refused_at_once
front once --vip $VIP --server $ALL --yes >/dev/null

six() { front once --vip $VIP6 --server "$ALL6" --yes && has "-A -t [$VIP6]:6443 -s rr" && spreads_evenly n1 "[$VIP6]:6443"; }
check 'IPv6: connections go to all masters in turn' six
hairpin() { on m1 etcdha frontend once --vip $VIP --server $ALL --yes && spreads_evenly m1 $VIP:6443; }
check 'a master reaches all of them, itself included' hairpin

remote() {
    cat >/tmp/remote.yaml <<YAML
apiVersion: etcdha.dev/v1alpha1
kind: Frontend
serveRemote: true
services:
  - vip: $VIP
    servers: [{address: 10.0.0.11}, {address: 10.0.0.12}, {address: 10.0.0.13}]
YAML
    front once --config /tmp/remote.yaml --yes || return
    host c1 31
    ip -n c1 route add $VIP via 10.0.0.21
    spreads_evenly c1 $VIP:6443
}
check 'others are served through the node when asked for' remote

ip -n n1 link add dummy0 type dummy
ip -n n1 addr add 192.0.2.1/24 dev dummy0
ip -n n1 link set dummy0 up
check 'an address of a link is refused' fails_with 3 front once --vip 192.0.2.1 --server $ALL --yes
check 'and so is one in the network of a link' fails_with 3 front once --vip 10.0.0.100 --server $ALL --yes

many() {
    {
        printf 'apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nservices:\n'
        service=0
        while [ $((service += 1)) -le 50 ]; do
            printf '  - vip: 169.254.250.%d\n    servers:\n' "$service"
            server=0
            while [ $((server += 1)) -le 20 ]; do printf '      - {address: 10.1.%d.%d}\n' "$service" "$server"; done
        done
    } >/tmp/many.yaml
    ip -n n1 route add 10.1.0.0/16 via 10.0.0.11
    fails_with 5 front once --config /tmp/many.yaml --timeout 100ms --yes >/dev/null &&
        [ "$(table | grep -c '^-a -t 169.254.250')" -eq 1000 ] &&
        front remove --this-host --config /tmp/many.yaml --yes && lacks 169.254.250
}
check '1,000 servers over 50 services come and go' many

gone() {
    front remove --this-host --vip $VIP --yes && front remove --this-host --vip $VIP6 --yes && holds "$FOREIGN" &&
        ip -n n1 route show table local >/tmp/routes && ! grep -F $VIP /tmp/routes
}
check 'remove leaves what others own, and nothing of ours' gone
again() { front remove --this-host --vip $VIP --yes | grep -q 'Nothing was there'; }
check 'remove again finds nothing' again
