# shellcheck shell=bash disable=SC2034
# Runs tests that need kernel modules which this machine lacks, in a QEMU guest without KVM:
# Debian's cloud kernel with an initramfs. Nothing is installed or booted on the machine itself.

GUEST_TOOLS='
qemu-system-x86_64 qemu-system-x86
/bin/busybox busybox-static
dash dash
cpio cpio
depmod kmod
mkfs.ext4 e2fsprogs
ipvsadm ipvsadm
curl curl
ip iproute2
openssl openssl
date coreutils
stdbuf coreutils
setpriv util-linux
'

GUEST_KERNEL=$DEBS/guest-kernel
GUEST_SUITE=bookworm

# The programs that kube-proxy calls, with the libraries that a minimal machine lacks.
GUEST_NET='ipset iptables conntrack libipset13 libxtables12 libip4tc2 libip6tc2 libnetfilter-conntrack3 libnfnetlink0 libmnl0 libnftnl11 netbase'
GUEST_NET_MODULES='ip_set ip_set_hash_ip ip_set_hash_ipport ip_set_hash_ipportip ip_set_hash_ipportnet ip_set_hash_net ip_set_bitmap_port
ip_tables iptable_nat iptable_filter iptable_mangle ip6_tables ip6table_nat ip6table_filter ip6table_mangle xt_set xt_comment xt_MASQUERADE
xt_mark xt_conntrack xt_addrtype xt_nat xt_tcpudp'

check_guest_net() { ls "$1"/usr/sbin/ipset "$1"/usr/sbin/xtables-legacy-multi "$1"/usr/sbin/conntrack "$1"/etc/protocols; }

