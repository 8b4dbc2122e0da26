# shellcheck shell=sh disable=SC1091,SC2086,SC2154,SC2034,SC2016
# (variables of lib.sh hold no spaces, and words in single quotes are evaluated later)
# Does a node that was started again get its front end back from nothing but the static pod's command? A boot of its own: no module
# is loaded, no setting made. The pods' files are those of "etcdha frontend write pod" (scripts/ipvs-vm).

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

# The command that the pod's manifest has, a word a line.
POD=$(sed -n '/^  - command:/,/^    image:/s/^    - //p' /suite/node/etcdha-frontend.yaml)
fresh() { ! grep ip_vs /proc/modules && [ ! -e /proc/sys/net/ipv4/vs ]; }
check 'no ip_vs is loaded' fresh
# shellcheck disable=SC2086 # the words of a command
start_pod() { ip netns exec n1 $POD >>$CARE_LOG 2>&1 & }
check 'the pod has a command' [ "$(echo "$POD" | wc -l)" -ge 4 ]
start_pod
check 'the pod alone: connections go to all masters in turn' within 20000 tls_spread n1 $VIP:6443
# On a busy machine a health check may come too late, and care rightly takes that server's weight for a moment.
check 'ipvsadm sees the service and its servers' within 20000 holds "$TABLE"
setting() { on "$1" grep -x 1 /proc/sys/net/ipv4/vs/expire_nodest_conn; }
check 'and the kernel is set' setting n1
routed() { ip -n "$1" route show table local | grep "^local $VIP dev lo proto 77 scope host src $2"; }
check 'and routes' routed n1 10.0.0.21

# The pod that is not privileged: one capability, and a /proc/sys that is read-only. Two files have prepared the kernel.
as_systemd_does() {
    grep -v '^#' /suite/node/etcdha-frontend.conf | while read -r module; do modprobe "$module" || return; done
    # What the kernel does not know is left out (-), which this sysctl can't say.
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

# The same without those files: what care can't set is told once, and servers come and go all the same.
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
