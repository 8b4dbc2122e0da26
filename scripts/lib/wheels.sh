# shellcheck shell=bash
# Installs programs from PyPI wheels into target/, pinned to the hashes in scripts/lib/NAME.txt.

# wheel_program NAME: prints the program's path, installing it if it is missing or the pin changed.
wheel_program() {
    local venv=$ROOT/target/$1 pins=scripts/lib/$1.txt
    # The copy of the pins is written last, so a matching copy means a complete installation.
    if ! cmp -s "$pins" "$venv/pins"; then
        rm -rf "$venv"
        python3 -m venv "$venv"
        "$venv/bin/pip" install --quiet --only-binary :all: --require-hashes -r "$pins" >&2
        cp "$pins" "$venv/pins"
    fi
    echo "$venv/bin/$1"
}
