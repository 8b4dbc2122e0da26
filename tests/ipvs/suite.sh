# shellcheck shell=sh disable=SC1090,SC1091
# Tests that etcdha balances through the real ip_vs, as ipvsadm shows it. Runs in the guest that
# scripts/ipvs-vm boots.

. /suite/lib.sh
for topic in ${TOPICS:-once networks care faults kube-proxy outside}; do
    echo "== $topic"
    . "/suite/$topic.sh"
done
result
