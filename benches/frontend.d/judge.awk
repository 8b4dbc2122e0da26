# Prints the table of benches/frontend from its "RESULT FAULT SYSTEM OUT FAILED BACK" lines, and
# checks it against the thresholds.

BEGIN {
    count = split("killed cut-off hung not-ready", faults, " ")
    width = split(selected ? selected : "etcdha,etcdha-nft,haproxy,haproxy-howto,lvs,lvs-howto", systems, ",")
    # In milliseconds, and in requests out of 540.
    split("300 3200 3200 1200", out_bar, " ")
    split("2 18 18 0", failed_bar, " ")
}

$1 == "RESULT" { out[$2, $3] = $4; failed[$2, $3] = $5; back[$2, $3] = $6 }

function cell(fault, who) {
    if (out[fault, who] == "" || out[fault, who] == "none") return "no result"
    return sprintf("%.1f s %3d %5s", out[fault, who] / 1000, failed[fault, who], back[fault, who] > 90000 ? "-" : sprintf("%.1f s", back[fault, who] / 1000))
}

function miss(text) { print "MISSED  " text; missed++ }

END {
    print "Out: from the fault to the last connection sent there. Failed requests. Back: from its end to the first answer from there."
    printf "%-10s", "FAULT"
    for (column = 1; column <= width; column++) printf "  %-18s", toupper(systems[column])
    print ""
    for (row = 1; row <= count; row++) {
        fault = faults[row]
        printf "%-10s", fault
        for (column = 1; column <= width; column++) printf "  %-18s", cell(fault, systems[column])
        print ""
    }
    for (row = 1; row <= count; row++) {
        fault = faults[row]
        for (column = 1; column <= width; column++)
            if (out[fault, systems[column]] == "" || out[fault, systems[column]] == "none") miss(systems[column] " has no result for " fault)
        ours = out[fault, "etcdha"]
        if (ours == "") continue
        if (ours > out_bar[row] + 0) miss(fault ": out after " ours " ms, the bar is " out_bar[row])
        if (failed[fault, "etcdha"] > failed_bar[row] + 0) miss(fault ": " failed[fault, "etcdha"] " failed, the bar is " failed_bar[row])
        if (back[fault, "etcdha"] > 1200) miss(fault ": back after " back[fault, "etcdha"] " ms, the bar is 1200")
        for (column = 1; column <= width; column++) {
            who = systems[column]
            if (who ~ /^etcdha/) continue
            # Round robin reaches each of three servers every 200 ms, which limits the resolution.
            if (ours > out[fault, who] + 200) miss(fault ": out after " ours " ms, " who " after " out[fault, who])
            if (failed[fault, "etcdha"] > failed[fault, who] && !(fault == "killed" && who ~ /^haproxy/))
                miss(fault ": " failed[fault, "etcdha"] " failed, with " who " " failed[fault, who])
        }
    }
    print missed ? missed " bars missed" : "All bars held."
    exit missed > 0
}
