# shellcheck shell=sh disable=SC1091,SC2086,SC2154,SC2034,SC2016
# (lib.sh's variables contain no spaces, and single-quoted strings are evaluated later)
# Compares how soon each system removes a failing apiserver and how many requests fail.
# benches/frontend boots this suite and evaluates its output lines:
# RESULT FAULT SYSTEM OUT FAILED BACK (milliseconds, requests).

. /suite/lib.sh
RACE=/suite/race
for master in m1 m2 m3; do serve_tls "$master"; done
ip -n n1 route add local $VIP dev lo table local src 10.0.0.21 proto static

# stamped COMMAND...: runs a program in the background and timestamps its output lines; $stamped is
# its PID.
stamped() {
    rm -f /tmp/lines && mkfifo /tmp/lines
    : >$CARE_LOG
    while IFS= read -r line; do echo "$(now) $line"; done </tmp/lines >>$CARE_LOG &
    ip netns exec n1 "$@" >/tmp/lines 2>&1 &
    stamped=$!
}
end_stamped() { kill $stamped && wait $stamped; }

begin_front() {
    FRONT=$VIP:6443
    case $system in
    etcdha) care_on n1 $RACE/ipvs.yaml ;;
    etcdha-nft) care_on n1 $RACE/nft.yaml ;;
    haproxy*)
        FRONT=10.0.0.21:6443
        stamped haproxy -db -f "$RACE/$system.cfg"
        ;;
    lvs*)
        # The rendered file asks for this. The how-tos omit it, and it is off by default.
        on n1 sh -c "echo $([ "$system" = lvs ] && echo 1 || echo 0) >/proc/sys/net/ipv4/vs/expire_nodest_conn"
        stamped keepalived --dont-fork --log-console --log-detail --no-syslog --use-file "$RACE/$system.conf"
        ;;
    esac
    within 30000 tls_spread n1 "$FRONT" >/dev/null
}
end_front() {
    case $system in
    etcdha*)
        end_care
        on n1 etcdha frontend remove --this-host --config "$RACE/${system##*-}.yaml" --yes >/dev/null 2>&1 ||
            on n1 etcdha frontend remove --this-host --config $RACE/ipvs.yaml --yes >/dev/null
        ip -n n1 route replace local $VIP dev lo table local src 10.0.0.21 proto static
        ;;
    *) end_stamped ;;
    esac
    on n1 ipvsadm --clear
}

# haproxy's retries hide from clients when it stopped trying the dead server, so read its log.
log_out() {
    case $system in haproxy*) ;; *) return ;; esac
    down=$(awk -v server="/$1 is DOWN" -v began="$began" 'index($0, server) && $1 >= began { print $1 - began; exit }' $CARE_LOG)
    [ "${down:-0}" -le "$out" ] || out=$down
}

race() {
    if fault "$2" 5.5 "$hold" "$seconds" "$3" "$4" >/tmp/out 2>&1; then
        log_out "$2"
        echo "RESULT $1 $system $out $bad $back"
    else
        echo "RESULT $1 $system none none none"
        cat /tmp/out $CARE_LOG
    fi
}

ip -n n1 link set lo up
modprobe ip_vs
seconds=${RACE_SECONDS:-36}
hold=$((seconds - 19))
for system in ${RACE_SYSTEMS:-etcdha etcdha-nft haproxy haproxy-howto lvs lvs-howto}; do
    stand_in m1
    race killed m1 'take_over m1' 'revive m1'
    race cut-off m2 'cut m2' 'join m2'
    race hung m3 'kill -STOP $(pid m3)' 'kill -CONT $(pid m3)'
    race not-ready m1 'echo unready >/tmp/m1/state' 'rm /tmp/m1/state'
done
