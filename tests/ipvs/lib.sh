# shellcheck shell=sh disable=SC2086,SC2034
# Sourced by the guest's suites. Provides a fixture of three masters and a node (network namespaces
# on a bridge), counted checks, and the kernel's table as ipvsadm shows it.

VIP=169.254.247.1
VIP6=fd65:7463:6468:6100::1
# shellcheck disable=SC2034 # for those who source this
ALL=10.0.0.11,10.0.0.12,10.0.0.13 ALL6='[fd00::11]:6443,[fd00::12]:6443,[fd00::13]:6443'
PKI=/suite/pki
FOUR='10.0.0.11 10.0.0.12 10.0.0.13'
CARE_LOG=/tmp/care.log
passed=0 failed=0

# check WHAT COMMAND...: counts a command as passed or failed, and prints its output on failure.
check() {
    what=$1
    shift
    if "$@" >/tmp/out 2>&1; then
        passed=$((passed + 1))
        echo "ok   $what"
    else
        failed=$((failed + 1))
        echo "FAIL $what"
        sed 's/^/     /' /tmp/out
    fi
}

on() { ip netns exec "$@"; }
front() { on n1 etcdha frontend "$@"; }
# No pipe, which would hide ipvsadm's exit code: a failure must not look like an empty table.
table() { on n1 ipvsadm -Sn >/tmp/table && sort /tmp/table; }

# holds LINES: succeeds if the table is exactly LINES.
holds() {
    table >/tmp/found || return
    printf '%s\n' "$1" | sed 's/^ *//; /^$/d' | sort >/tmp/expected
    diff -u /tmp/expected /tmp/found
}

# measure WHAT COMMAND: a check that also shows the measurements, which the command prints last.
measure() {
    check "$@"
    tail -n 1 /tmp/out | sed 's/^/     /'
}

has() { table | grep -qxF -e "$1" || { table; false; }; }
lacks() { table >/tmp/lacking && ! grep -F -e "$1" /tmp/lacking; }
fails_with() {
    code=$1
    shift
    "$@"
    found=$?
    [ "$found" -eq "$code" ] || { echo "exit code $found, expected $code" && false; }
}

# ask NAMESPACE URL: the name of the master that answers.
ask() { on "$1" curl -sS -m 3 "http://$2/name"; }

# spread NAMESPACE URL: sends six requests and prints how many each of the three masters answered.
spread() {
    for _ in 1 2 3 4 5 6; do ask "$1" "$2" || return; done | sort | uniq -c | sed 's/^ *//' | tr '\n' ' '
}
spreads_evenly() {
    found=$(spread "$1" "$2")
    [ "$found" = "2 m1 2 m2 2 m3 " ] || { echo "found: $found" && false; }
}

host() {
    ip netns add "$1"
    ip -n sw link add "$1-e" type veth peer name eth0 netns "$1"
    ip -n sw link set "$1-e" master bridge up
    ip -n "$1" link set lo up
    ip -n "$1" addr add "10.0.0.$2/24" dev eth0
    ip -n "$1" addr add "fd00::$2/64" dev eth0 nodad
    ip -n "$1" link set eth0 up
    mkdir -p "/tmp/$1" && echo "$1" >"/tmp/$1/name"
}

# serve NAME: starts a plain HTTP server that responds with NAME.
serve() {
    # Not called through a function, because $! would then be a subshell.
    ip netns exec "$1" busybox httpd -f -p '[::]:6443' -h "/tmp/$1" &
    echo $! >"/tmp/$1.pid"
}

all_serve() { for master in m1 m2 m3; do within 15000 ask "$master" 127.0.0.1:6443 >/dev/null; done; }

# serve_tls NAME: starts a mock apiserver for the front end; /tmp/NAME/state controls its health.
serve_tls() {
    start_tls "$1" "/tmp/$1/log" "/tmp/$1.pid"
    within 15000 grep -q listens "/tmp/$1/log"
}
start_tls() {
    : >"$2"
    ip netns exec "$1" testbed apiserver "$1" --listen '[::]:6443' --cert $PKI/server.crt --key $PKI/server.key \
        --state "/tmp/$1/state" >"$2" 2>&1 &
    echo $! >"$3"
}

# Starting a program takes seconds in a busy guest, which must not count against the front end. So:
#   stand_in NAME    starts a standby server next to the running one
#   take_over NAME   kills the running server
#   revive NAME      makes the standby listen
stand_in() {
    echo down >"/tmp/$1/state"
    start_tls "$1" "/tmp/$1/next" "/tmp/$1.next"
    within 15000 grep -q 'is ready to listen' "/tmp/$1/next"
}
take_over() {
    stop "$1" KILL
    mv "/tmp/$1.next" "/tmp/$1.pid"
}
revive() { rm "/tmp/$1/state" && within 15000 grep -q listens "/tmp/$1/next"; }

# Switches the masters to TLS.
tls_masters() {
    for master in m1 m2 m3; do
        [ ! -s "/tmp/$master/log" ] || continue
        [ ! -e "/tmp/$master.pid" ] || stop "$master"
        serve_tls "$master"
    done
}

pid() { cat "/tmp/$1.pid"; }

# stop NAME [SIGNAL]
stop() {
    kill "-${2:-TERM}" "$(cat "/tmp/$1.pid")"
    wait "$(cat "/tmp/$1.pid")" 2>/dev/null
}

now() { date +%s%3N; }

