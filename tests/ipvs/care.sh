# shellcheck shell=sh disable=SC1091,SC2086,SC2154,SC2034,SC2016
# (lib.sh's variables contain no spaces, and single-quoted strings are evaluated later)
# Tests that the controller keeps the real ip_vs table in sync. Sourced by suite.sh; from here on
# the masters serve TLS.

tls_masters
SIX='fd00::11 fd00::12 fd00::13'
CARED="-A -t $VIP:6443 -s rr
    -a -t $VIP:6443 -r 10.0.0.11:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.12:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.13:6443 -m -w 1
    ${FOREIGN:-}"

# Writes the configuration file with both virtual addresses.
both_families() {
    front_file both $VIP "$FOUR"
    {
        printf -- "- vip: '%s'\n  servers:\n" $VIP6
        for server in $SIX; do printf -- "  - {address: '%s'}\n" "$server"; done
    } >>/tmp/both.yaml
}

both_families
# Leftover nftables rules see a packet before IPVS does, so the controller must remove them.
front once --vip $VIP --server $ALL --plane nft --yes >/dev/null
care_on n1 /tmp/both.yaml
from_nothing() { within 20000 told 'managing 6 servers, plane ipvs' && within 20000 tls_spread n1 $VIP:6443; }
check 'care sets all up from nothing' from_nothing
by_ipvs() { tls_spread n1 $VIP:6443 && on n1 ipvsadm -Ln --stats | awk '/^TCP +169/ { print; found = $3 >= 9 } END { exit !found }'; }
# The kernel updates its statistics every two seconds.
check 'care: the plane of before is left, and IPVS gets the connections' within 8000 by_ipvs
check 'care: IPv6 goes to all masters in turn' within 15000 tls_spread n1 "[$VIP6]:6443"
six_out() {
    stop m2 KILL
    within 1000 lacks 'fd00::12' && shared_by n1 "[$VIP6]:6443" m1 m3 || return
    serve_tls m2
    within 2000 has "-a -t [$VIP6]:6443 -r [fd00::12]:6443 -m -w 1" || { cat $CARE_LOG && false; }
}
check 'care: IPv6, a killed server goes and comes back' six_out
# Excludes the binary's file-backed pages, of which the kernel maps more than are used.
# benches/frontend-cost includes them.
slim() { awk '/^(VmRSS|RssAnon)/ { print } /^RssAnon/ { found = $2 <= 8192 } END { exit !found }' "/proc/$care/status"; }
measure 'care: with six servers it allocates at most 8 MB of memory' slim
end_care
front remove --this-host --vip $VIP6 --yes >/dev/null

# External changes to the table while the controller runs.
front_file four $VIP "$FOUR"
: >$CARE_LOG
care_on n1 /tmp/four.yaml
within 5000 told 'managing' >/dev/null && within 5000 holds "$CARED"
damages=0
mended() {
    damages=$((damages + 1))
    "$@" && within 1500 holds "$CARED" && within 1500 the_route && within 500 told_repairs $damages
}
told_repairs() { [ "$(grep -c 'repaired what somebody changed' $CARE_LOG)" -eq "$1" ] || { cat $CARE_LOG && false; }; }
the_route() { ip -n n1 route show table local | grep "^local $VIP dev lo proto 77 scope host src 10.0.0.21"; }
unset_sysctl() { on n1 sh -c 'echo 0 >/proc/sys/net/ipv4/vs/expire_nodest_conn'; }
set_again() { unset_sysctl && within 1500 on n1 grep -x 1 /proc/sys/net/ipv4/vs/expire_nodest_conn && within 500 told_repairs $((damages += 1)); }
check 'care: a deleted service is back within an interval, told once' mended on n1 ipvsadm -D -t $VIP:6443
check 'care: a deleted server' mended on n1 ipvsadm -d -t $VIP:6443 -r 10.0.0.12:6443
check 'care: a changed weight' mended on n1 ipvsadm -e -t $VIP:6443 -r 10.0.0.12:6443 -m -w 9
check 'care: a stranger among the servers' mended on n1 ipvsadm -a -t $VIP:6443 -r 10.0.0.99:6443 -m -w 1
check 'care: a changed scheduler' mended on n1 ipvsadm -E -t $VIP:6443 -s lc
check 'care: a deleted route' mended ip -n n1 route del local $VIP dev lo table local
check 'care: a changed kernel setting' set_again

# Health.
unready() {
    echo unready >/tmp/m1/state
    within 2500 lacks '10.0.0.11:6443 -m -w 1' && shared_by n1 $VIP:6443 m2 m3 && told 'is unready: /readyz answered 500'
}
check 'care: a server that is not ready gets no new connections' unready
ready() { rm /tmp/m1/state && within 2500 holds "$CARED"; }
check 'care: ready again, it is back' ready
mute() {
    echo mute >/tmp/m3/state
    within 4500 lacks '10.0.0.13:6443 -m -w 1' && told 'server 10.0.0.13:6443 was ready, is unready: connected, no answer'
}
check 'care: a server that takes requests and answers none is out' mute
rm /tmp/m3/state
check 'care: it answers again, and is back' within 4500 holds "$CARED"

