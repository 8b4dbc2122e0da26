//! Locates the programs unpacked from Debian packages.
//!
//! Invariant: a missing program is an error that names the package and the script that fetches it.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, Result, bail};

use crate::exec;

/// Names a directory with `etcd` and `etcdctl` of any release, which replace Debian's 3.5.
const OWN_ETCD: &str = "ETCDHA_ETCD_BIN";

/// The etcd releases that the tests run against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EtcdRelease {
    /// 3.4, from Debian bookworm.
    V3_4,
    /// 3.5, from Debian trixie, which most tests use; or the release in `ETCDHA_ETCD_BIN`.
    V3_5,
}

impl EtcdRelease {
    /// Every release, the oldest first.
    pub const ALL: [EtcdRelease; 2] = [EtcdRelease::V3_4, EtcdRelease::V3_5];

    /// Returns the name of the directory that the packages are unpacked to.
    pub fn directory(self) -> &'static str {
        match self {
            EtcdRelease::V3_4 => "etcd-3.4",
            EtcdRelease::V3_5 => "etcd-3.5",
        }
    }

    /// Returns the full version of the etcd that [`Binaries::etcd`] gives, such as `3.5.16`.
    pub fn version(self) -> &'static str {
        self.own_version().unwrap_or(match self {
            EtcdRelease::V3_4 => "3.4.23",
            EtcdRelease::V3_5 => "3.5.16",
        })
    }

    /// Returns the version of the etcd in `ETCDHA_ETCD_BIN`, if that replaces this release. One
    /// that doesn't run is reported by [`Binaries::etcd`].
    pub(crate) fn own_version(self) -> Option<&'static str> {
        static VERSION: OnceLock<Option<String>> = OnceLock::new();
        let etcd = self.own_program("etcd")?.ok()?;
        VERSION.get_or_init(|| etcd_version(&etcd).ok()).as_deref()
    }

    fn own_program(self, program: &str) -> Option<Result<PathBuf>> {
        let directory =
            env::var_os(OWN_ETCD).filter(|dir| !dir.is_empty() && self == Self::V3_5)?;
        let path = Path::new(&directory).join(program);
        let found = path.canonicalize();
        Some(found.with_context(|| format!("{OWN_ETCD}: {} is missing", path.display())))
    }
}

/// Returns the version that an etcd binary reports.
///
/// # Errors
/// The program does not run, or is not etcd.
pub fn etcd_version(etcd: &Path) -> Result<String> {
    let output = exec::run(Command::new(etcd).arg("--version"))?;
    let version = output.stdout.lines().next();
    let version = version.and_then(|line| line.strip_prefix("etcd Version: "));
    let unexpected = || format!("{} --version says {:?}", etcd.display(), output.stdout);
    Ok(version.with_context(unexpected)?.to_owned())
}

/// The unpacked programs.
#[derive(Debug, Clone)]
pub struct Binaries {
    root: PathBuf,
}

impl Binaries {
    /// Finds the directory that `scripts/fetch` fills: `ETCDHA_DEBS`, or `target/debs` in the
    /// repository.
    pub fn find() -> Binaries {
        let root = env::var_os("ETCDHA_DEBS").map_or_else(
            || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/debs"),
            PathBuf::from,
        );
        Binaries { root }
    }

    /// Returns etcd itself.
    ///
    /// # Errors
    /// It was not fetched, or `ETCDHA_ETCD_BIN` has none that runs.
    pub fn etcd(&self, release: EtcdRelease) -> Result<PathBuf> {
        let Some(own) = release.own_program("etcd").transpose()? else {
            return self.debian_etcd(release);
        };
        etcd_version(&own)?;
        Ok(own)
    }

