# shellcheck shell=sh
# Tests that "node prepare" and "node clean" change kernel modules and swap. The ordinary test hosts
# share the machine's kernel and can't test this. Sourced by reboot.sh.

host_state() {
    cat /etc/fstab /etc/hosts /proc/sys/net/ipv4/ip_forward
    stat -c %a /etc/fstab
    grep -o '^/dev/ram0' /proc/swaps
    ls -d /sys/module/br* /sys/module/overlay 2>/dev/null
    ls /etc/sysctl.d /etc/modules-load.d
}
node() { etcdha node "$@" --config /tmp/nodes.yaml --state-dir /run/state --yes; }

is_prepared() {
    mkdir -p /etc/sysctl.d /etc/modules-load.d
    modprobe brd rd_nr=1 rd_size=1024 && mkswap /dev/ram0 && swapon /dev/ram0 || return
    echo '/dev/ram0 none swap sw 0 0' >/etc/fstab && chmod 600 /etc/fstab
    # The guest has no getent, and musl skips a last line without a newline.
    printf '10.7.7.9 p1\n127.0.0.1 localhost' >/etc/hosts
    ip addr add 10.7.7.1/32 dev lo
    printf '%s\n' 'apiVersion: etcdha.dev/v1alpha1' 'kind: Cluster' 'name: prod' 'etcd: {version: 3.5.16}' \
        'members: [{name: p1, address: 10.7.7.1}, {name: p2, address: 10.7.7.2}]' >/tmp/nodes.yaml
    host_state >/tmp/unprepared
    node prepare p1 && grep -x '10.7.7.2 p2' /etc/hosts || return
    [ -d /sys/module/overlay ] && [ -d /sys/module/br_netfilter ] && ! grep '^/dev/ram0' /proc/swaps /etc/fstab
}
is_cleaned() { node clean p1 && host_state | diff -u /tmp/unprepared -; }

check 'node prepare loads modules and turns swap off' is_prepared
check 'node clean leaves the host as it was' is_cleaned
