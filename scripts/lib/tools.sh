# shellcheck shell=bash disable=SC2034
# The system programs that the build and the tests call, and the Debian packages that provide them.
# Missing ones are installed. Servers are never installed this way: see debs.sh.

# Each line has a presence check and the package to install. The checks are:
#   word      a command on PATH
#   /path     a file
#   lib:name  a shared library
#   venv:     python3 is able to make a virtual environment
BUILD_TOOLS='
cc gcc
/usr/include/stdio.h libc6-dev
'

# What the scripts need to download and unpack Debian's packages.
FETCH_TOOLS='
flock util-linux
patchelf patchelf
/usr/share/keyrings/debian-archive-keyring.gpg debian-archive-keyring
'

# What test hosts are made with.
HOST_TOOLS='
ip iproute2
mount mount
unshare util-linux
ps procps
curl curl
nft nftables
openssl openssl
ssh openssh-client
'

TEST_TOOLS="$HOST_TOOLS"'
systemd-analyze systemd
age age
zstd zstd
gzip gzip
setpriv util-linux
strace strace
sudo sudo
venv: python3-venv
/etc/ssl/certs/ca-certificates.crt ca-certificates
'

# Additional tools that scripts/kubernetes calls.
KUBERNETES_TOOLS='
flock util-linux
ldd libc-bin
'

# Succeeds if the tool is present.
tool_is_here() {
    case $1 in
    /*) [ -e "$1" ] ;;
    lib:*) ldconfig -p | grep -F "${1#lib:}" >/dev/null ;;
    # Debian's python3 has the module venv but not what it needs to make one.
    venv:) command -v python3 >/dev/null && python3 -c 'import venv, ensurepip' 2>/dev/null ;;
    *) command -v "$1" >/dev/null ;;
    esac
}

# Prints the missing packages of a list.
missing_packages() {
    local what package
    while read -r what package; do
        [ -z "$what" ] || tool_is_here "$what" || printf '%s\n' "$package"
    done <<<"$1"
}

# Installs the missing packages of a list, then checks again.
ensure_tools() {
    local missing
    mapfile -t missing < <(missing_packages "$1" | sort -u)
    [ "${#missing[@]}" -gt 0 ] || return 0
    command -v apt-get >/dev/null || die "missing, and there is no apt-get to install it: ${missing[*]}"
    note "installing ${missing[*]} (log: ${APT_LOG#"$ROOT"/})"
    mkdir -p "${APT_LOG%/*}"
    if ! install_packages "${missing[@]}" >>"$APT_LOG" 2>&1; then
        tail -n 12 "$APT_LOG" >&2
        die "apt can't install them, or would remove another package; decide yourself: apt-get install ${missing[*]}"
    fi
    mapfile -t missing < <(missing_packages "$1")
    [ "${#missing[@]}" -eq 0 ] || die "installed, but its program is still missing: ${missing[*]}"
}

install_packages() {
    local codename install=(env DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300
        install --quiet --yes --no-install-recommends --no-remove "$@")
    as_root "${install[@]}" && return
    # Stale package lists name versions that the mirror has dropped.
    as_root apt-get update --quiet && as_root "${install[@]}" && return
    # A backport that the machine has already may work only with the backports of these packages.
    # shellcheck disable=SC1091
    codename=$(. /etc/os-release && echo "${VERSION_CODENAME:-}")
    apt-cache policy | grep -F "n=$codename-backports" >/dev/null &&
        as_root "${install[@]}" --target-release "$codename-backports"
}
