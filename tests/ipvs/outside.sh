# shellcheck shell=sh disable=SC1091,SC2086,SC2154
# Tests keepalived with LVS for clients outside the cluster: m1 and m2 share an address, and n1 is
# the client. Sourced by suite.sh.

tls_masters
OUTSIDE=10.0.0.100:8443

# direct NAME: runs the commands of keepalived's unit there, with files of its own.
direct() {
    mkdir -p "/run/$1"
    # As on every Kubernetes node.
    on "$1" sysctl -qw net.ipv4.ip_forward=1
    sed -n 's/^ExecStartPre=//p' /suite/director.service | on "$1" sh -e || return
    start=$(sed -n "s|/run/keepalived.conf|/suite/$1/keepalived.conf|; s|/run/keepalived-etcdha|/run/$1|g; s/^ExecStart=//p" /suite/director.service)
    ip netns exec "$1" $start --log-console >"/tmp/$1/keepalived.log" 2>&1 &
    echo $! >"/tmp/$1-director.pid"
}
owns() { ip -n "$1" addr | grep -q 10.0.0.100/32 || { cat "/tmp/$1/keepalived.log" && false; }; }

check "m1's keepalived starts" direct m1
check "m1 takes the address" within 60000 owns m1
check "m2's keepalived starts" direct m2
check "a client on another host reaches all three apiservers" within 60000 tls_spread n1 $OUTSIDE
cut m1
check "without m1, m2 takes the address" within 60000 owns m2
check "and the client reaches the other two" within 60000 shared_by n1 $OUTSIDE m2 m3
join m1
stop m1-director
stop m2-director
