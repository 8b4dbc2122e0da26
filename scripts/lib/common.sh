# shellcheck shell=bash disable=SC2034
# Where is the repository, and how does a script speak, fail and become root?
# Sourced by every script; moves to the root of the repository.

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$ROOT" || exit 1

# Where scripts/fetch unpacks servers, and where the tests look for them.
DEBS=$(realpath -m "${ETCDHA_DEBS:-target/debs}")

# Where scripts/kubernetes shows what it built (bin/) and made (images/), and where the tests look for it.
KUBERNETES=$(realpath -ms "${ETCDHA_KUBERNETES:-target/kubernetes}")

# How a part of scripts/test ends that was told to test nothing.
SKIPPED=77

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

# end_group PID: ends a job that was started with "set -m", and all that it started; nothing where it has ended.
end_group() { [ -z "$1" ] || kill -- "-$1" 2>/dev/null || true; }

# Cargo's output directory.
TARGET=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# Who builds once has no use for what makes the next build quicker, and waits half as long again for it. Where somebody
# works, there are such files.
if ! compgen -G "$TARGET/debug/incremental/*" >/dev/null; then
    export CARGO_INCREMENTAL=0
fi

# runs_with PART: whether this run of scripts/test has that part.
runs_with() { [[ " ${ETCDHA_PARTS:-} " == *" $1 "* ]]; }

# Named together each time, so that their dependencies get the same features and are built once.
PACKAGES=(--workspace --exclude tonic-prost-build --exclude etcdha-fuzz)

need_cargo() {
    command -v cargo >/dev/null || die "cargo is missing: install it with rustup, https://rustup.rs"
    scripts/fetch build
}