all_dead() {
    for master in m1 m2 m3; do stop $master KILL; done
    within 3000 told 'no server is ready: trying those that answer, or all where none does' && holds "$CARED"
}
check 'care: when none is good, all stay' all_dead
return_of_one() {
    serve_tls m2
    load n1 $VIP:6443 9 1 | grep 'm2 [3-9];' && within 5000 told "$VIP:6443: a server is ready again"
}
check 'care: one that returns has traffic at once' return_of_one
serve_tls m1
serve_tls m3
check 'care: all return' within 12000 holds "$CARED"

# Configuration changes.
smaller() {
    clients=''
    for number in 1 2 3; do
        hold $number --limit 60s
        clients="$clients $!"
    done
    within 15000 answered || return
    front_file four $VIP '10.0.0.11 10.0.0.12'
    within 5000 told 'the new declaration is in force' && within 5000 has "-a -t $VIP:6443 -r 10.0.0.13:6443 -m -w 0" || return
    sleep 1
    kill $clients || { cat /tmp/held[123] && return 1; }
    within 5000 lacks 10.0.0.13
}
check 'care: a server that is declared no more keeps its connections, and goes after them' smaller
# Debian's kernel has every scheduler but this one.
unknown_rule() {
    awk '/^  servers:/ { print "  scheduler: twos" } { print }' /tmp/four.yaml >/tmp/.four.yaml && mv /tmp/.four.yaml /tmp/four.yaml
    within 5000 told 'this kernel has no scheduler twos' || return
    stop m2 KILL
    within 5000 lacks 10.0.0.12 || return
    serve_tls m2
}
check 'care: a service that the kernel refuses to change loses its dead servers all the same' unknown_rule
broken() {
    echo nonsense >/tmp/four.yaml
    within 3000 told 'the old configuration stays in force' && within 5000 has "-a -t $VIP:6443 -r 10.0.0.12:6443 -m -w 1"
}
check 'care: a broken file changes nothing' broken
front_file four $VIP "$FOUR"
hup() { kill -HUP $care && within 3000 holds "$CARED"; }
check 'care: and a whole one is taken' hup
closed() {
    front_file four $VIP "$FOUR" 'failClosed: true'
    for master in m1 m2 m3; do stop $master KILL; done
    within 5000 lacks '-a -t 169.254.247.1' && load n1 $VIP:6443 6 1 | grep '6 failed (6 connect refused)' || return
    for master in m1 m2 m3; do serve_tls $master; done
    # Without failClosed, all servers would also be in the kernel while none is ready yet.
    within 12000 holds "$CARED"
    found=$?
    front_file four $VIP "$FOUR"
    return $found
}
check 'care: closed on purpose, it refuses at once' closed

# The remaining rules still balance on a second attempt, which is allowed because the masters have
# just started, and on a busy machine one may reset its first client.
ended() { fails_with 0 end_care && holds "$CARED" && { tls_spread n1 $VIP:6443 || tls_spread n1 $VIP:6443; }; }
check 'care: told to end, it leaves the rules' ended
moved() {
    front_file moved 169.254.247.2 "$FOUR"
    care_on n1 /tmp/moved.yaml
    within 8000 has '-A -t 169.254.247.2:6443 -s rr' && within 2000 lacks $VIP:6443 && ! the_route
    found=$?
    end_care
    front remove --this-host --vip 169.254.247.2 --yes
    care_on n1 /tmp/four.yaml
    within 8000 holds "$CARED" && end_care && return $found
}
check 'care: an address that was changed while nobody looked after it is gone' moved

# Restarts under load. A different binary path simulates an upgrade.
ln "$(command -v etcdha)" /tmp/../bin/etcdha-next
restarts() {
    : >$CARE_LOG
    care_on n1 /tmp/four.yaml
    load n1 $VIP:6443 15 7 >/tmp/restarts &
    loading=$!
    sleep 1
    end_care && care_on n1 /tmp/four.yaml
    sleep 1.5
    end_care && care_on n1 /tmp/four.yaml etcdha-next
    sleep 1.5
    end_care KILL
    sleep 0.5
    care_on n1 /tmp/four.yaml
    wait $loading
    # Shown on failure: tells a server that the controller removed from a reset by the guest's kernel.
    cat /tmp/restarts $CARE_LOG
    grep -v '"ok":true' /tmp/load
    # The controller's own probes of the virtual address occasionally take a round-robin slot.
    grep '^105 requests, 0 failed; m1 3[3-7], m2 3[3-7], m3 3[3-7];' /tmp/restarts && kill -0 $care && holds "$CARED"
}
check 'care: restarted, upgraded and killed under load, no connection fails and none goes out of turn' restarts
end_care

# Remote clients, and the controller on a master.
front_file remote_care $VIP "$FOUR" 'serveRemote: true'
care_on n1 /tmp/remote_care.yaml
ip netns list | grep -q '^c1' || host c1 31
ip -n c1 route replace $VIP via 10.0.0.21
check 'care: others are served through the node' within 8000 tls_spread c1 $VIP:6443
end_care
care_on m1 /tmp/four.yaml
check 'care: a master reaches all of them, itself included' within 8000 tls_spread m1 $VIP:6443
end_care
on m1 etcdha frontend remove --this-host --vip $VIP --yes >/dev/null
front remove --this-host --vip $VIP --yes >/dev/null
check 'care: what others own is as it was' holds "${FOREIGN:-}"
