//! Hosts on which etcd is installed, to be run under systemd.

use std::fs;

use etcdha_testbed::{Binaries, EtcdRelease, Host, HostConfig};

/// UID and GID of the user `etcd` on the test hosts.
pub(crate) const ETCD: u32 = 4242;

/// Where etcdha writes the unit.
pub(crate) const UNIT: &str = "/etc/systemd/system/etcd.service";

/// Where the program is.
pub(crate) const PROGRAM_DIR: &str = "/var/lib/etcd-program";

/// A host with private directories for the unit, its environment file and the binary.
pub(crate) fn host_with_etcd(name: &str) -> HostConfig {
    HostConfig::named(name)
        .private("/etc/etcd")
        .private("/etc/systemd/system")
        .private(PROGRAM_DIR)
}

/// Installs the binary and its user, as a package does, without starting anything.
pub(crate) fn install(host: &Host, release: EtcdRelease) {
    let etcd = Binaries::find().etcd(release).unwrap();
    let line = format!("root:x:0:0::/root:/bin/sh\netcd:x:{ETCD}:{ETCD}::/:/bin/false\n");
    fs::write(host.path("/etc/passwd"), line).unwrap();
    // The host sees a different /etc than the one below its mounted root.
    let user = format!(
        "sed -i /^etcd:/d /etc/passwd; echo etcd:x:{ETCD}:{ETCD}::/:/bin/false >>/etc/passwd"
    );
    assert!(host.run(&["sh", "-ec", &user]).unwrap().status.success());
    fs::copy(&etcd, host.path(PROGRAM_DIR).join("etcd")).unwrap();
}