# within MILLISECONDS COMMAND...: retries the command until it succeeds; fails on timeout.
within() {
    deadline=$(($(now) + $1))
    shift
    while :; do
        # The last attempt starts after the deadline, so that a stalled shell does not miss a change
        # that happened in time.
        looked=$(now)
        "$@" >/tmp/within 2>&1 && return
        [ "$looked" -lt $deadline ] || break
        sleep 0.05
    done
    cat /tmp/within
    return 1
}

# load NAMESPACE URL RATE SECONDS: opens new TLS connections, each with a timeout of three seconds,
# and records the results in /tmp/load.
load() {
    ip netns exec "$1" testbed load --url "https://$2/" --ca $PKI/ca.crt --rate "$3" --seconds "$4" --limit 3s --out /tmp/load
}

# tls_spread NAMESPACE URL: checks that nine connections go round-robin to three masters.
# The controller may probe the virtual address in between, which takes a round-robin slot.
tls_spread() { load "$1" "$2" 9 1 | tee /tmp/summary | grep '^9 requests, 0 failed; m1 [234], m2 [234], m3 [234];' || { cat /tmp/summary && false; }; }
# shared_by NAMESPACE URL NAME NAME: the same for six connections and these two masters.
shared_by() { load "$1" "$2" 6 1 | tee /tmp/summary | grep " 0 failed; $3 [234], $4 [234];" || { cat /tmp/summary && false; }; }

# hold NUMBER [FLAG...]: starts a client that keeps one connection to $VIP open and logs to
# /tmp/heldNUMBER. $! is its PID.
hold() {
    number=$1
    shift
    ip netns exec n1 testbed hold --url "https://$VIP:6443/" --ca $PKI/ca.crt "$@" >"/tmp/held$number" &
    holding="$holding $!"
}
holding=
# Kills those clients; any that are still connected would write to the next clients' files.
let_go() {
    [ -z "$holding" ] || { kill $holding; wait $holding; } 2>/dev/null
    holding=
}
answered() { [ "$(cat /tmp/held[123] | grep -c after)" -eq 3 ] || { cat /tmp/held[123] && false; }; }

# care_on NAMESPACE FILE [PROGRAM]: runs the controller in the background; $care is its PID.
care_on() {
    ip netns exec "$1" "${3:-etcdha}" frontend run --config "$2" >>$CARE_LOG 2>&1 &
    care=$!
}

# end_care [SIGNAL]: stops the controller and returns its exit code.
end_care() {
    kill "-${1:-TERM}" "$care"
    wait "$care"
}

told() { grep -F -e "$1" $CARE_LOG || { cat $CARE_LOG && false; }; }

# front_file NAME VIP SERVERS [MORE]: atomically writes the front end configuration /tmp/NAME.yaml.
front_file() {
    {
        printf 'apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nprobe: {ca: %s/ca.crt}\n%s\nservices:\n' $PKI "${4:-}"
        printf -- "- vip: '%s'\n  servers:\n" "$2"
        for server in $3; do printf -- "  - {address: '%s'}\n" "$server"; done
    } >"/tmp/.$1.yaml"
    mv "/tmp/.$1.yaml" "/tmp/$1.yaml"
}

# cut NAME / join NAME: takes the host's network link down or up.
cut() { ip -n sw link set "$1-e" down; }
join() { ip -n sw link set "$1-e" up; }

# fault SERVER LEAD HOLD SECONDS BEGIN END: opens 15 new connections per second to $FRONT for
# SECONDS. After LEAD, injects a fault into SERVER that lasts for HOLD. Sets and prints $out, $back
# and $slow (milliseconds) and $bad (failed requests). The caller defines begin_front and end_front.
fault() {
    begin_front && sleep 2 || return
    load n1 "$FRONT" 15 "$4" >/tmp/summary &
    loading=$!
    sleep "$2"
    began=$(now)
    eval "$5"
    sleep "$3"
    until=$(now)
    eval "$6"
    over=$(now)
    wait $loading
    end_front
    judge "$1" "$began" "$until" "$over"
}

# at_best COMMAND...: passes if one of three attempts does; machine load can only worsen a result.
at_best() { "$@" || "$@" || "$@"; }

# judge SERVER BEGAN UNTIL OVER: computes the results. OUT is the time from the fault to the last
# connection sent to SERVER. BACK is the time from the end of the fault (between UNTIL and OVER) to
# the first connection that SERVER answers again. SLOW is the longest response time of a healthy
# server: this machine can delay any process that long, including the controller.
judge() {
    measured=$(tr -d '{}"' </tmp/load | awk -F '[:,]' -v server="$1" -v began="$2" -v until="$3" -v over="$4" '
        { start = $2; ok = $6 == "true"; there = $8 == server }
        !ok { bad++ }
        start >= began && start < until && (!ok || there) && start - began > out { out = start - began }
        start >= until && there && (first == "" || start < first) { first = start }
        ok && !there && $4 > slow { slow = $4 }
        END { printf "%d %d %d %d", out, bad, first == "" ? 99999 : first < over ? 0 : first - over, slow }')
    read -r out bad back slow <<RESULT
$measured
RESULT
    cat /tmp/summary
    echo "out after $out ms, $bad failed, back after $back ms; others answered within $slow ms" | tee /tmp/judged
}

result() {
    echo "test result: $([ $failed -eq 0 ] && echo ok || echo FAILED). $passed passed; $failed failed; 0 ignored"
    [ $failed -eq 0 ]
}

ip netns add sw
ip -n sw link add bridge type bridge
ip -n sw link set bridge up
host m1 11 && host m2 12 && host m3 13 && host n1 21