    /// Returns Debian's etcd regardless of `ETCDHA_ETCD_BIN`, for tests of that specific release.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn debian_etcd(&self, release: EtcdRelease) -> Result<PathBuf> {
        self.program(release.directory(), "etcd", "etcd-server")
    }

    /// Returns the newest etcd that Debian has, 3.5.30 or later.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn new_etcd(&self) -> Result<PathBuf> {
        self.program("etcd-new", "etcd", "etcd-server")
    }

    /// Returns the directory with Debian's unpacked kernel package.
    pub(crate) fn guest_kernel(&self) -> Result<PathBuf> {
        let path = self.root.join("guest-kernel");
        path.canonicalize()
            .with_context(|| format!("{} is missing: run scripts/fetch guest", path.display()))
    }

    /// Returns the etcd of a minor release that Debian lacks: `3.6` or `3.7`.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn later_etcd(&self, release: &str) -> Result<PathBuf> {
        let path = self.root.join(format!("later-etcd-{release}/usr/bin/etcd"));
        path.canonicalize().with_context(|| {
            format!(
                "{} is missing: run scripts/fetch later-etcd",
                path.display()
            )
        })
    }

    /// Returns etcdctl.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn etcdctl(&self, release: EtcdRelease) -> Result<PathBuf> {
        let own = release.own_program("etcdctl");
        own.unwrap_or_else(|| self.program(release.directory(), "etcdctl", "etcd-client"))
    }

    /// Returns etcdutl, which came with 3.5: Debian's, unless `ETCDHA_ETCD_BIN` has one.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn etcdutl(&self) -> Result<PathBuf> {
        if let Some(Ok(own)) = EtcdRelease::V3_5.own_program("etcdutl") {
            return Ok(own);
        }
        self.program(EtcdRelease::V3_5.directory(), "etcdutl", "etcd-server")
    }

    /// Returns one of cfssl's programs, such as `cfssl`, `cfssljson` or `cfssl-certinfo`.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn cfssl(&self, program: &str) -> Result<PathBuf> {
        self.program("cfssl", program, "golang-cfssl")
    }

    /// Returns Prometheus.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn prometheus(&self) -> Result<PathBuf> {
        self.program("prometheus", "prometheus", "prometheus")
    }

    /// Returns one of containerd's programs, such as `containerd` or `ctr`.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn containerd(&self, program: &str) -> Result<PathBuf> {
        self.program("containerd", program, "containerd")
    }

    /// Returns a program of another release of containerd: `1.7` or `2`.
    pub(crate) fn other_containerd(&self, release: &str, program: &str) -> Result<PathBuf> {
        self.program(&format!("containerd-{release}"), program, "containerd")
            .context("scripts/kubernetes --others fetches other releases")
    }

    /// Returns runc, which runs the containers of containerd.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn runc(&self) -> Result<PathBuf> {
        self.find_in("containerd/usr/sbin/runc", "runc")
    }

    /// Returns haproxy, keepalived or nginx.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn proxy(&self, program: &str) -> Result<PathBuf> {
        self.find_in(&format!("proxies/usr/sbin/{program}"), program)
    }

    /// Returns nginx's module for TCP.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn nginx_stream(&self) -> Result<PathBuf> {
        let relative = "proxies/usr/lib/nginx/modules/ngx_stream_module.so";
        self.find_in(relative, "libnginx-mod-stream")
    }

    /// Returns sshd.
    ///
    /// # Errors
    /// It was not fetched.
    pub fn sshd(&self) -> Result<PathBuf> {
        self.find_in("sshd/usr/sbin/sshd", "openssh-server")
    }

    fn program(&self, directory: &str, program: &str, package: &str) -> Result<PathBuf> {
        self.find_in(&format!("{directory}/usr/bin/{program}"), package)
    }

    fn find_in(&self, relative: &str, package: &str) -> Result<PathBuf> {
        let path = self.root.join(relative);
        path.canonicalize().with_context(|| {
            format!(
                "{} is missing: run scripts/fetch servers, which unpacks Debian's package {package} there",
                path.display()
            )
        })
    }
}

/// Returns the path of a tool installed on the machine, such as openssl.
///
/// # Errors
/// It is not installed; the error names its package.
pub fn require_tool(program: &str, package: &str) -> Result<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path)
        .map(|directory| directory.join(program))
        .find(|candidate| candidate.is_file());
    match found {
        Some(path) => Ok(path),
        None => bail!("{program} is missing: apt-get install {package}"),
    }
}
