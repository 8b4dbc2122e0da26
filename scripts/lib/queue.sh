# shellcheck shell=bash
# Runs end-to-end tests from one queue. nextest starts the longest first, and as many at once as their
# weights in tests/tiers allow. Each test runs through scripts/lib/run-test.

. scripts/lib/tiers.sh
. scripts/lib/wheels.sh

# Reads names, and prints nextest's settings for them. Its priorities go from -100 to 100.
queue_settings() {
    cat tests/nextest.toml
    assign_tiers | awk 'NR == FNR { seconds[$1] = $2; next }
        {
            # A test that runs alone waits until all others have ended, so those come last.
            priority = $3 == 10 ? -100 : int(3 * sqrt($1 in seconds ? seconds[$1] : 300))
            printf "[[profile.default.overrides]]\nfilter = \"test(=%s)\"\nthreads-required = %d\npriority = %d\n",
                $1, $3, (priority > 100 ? 100 : priority)
        }' <(table durations) -
}

# run_queue NAMES [NEXTEST_FLAG...]: NAMES has a test on each line.
run_queue() (
    local names=$1 settings nextest
    [ -n "$names" ] || die "no end-to-end test is selected"
    [ -z "${ETCDHA_MEASURE:-}" ] || command -v perf >/dev/null || die "ETCDHA_MEASURE needs perf: apt-get install linux-perf"
    nextest=$(wheel_program cargo-nextest)
    settings=$(mktemp --suffix .toml)
    trap 'rm -f "$settings"' EXIT
    queue_settings <<<"$names" >"$settings"
    # Dozens of Go servers share the processors. With one thread each, none spins looking for work.
    export GOMAXPROCS=1 GOGC=400 ETCDHA_DURATIONS=$RECORDED_DURATIONS
    # Waking a thread is expensive in a virtual machine, and Go's runtime sleeps for microseconds at a
    # time. So coalesce timers that expire within 20 ms of each other (etcd's heartbeat is 100 ms), and
    # keep a waking thread from preempting the running one.
    chrt --batch --pid 0 "$BASHPID"
    echo 20000000 >/proc/self/timerslack_ns
    "$nextest" nextest run --locked "${PACKAGES[@]}" --config-file "$settings" \
        --config "target.'cfg(all())'.runner = ['$ROOT/scripts/lib/run-test']" \
        --test e2e --run-ignored all --filterset "test(=${names//$'\n'/) | test(=})" "${@:2}"
)

# Fetches what the tests beyond the first tier need, and selects the shipped etcdha for them.
prepare_hosts_with_systemd() {
    scripts/fetch
    scripts/kubernetes >/dev/null
    ETCDHA=${ETCDHA:-$(scripts/build)}
    export ETCDHA
}
