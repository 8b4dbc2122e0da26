# shellcheck shell=bash
# Fetches programs and sources from Debian without installing them. apt downloads them with a
# private configuration (its lists, cache and status are in $APT) and dpkg unpacks them next to it.
# The system's apt and dpkg state is not changed.

APT=$DEBS/apt

# Prints the Debian mirror that this machine already uses.
debian_mirror() {
    local id='' codename='' candidates
    # shellcheck disable=SC1091
    id=$(. /etc/os-release && echo "${ID:-}") && codename=$(. /etc/os-release && echo "${VERSION_CODENAME:-}")
    # Origin is known only after the lists were read; until then, accept a path ending in /debian/.
    # shellcheck disable=SC2016 # apt expands these itself
    candidates=$(apt-get indextargets --format '$(RELEASE) $(REPO_URI) $(ORIGIN)' \
        'Created-By: Packages' 'Component: main' 2>/dev/null |
        awk -v codename="$codename" \
            '$1 == codename || $1 ~ /^(oldstable|stable|testing|unstable|sid)$/ {
                if ($3 == "Debian") print 1, $2; else if ($2 ~ /\/debian\/$/) print 2, $2 }' | sort)
    if [ -n "${ETCDHA_DEBIAN_MIRROR:-}" ]; then
        echo "$ETCDHA_DEBIAN_MIRROR"
    elif [ "$id" = debian ] && [ -n "$candidates" ]; then
        echo "${candidates%%$'\n'*}" | cut -d' ' -f2
    else
        echo http://deb.debian.org/debian
    fi
}

# Runs apt-get with the private configuration. Its output is shown only if it fails.
apt_logged() {
    mkdir -p "${APT_LOG%/*}"
    APT_CONFIG=$APT/apt.conf apt-get --quiet "$@" >>"$APT_LOG" 2>&1 && return
    tail -n 12 "$APT_LOG" >&2
    return 1
}

# apt_prepare LIST...
# Writes the private apt configuration and reads the given lists of packages, each as
# SUITE or, for its sources, as SUITE/source.
apt_prepare() {
    local apt=$APT keyring=/usr/share/keyrings/debian-archive-keyring.gpg mirror list kind
    mirror=$(debian_mirror)
    mkdir -p "$apt/lists/partial" "$apt/cache/archives/partial" "$apt/parts"
    : >"$apt/status"
    for list in "$@"; do
        case $list in */source) kind='deb-src' ;; *) kind='deb' ;; esac
        echo "$kind [signed-by=$keyring] $mirror ${list%/source} main"
    done >"$apt/sources.list"
    {
        # Keep the machine's settings for reaching mirrors (proxies, certificates, dates).
        apt-config dump | grep '^Acquire::' | grep -v '^Acquire::\(IndexTargets\|Languages\|GzipIndexes\)' || true
        cat <<-CONF
			Dir::State::lists "$apt/lists";
			Dir::State::status "$apt/status";
			Dir::Cache "$apt/cache";
			Dir::Cache::srcpkgcache "";
			Dir::Etc::main "-";
			Dir::Etc::parts "$apt/parts";
			Dir::Etc::sourcelist "$apt/sources.list";
			Dir::Etc::sourceparts "-";
			Dir::Etc::preferences "-";
			Dir::Etc::preferencesparts "$apt/parts";
			APT::Sandbox::User "root";
			APT::Update::Error-Mode "any";
			Acquire::Languages "none";
			Acquire::GzipIndexes "true";
		CONF
    } >"$apt/apt.conf"
    apt_logged update ||
        die "cannot read Debian's package lists from $mirror; ETCDHA_DEBIAN_MIRROR names another mirror"
}

# debs_download DOWNLOADS TREE SUITE PACKAGE...
# Unpacks packages of a suite to TREE, after apt has verified them against the suite's signature.
debs_download() {
    local downloads=$1 tree=$2 suite=$3 packages=("${@:4}") deb
    mkdir -p "$downloads" "$tree"
    (cd "$downloads" && apt_logged download "${packages[@]/%//$suite}") ||
        die "cannot download ${packages[*]} from Debian $suite"
    for deb in "$downloads"/*.deb; do
        dpkg -x "$deb" "$tree"
    done
    # Some bookworm packages still put libraries in /lib, a link to /usr/lib on every machine.
    if [ -d "$tree/lib" ]; then
        mkdir -p "$tree/usr/lib"
        cp -a "$tree/lib/." "$tree/usr/lib/"
        rm -r "${tree:?}/lib"
        ln -s usr/lib "$tree/lib"
    fi
}

# debs_unpack NAME SUITE CHECK PACKAGE...
# Unpacks packages of a suite to $DEBS/NAME. CHECK is a function that receives the tree and runs its
# programs. SELF_CONTAINED lists the programs that get libraries of their own. The file "recipe" is
# written last, so the directory is complete if it has that.
debs_unpack() {
    local name=$1 suite=$2 check=$3 packages=("${@:4}")
    local recipe="$suite ${packages[*]}" work=$DEBS/.unpack programs=${SELF_CONTAINED:-}
    # Those programs have this directory's path in them.
    [ -z "$programs" ] || recipe+=" in $DEBS"
    [ "$(cat "$DEBS/$name/recipe" 2>/dev/null)" != "$recipe" ] || return 0
    note "unpacking $name from Debian $suite to ${DEBS#"$ROOT"/}"
    rm -rf "$work"
    apt_prepare_once
    debs_download "$work/debs" "$work/tree" "$suite" "${packages[@]}"
    rm -rf "${DEBS:?}/$name"
    mv "$work/tree" "$DEBS/$name"
    [ -z "$programs" ] || add_libraries "$DEBS/$name" "$suite" "$programs" "${packages[@]}"
    if ! "$check" "$DEBS/$name" >"$work/output" 2>&1; then
        cat "$work/output" >&2
        die "$name from Debian $suite does not run on this machine"
    fi
    echo "$recipe" >"$DEBS/$name/recipe"
    rm -rf "$work"
}

# add_libraries TREE SUITE PROGRAMS PACKAGE...
# Gives programs the libraries and the loader of their own suite, so that they use none of the
# machine's. An RPATH also holds for the libraries' own dependencies, and unlike LD_LIBRARY_PATH it
# does not affect what the programs start.
add_libraries() {
    local tree=$1 suite=$2 programs=$3 work=$DEBS/.unpack libraries program loader
    mapfile -t libraries < <(APT_CONFIG=$APT/apt.conf apt-get install --simulate --no-install-recommends \
        --target-release "$suite" "${@:4}" | awk '$1 == "Inst" && $2 ~ /^z?lib/ { print $2 }')
    [ "${#libraries[@]}" -gt 0 ] || die "apt can't tell which libraries ${*:4} need"
    debs_download "$work/library-debs" "$work/libraries" "$suite" "${libraries[@]}"
    mv "$work/libraries/usr/lib/$(uname -m)-linux-gnu" "$tree/libraries"
    for program in $programs; do
        loader=$(patchelf --print-interpreter "$tree/$program")
        patchelf --set-interpreter "$tree/libraries/${loader##*/}" "$tree/$program"
        patchelf --force-rpath --set-rpath "$tree/libraries" "$tree/$program"
    done
}

# Reads the package lists once per run, when the first package is needed.
apt_prepare_once() {
    [ -z "${APT_PREPARED:-}" ] || return 0
    apt_prepare bookworm trixie sid
    APT_PREPARED=yes
}
