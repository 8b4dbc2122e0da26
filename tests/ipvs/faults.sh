# shellcheck shell=sh disable=SC1091,SC2086,SC2154,SC2034,SC2016
# (lib.sh's variables contain no spaces, and single-quoted strings are evaluated later)
# Measures how long clients are sent to a failing server, and how many of them fail. Sourced by
# suite.sh, after care.sh. The controller is restarted for each fault, so that no server is treated
# as flapping.

tls_masters
FRONT=$VIP:6443
begin_front() {
    : >$CARE_LOG
    care_on n1 /tmp/four.yaml
    within 30000 tls_spread n1 "$FRONT"
}
end_front() { end_care; }

# at_most OUT FAILED BACK: checks the limits. A recovered server gets every third connection, so its
# first may come 200 ms later. A busy machine delays everything, so the limits are raised by the
# healthy servers' response time (up to a second), and by the connections that the faulty server
# gets in that time: one per 200 ms.
at_most() {
    [ "$slow" -le 1000 ] || slow=1000
    if [ "$out" -gt $(($1 + slow)) ] || [ "$bad" -gt $(($2 + ($2 > 0) * slow / 200)) ] || [ "$back" -gt $(($3 + slow)) ]; then
        cat $CARE_LOG
        return 1
    fi
    tail -n 1 /tmp/judged
}

front_file four $VIP "$FOUR"
killed() { stand_in m1 && fault m1 1.5 2 7 'take_over m1' 'revive m1' && at_most 300 2 1400; }
cut_off() { fault m2 1.5 4 9 'cut m2' 'join m2' && at_most 3200 18 1400; }
hung() { fault m3 1.5 4 9 'kill -STOP $(pid m3)' 'kill -CONT $(pid m3)' && at_most 3200 18 1400; }
not_ready() { fault m1 1.5 3 8 'echo unready >/tmp/m1/state' 'rm /tmp/m1/state' && at_most 1200 0 1400; }

measure 'killed: out within 0.3 s, at most 2 failed, back within 1.2 s' at_best killed
measure 'cut off: out within 3.2 s, at most 18 failed, back within 1.2 s' at_best cut_off
measure 'hung: out within 3.2 s, at most 18 failed, back within 1.2 s' at_best hung
measure 'not ready: out within 1.2 s, none failed, back within 1.2 s' at_best not_ready

# Long-lived connections from this node, both busy and idle. The controller has the kernel abort
# them, because TCP would only notice at its next retransmission, which backs off (1.4, 3 and 6 s).
# held SERVER EVERY BEGIN END: opens connections until one goes to SERVER. Sets $reset, the time
# from the server's removal until that connection ends.
held() {
    begin_front || return
    let_go
    for number in 1 2 3; do
        hold $number --every "$2" --limit 15s
    done
    if ! within 15000 answered; then
        end_front
        return 1
    fi
    sleep 0.5
    eval "$3"
    within 4000 lacks "$(address "$1")" && removed=$(now)
    sleep 2
    eval "$4"
    end_front
    held=$(grep -l "^$1 " /tmp/held[123]) || { cat /tmp/held[123] && return 1; }
    ended=$(sed -n '2s/ .*//p' "$held")
    [ -n "$ended" ] || { cat "$held" && return 1; }
    reset=$((ended - removed))
    echo "reset $reset ms after the removal: $(tail -n 1 "$held")"
}
address() { case $1 in m1) echo 10.0.0.11 ;; m2) echo 10.0.0.12 ;; m3) echo 10.0.0.13 ;; esac; }
# ends HOW SERVER...: "aborted" means that the kernel aborted the connection on request. A packet
# sent between the removal and the abort finds no server behind the address and gets a reset.
ends() {
    how=$1
    shift
    held "$@" && [ $reset -le 1000 ] && grep -qE "http ($how)" "$held"
}
busy() { ends 'aborted|reset' m3 100ms 'kill -STOP $(pid m3)' 'kill -CONT $(pid m3)'; }
measure 'a connection to a hung server ends within a second of its removal' at_best busy
cut_while_busy() { ends 'aborted|reset' m2 100ms 'cut m2' 'join m2'; }
measure 'a connection to a server that was cut off does, too' at_best cut_while_busy
quiet() { ends aborted m2 30s 'cut m2' 'join m2'; }
measure 'and one that says nothing' at_best quiet
front remove --this-host --vip $VIP --yes >/dev/null
