# shellcheck shell=bash disable=SC2034
# Common paths and helpers for printing messages, failing and running as root.
# Sourced by every script; moves to the root of the repository.

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$ROOT" || exit 1

# Where scripts/fetch unpacks servers, and where the tests look for them.
DEBS=$(realpath -m "${ETCDHA_DEBS:-target/debs}")

# Where scripts/kubernetes links its programs (bin/) and images (images/) for the tests.
KUBERNETES=$(realpath -ms "${ETCDHA_KUBERNETES:-target/kubernetes}")

# Debian leaves these out of an ordinary user's PATH, but the tests pass that PATH on to root.
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin

note() { printf '%s: %s\n' "${0##*/}" "$*" >&2; }

die() {
    note "$*"
    exit 1
}

# Runs a command as root. Without a terminal sudo must not stop to ask for a password.
as_root() {
    if [ "$(id -u)" -eq 0 ]; then
        "$@"
    elif ! command -v sudo >/dev/null; then
        die "this needs root and sudo is not installed: run it as root ($*)"
    elif [ -t 0 ]; then
        sudo "$@"
    else
        sudo -n "$@"
    fi
}

# end_group PID: kills a job started with "set -m" and its children; a no-op if it has exited.
end_group() { [ -z "$1" ] || kill -- "-$1" 2>/dev/null || true; }

# Cargo's output directory.
TARGET=$(realpath -m "${CARGO_TARGET_DIR:-target}")

LOGS=$ROOT/target/test-logs
APT_LOG=$LOGS/apt.log

# Incremental compilation makes a one-off build take 50% longer for no benefit. Keep it only if
# incremental files already exist, as they do in a developer's checkout.
if ! compgen -G "$TARGET/debug/incremental/*" >/dev/null; then
    export CARGO_INCREMENTAL=0
fi

# runs_with PART: whether this run of scripts/test includes that part.
runs_with() { [[ " ${ETCDHA_PARTS:-} " == *" $1 "* ]]; }

# Always selected together, so that their dependencies get the same features and are built once.
PACKAGES=(--workspace --exclude tonic-prost-build --exclude etcdha-fuzz)

need_cargo() {
    command -v cargo >/dev/null || die "cargo is missing: install it with rustup, https://rustup.rs"
    scripts/fetch build
}

# Compiles the programs and all their tests. Whatever uses this build shares one compilation.
build_for_tests() {
    cargo test --locked "${PACKAGES[@]}" --no-run --lib --bins --test '*' "$@"
}

# Makes cargo and nextest start test programs as root, while the build stays the user's.
RUN_AS_ROOT=(--config "target.'cfg(all())'.runner = ['$ROOT/scripts/lib/as-root']")

# Tests can't ask for a password. So this asks once, and refreshes it for as long as the script runs.
keep_sudo_alive() {
    [ "$EUID" -ne 0 ] || return 0
    as_root true
    while sleep 60 && kill -0 $$; do sudo -nv; done </dev/null >/dev/null 2>&1 &
}
