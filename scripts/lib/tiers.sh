# shellcheck shell=bash disable=SC2034
# Reads the tables in tests/tiers, which say in which tier each end-to-end test runs.

TIERS=$ROOT/tests/tiers
# Every run appends a line for each end-to-end test that has passed: NAME WALL PROCESSOR.
RECORDED_DURATIONS=$TARGET/durations.txt

# table NAME: prints the rows of a table, without comments and empty lines.
table() { sed -e '/^#/d' -e '/^ *$/d' "$TIERS/$1.txt"; }

# Prints the name of each end-to-end test. It builds them if necessary.
list_tests() {
    cargo test --quiet --locked "${PACKAGES[@]}" --test e2e -- --list --format terse | sed -n 's/: test$//p'
}

# Reads names, and prints for each one: NAME TIER WEIGHT PATTERN.
assign_tiers() {
    awk 'function matches(name, pattern) {
            return pattern ~ /\*$/ ? substr(name, 1, length(pattern) - 1) "*" == pattern : name == pattern
        }
        NR == FNR { row[$3] = $1 " " $2; next }
        {
            best = ""
            for (pattern in row) {
                if (best != $1 && matches($1, pattern) && (pattern == $1 || length(pattern) > length(best))) best = pattern
            }
            print $1, row[best], best
        }' <(table tests) -
}

# tests_of TIER [PART_OF_A_NAME...]: prints the tests of a tier, or those of them that have one of
# these texts in their names.
tests_of() {
    local texts=("${@:2}")
    list_tests | assign_tiers | awk -v tier="$1" '$2 == tier { print $1 }' |
        { grep --fixed-strings --file <(printf '%s\n' "${texts[@]}") || true; }
}