check_guest_kernel() { ls "$1"/boot/vmlinuz-* "$1"/lib/modules/*/kernel/net/netfilter/ipvs/ip_vs.ko; }

# Unpacks the kernel that Debian's cloud kernel metapackage depends on.
guest_kernel() {
    local package
    [ ! -e "$GUEST_KERNEL/recipe" ] || return 0
    apt_prepare_once
    package=$(APT_CONFIG=$APT/apt.conf apt-cache show linux-image-cloud-amd64 |
        grep -o 'linux-image-6\.1\.[0-9]*-[0-9]*-cloud-amd64' | sort -V | tail -n 1)
    [ -n "$package" ] || die "Debian $GUEST_SUITE has no package linux-image-6.1.*-cloud-amd64"
    debs_unpack guest-kernel "$GUEST_SUITE" check_guest_kernel "$package"
}

# guest_program ROOT PROGRAM [PATH]: copies a program (to PATH, if given) and its shared libraries.
guest_program() {
    local root=$1 program file to
    program=$(command -v "$2") || die "$2 is missing: scripts/fetch guest"
    to=${3:-$program}
    mkdir -p "$root$(dirname "$to")"
    cp -L "$program" "$root$to"
    while read -r file; do
        mkdir -p "$root$(dirname "$file")"
        cp -L "$file" "$root$file"
    done < <(ldd "$program" 2>/dev/null | grep -o '/[^ ]*' || true)
}

# guest_unpacked ROOT TREE PATH: copies a program from unpacked packages, with its libraries from
# TREE or from this machine.
guest_unpacked() {
    local root=$1 tree=$2 program=$3 file libraries
    libraries=$tree/usr/lib/$(uname -m)-linux-gnu
    mkdir -p "$root$(dirname "$program")"
    cp -L "$tree$program" "$root$program"
    while read -r file; do
        mkdir -p "$root$(dirname "${file#"$tree"}")"
        cp -L "$file" "$root${file#"$tree"}"
    done < <(LD_LIBRARY_PATH=$libraries ldd "$tree$program" | grep -o '/[^ ]*')
}

# guest_self_contained ROOT TREE PATH: copies a program that scripts/fetch has given its own libraries.
# They keep their paths, which the program has in it.
guest_self_contained() {
    local root=$1 tree=$2 program=$3 file
    install -D "$tree$program" "$root$program"
    while read -r file; do
        install -D "$file" "$root$file"
    done < <("$(patchelf --print-interpreter "$tree$program")" --list "$tree$program" | grep -o '/[^ ]*')
}

# guest_kube_proxy ROOT KUBE_PROXY: copies kube-proxy and the programs it calls. Uses legacy
# iptables, which does not need nft.
guest_kube_proxy() {
    local root=$1 tree=$DEBS/guest-net name
    guest_program "$root" "$2" /bin/kube-proxy
    guest_unpacked "$root" "$tree" /usr/sbin/ipset
    guest_unpacked "$root" "$tree" /usr/sbin/conntrack
    guest_unpacked "$root" "$tree" /usr/sbin/xtables-legacy-multi
    for name in iptables iptables-save iptables-restore ip6tables ip6tables-save ip6tables-restore; do
        ln -s xtables-legacy-multi "$root/usr/sbin/$name"
    done
    # The extensions are libraries that are loaded by name at run time.
    cp -a "$tree/usr/lib/$(uname -m)-linux-gnu/xtables" "$root/usr/lib/$(uname -m)-linux-gnu/"
    cp -L "$tree/etc/protocols" "$tree/etc/services" "$root/etc/"
}

# guest_root ROOT PROGRAM...: creates a root directory with busybox, dash, kmod, iproute2 and the
# given programs. The full programs replace busybox's applets, because its ip does not support
# namespaces and its shell prefers its own applets.
guest_root() {
    local root=$1 program applet
    mkdir -p "$root"/{bin,sbin,proc,sys,dev,run,tmp,suite,etc}
    cp -L /bin/busybox "$root/bin/busybox"
    while read -r applet; do
        case $applet in ip | sh | modprobe | busybox) continue ;; esac
        ln -s busybox "$root/bin/$applet"
    done < <(busybox --list)
    for program in dash kmod ip "${@:2}"; do guest_program "$root" "$program"; done
    ln -s "$(command -v dash)" "$root/bin/sh"
    ln -s "$(command -v kmod || echo /bin/kmod)" "$root/sbin/modprobe"
}

# guest_modules ROOT NAME...: copies those modules and their dependencies.
guest_modules() {
    local root=$1 version file
    version=$(basename "$GUEST_KERNEL"/lib/modules/*)
    mkdir -p "$root/lib/modules/$version"
    # Module dependencies come from the index that depmod builds for the unpacked kernel.
    [ -s "$GUEST_KERNEL/lib/modules/$version/modules.dep.bin" ] || depmod -b "$GUEST_KERNEL" "$version"
    modprobe -d "$GUEST_KERNEL" -S "$version" --show-depends -a "${@:2}" | awk '$1 == "insmod" { print $2 }' | sort -u |
        while read -r file; do cp "$file" "$root/lib/modules/$version/"; done
    cp "$GUEST_KERNEL/lib/modules/$version"/modules.{order,builtin,builtin.modinfo} "$root/lib/modules/$version/"
    depmod -b "$root" "$version"
}

# guest_pki DIR SAN...: creates ca.crt, and server.crt and server.key for those names. Uses P-256,
# because handshakes are expensive in a guest.
guest_pki() {
    local dir=$1 names
    mkdir -p "$dir"
    names=$(IFS=, && echo "${*:2}")
    key() { openssl ecparam -name prime256v1 -genkey -noout -out "$dir/$1.key"; }
    key ca
    key server
    openssl req -x509 -new -key "$dir/ca.key" -subj /CN=testbed-ca -days 30 -config /dev/null -out "$dir/ca.crt" \
        -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign
    printf 'subjectAltName=%s\nextendedKeyUsage=serverAuth\n' "$names" >"$dir/ext"
    openssl req -new -key "$dir/server.key" -subj /CN=kube-apiserver -config /dev/null |
        openssl x509 -req -CA "$dir/ca.crt" -CAkey "$dir/ca.key" -set_serial 2 -days 30 -extfile "$dir/ext" \
            -out "$dir/server.crt" 2>/dev/null
    rm "$dir/ext"
}

# guest_boot ROOT SECONDS [WORDS]: boots ROOT's /init with WORDS on the kernel command line, prints
# the console output, and returns the status from its RC= line.
guest_boot() {
    local root=$1 seconds=$2 words=${3:-} work status
    work=$(mktemp -d)
    # Not compressed: an emulated processor would have to unpack it.
    (cd "$root" && find . | cpio -o -H newc 2>/dev/null) >"$work/initramfs"
    # With address randomization, QEMU would retranslate a program every time it starts.
    # Linux divides CPU time between sessions first, so the guest gets its own session.
    timeout -k 2 "$seconds" setsid qemu-system-x86_64 -M microvm,acpi=off -accel tcg -cpu max -m 1024 -smp 2 \
        -kernel "$GUEST_KERNEL"/boot/vmlinuz-* -initrd "$work/initramfs" \
        -append "console=ttyS0 quiet mitigations=off norandmaps panic=-1 reboot=t $words" \
        -nographic -no-reboot -nodefaults -serial stdio </dev/null | stdbuf -oL tr -d '\r' | tee "$work/console"
    status=$(sed -n 's/^RC=\([0-9]*\)$/\1/p' "$work/console" | tail -n 1)
    rm -rf "$work"
    # QEMU itself always exits with 0.
    [ -n "$status" ] || die "the guest did not come to its end within $seconds s"
    return "$status"
}
