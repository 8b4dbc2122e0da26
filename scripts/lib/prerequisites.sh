# shellcheck shell=bash
# What the scripts need and can't install by themselves. It is checked before anything is built, and
# all that is missing is named at once.

# Prints what to do if one prerequisite is missing.
missing_prerequisite() {
    case $1 in
    cargo) command -v cargo >/dev/null || echo "cargo: install it with rustup, https://rustup.rs" ;;
    apt) command -v apt-get >/dev/null || echo "apt-get: use Debian or Ubuntu, because the servers come from Debian's archive" ;;
    root) (as_root true) 2>/dev/null || echo "root: run this as root, or as a user who may use sudo" ;;
    conda)
        [ -n "$(command -v micromamba mamba conda)" ] ||
            echo "micromamba, to get Kubernetes and MinIO: https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"
        ;;
    docker)
        # The docker-compose of Ubuntu 24.04 can be installed, but may not start.
        if ! command -v docker >/dev/null || ! { docker compose version || docker-compose version; } >/dev/null 2>&1; then
            echo "Docker with Compose: apt-get install docker.io docker-compose, or docker-compose-v2 on Ubuntu"
        elif ! docker version >/dev/null 2>&1; then
            echo "a Docker engine that answers: start it, and let this user use it (docker version)"
        fi
        ;;
    *) die "unknown prerequisite: $1" ;;
    esac
}

# check_prerequisites NAME...
check_prerequisites() {
    local name missing
    missing=$(for name in "$@"; do missing_prerequisite "$name"; done | sed 's/^/  - /')
    [ -z "$missing" ] || die "nothing was run, because this machine lacks:"$'\n'"$missing"
}
