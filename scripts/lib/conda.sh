# shellcheck shell=bash
# Fetches programs that Debian lacks or has only in old versions. conda-forge builds them from
# source; micromamba, mamba or conda downloads them and verifies their digests. Nothing is installed
# system-wide.

# conda_install DIRECTORY CHECK SPEC...
# Installs packages into DIRECTORY, with their programs in DIRECTORY/bin. CHECK is a function that
# receives the directory and runs the programs. The directory is renamed into place afterwards, so
# it is complete if it exists.
conda_install() {
    local directory=$1 check=$2 conda='' name
    shift 2
    [ "$(cat "$directory/recipe" 2>/dev/null)" != "$*" ] || return 0
    [ "$(uname -m)" = x86_64 ] || return 1
    for name in micromamba mamba conda; do
        [ -n "$conda" ] || conda=$(command -v "$name") || true
    done
    [ -n "$conda" ] || die "micromamba is missing: install it, https://mamba.readthedocs.io, for $* from conda-forge"
    note "fetching $* from conda-forge"
    rm -rf "$directory.new"
    "$conda" create --quiet --yes --prefix "$directory.new" --override-channels --channel conda-forge "$@" >&2 ||
        die "could not get $* from conda-forge; the words of ${conda##*/} are above"
    "$check" "$directory.new" >/dev/null || die "$* from conda-forge does not run on this machine"
    echo "$*" >"$directory.new/recipe"
    rm -rf "$directory"
    mv "$directory.new" "$directory"
}
