# shellcheck shell=bash
# What the benchmarks with test hosts share. They include this after common.sh.

# begin_benchmark [ROUNDS] [OPTION...]: builds what is missing, and keeps the arguments.
begin_benchmark() {
    bench_arguments=("$@")
    [[ ! ${1:-} =~ ^[0-9] ]] || bench_arguments=(--rounds "$@")
    as_root true || die "the hosts need root, and sudo did not let us: run it as root"
    need_cargo
    [ -n "${ETCDHA:-}" ] || ETCDHA=$(scripts/build)
    [ -x "$ETCDHA" ] || die "there is no program at $ETCDHA"
    bed=$(scripts/build testbed)
    # A benchmark that is killed cannot clean up after itself.
    trap 'as_root "$bed" sweep >&2' EXIT
}

# run_benchmark NAME [OPTION...]: runs a benchmark of the test bed with the arguments that were kept.
run_benchmark() {
    local environment=(ETCDHA_DEBS="$DEBS" ETCDHA_KUBERNETES="$KUBERNETES" PATH="$PATH")
    [ -z "${ETCDHA_BENCH_PROFILE:-}" ] || environment+=(ETCDHA_BENCH_PROFILE=yes)
    as_root env "${environment[@]}" "$bed" "bench-$1" --etcdha "$ETCDHA" "${bench_arguments[@]}" "${@:2}"
}
