# shellcheck shell=sh disable=SC1091,SC2086,SC2154,SC2034,SC2016
# (lib.sh's variables contain no spaces, and single-quoted strings are evaluated later)
# Tests that the static pod's command alone restores the front end on a rebooted node. Runs in a
# separate boot, with no module loaded and no sysctl set. The pods' files come from "etcdha frontend
# write pod" (scripts/ipvs-vm).

. /suite/lib.sh
. /suite/prepare.sh
host n2 22
for master in m1 m2 m3; do serve_tls "$master"; done
ln -s /bin/etcdha /etcdha
mkdir -p /etc/etcdha/frontend
cp /suite/node/frontend.yaml /suite/node/ca.crt /etc/etcdha/frontend/
TABLE="-A -t $VIP:6443 -s rr
    -a -t $VIP:6443 -r 10.0.0.11:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.12:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.13:6443 -m -w 1"

# The command from the pod's manifest, one argument per line.
POD=$(sed -n '/^  - command:/,/^    image:/s/^    - //p' /suite/node/etcdha-frontend.yaml)
fresh() { ! grep ip_vs /proc/modules && [ ! -e /proc/sys/net/ipv4/vs ]; }
check 'no ip_vs is loaded' fresh
# shellcheck disable=SC2086 # the words of a command
start_pod() { ip netns exec n1 $POD >>$CARE_LOG 2>&1 & }
check 'the pod has a command' [ "$(echo "$POD" | wc -l)" -ge 4 ]
start_pod
check 'the pod alone: connections go to all masters in turn' within 20000 tls_spread n1 $VIP:6443
# On a busy machine a health check may time out, and the controller then correctly zeroes that
# server's weight for a moment.
check 'ipvsadm sees the service and its servers' within 20000 holds "$TABLE"
setting() { on "$1" grep -x 1 /proc/sys/net/ipv4/vs/expire_nodest_conn; }
check 'and the kernel is set' setting n1
routed() { ip -n "$1" route show table local | grep "^local $VIP dev lo proto 77 scope host src $2"; }
check 'and routes' routed n1 10.0.0.21

# The unprivileged pod: one capability and a read-only /proc/sys. Two files prepare the kernel.
as_systemd_does() {
    grep -v '^#' /suite/node/etcdha-frontend.conf | while read -r module; do modprobe "$module" || return; done
    # Strip the "-" prefix (ignore unknown settings), which this sysctl does not support.
    sed 's/^-//' /suite/node/90-etcdha-frontend.conf >/tmp/sysctl.conf && on n2 sysctl -p /tmp/sysctl.conf
}
check 'the files for modules-load.d and sysctl.d are taken' as_systemd_does
cat >/tmp/confined.sh <<'SH'
mount -o bind /proc/sys /proc/sys && mount -o remount,bind,ro /proc/sys || exit
! echo 0 2>/dev/null >/proc/sys/net/ipv4/vs/expire_nodest_conn || exit
exec setpriv --bounding-set=-all,+net_admin --inh-caps=-all,+net_admin --no-new-privs "$@"
SH
# shellcheck disable=SC2086 # the words of a command
confined() {
    : >$CARE_LOG
    ip netns exec n2 unshare -m /bin/sh /tmp/confined.sh $POD >>$CARE_LOG 2>&1 &
    care=$!
    within 20000 tls_spread n2 $VIP:6443 || { cat $CARE_LOG && false; }
}
check 'one capability is enough: connections go to all masters in turn' confined
confined_is() { grep -x 'CapEff:.*0000000000001000' "/proc/$care/status" && setting n2 && routed n2 10.0.0.22; }
check 'it has no other, and the kernel is as the files say' confined_is
quiet() { ! grep 'could not be updated' $CARE_LOG; }
check 'and it has nothing to complain about' quiet
end_care

# The same without those files: the controller reports once what it can't set, and still adds and
# removes servers.
even() { shared_by n3 $VIP:6443 m1 m3; }
# shellcheck disable=SC2086 # the words of a command
unprepared() {
    host n3 23
    : >$CARE_LOG
    ip netns exec n3 unshare -m /bin/sh /tmp/confined.sh $POD >>$CARE_LOG 2>&1 &
    care=$!
    within 20000 tls_spread n3 $VIP:6443 || return
    told 'set the kernel setting net.ipv4.vs.expire_nodest_conn: Read-only file system' || return
    stop m2 KILL
    within 5000 even && [ "$(grep -c Read-only $CARE_LOG)" -eq 1 ]
}
check 'a setting that can not be made is told once, and keeps no dead server in' unprepared
end_care
result
