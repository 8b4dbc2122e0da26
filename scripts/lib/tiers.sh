# shellcheck shell=bash disable=SC2034
# Reads the tables in tests/tiers, which say what scripts/test and each shard of scripts/soak run.

TIERS=$ROOT/tests/tiers
# Every run appends a line for each end-to-end test and each part that has passed: NAME SECONDS.
RECORDED_DURATIONS=$TARGET/durations.txt

# table NAME: prints the rows of a table, without comments and empty lines.
table() { sed -e '/^#/d' -e '/^ *$/d' "$TIERS/$1.txt"; }

# Prints the name of each part as the tables spell it.
list_parts() { basename --multiple scripts/parts/* | sed 's/^/part:/'; }

# Prints the name of each end-to-end test. It builds them if necessary.
list_tests() {
    cargo test --locked "${PACKAGES[@]}" --test e2e -- --list --format terse | sed -n 's/: test$//p'
}

# Reads names, and prints for each one: NAME GROUP PATTERN. The longest pattern that matches decides.
# A name that no pattern matches gets the group "-".
assign_groups() {
    awk 'function matches(name, pattern) {
            return pattern ~ /\*$/ ? substr(name, 1, length(pattern) - 1) "*" == pattern : name == pattern
        }
        NR == FNR { group_of[$2] = $1; next }
        {
            best = ""
            for (pattern in group_of) {
                # The catch-all is for tests. A new part needs a line of its own.
                if (pattern == "*" && $1 ~ /^part:/) continue
                if (best != $1 && matches($1, pattern) && (pattern == $1 || length(pattern) > length(best))) best = pattern
            }
            print $1, (best == "" ? "- -" : group_of[best] " " best)
        }' <(table tests) -
}

# in_group GROUP: reads names, and prints those of that group.
in_group() { assign_groups | awk -v group="$1" '$2 == group { print $1 }'; }

# parts_of GROUP: prints the parts of a group, as scripts/test takes them.
parts_of() { list_parts | in_group "$1" | sed 's/^part://'; }

# Prints a line for each shard: NUMBER GROUP TURN DESCRIPTION. The turns of a group count from 0.
list_shards() {
    local group shards description first number
    while read -r group shards _ _ description; do
        [ "$shards" != test ] || continue
        first=${shards%-*}
        for ((number = first; number <= ${shards#*-}; number++)); do
            echo "$number $group $((number - first)) $description"
        done
    done < <(table groups)
}
