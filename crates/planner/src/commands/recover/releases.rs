//! Decides which release of etcd may replay the log.

use std::path::Path;

use etcdha_model::{EtcdVersion, Refusal, RefusalId};

type Release = (u64, u64);

/// The minor releases that can read the data, and whose snapshot the members can start from.
#[derive(Clone, Copy, Debug)]
pub struct Releases {
    /// The cluster's release, according to its databases.
    pub data: Option<Release>,
    /// The lowest that a member's manifest runs.
    pub images: Option<Release>,
}

impl Releases {
    /// `is_member_binary` is true for a binary that a member runs.
    pub(super) fn allow(self, release: Release, is_member_binary: bool) -> bool {
        let is_run = self
            .images
            .map_or(is_member_binary, |images| images == release);
        match self.data {
            // The databases may be from before an upgrade.
            Some((major, minor)) => {
                release == (major, minor) || is_run && release == (major, minor.saturating_add(1))
            }
            None => is_run || self.images.is_none(),
        }
    }

    /// Checks a program's release. `is_member_binary` is true for one that a member runs.
    ///
    /// # Errors
    /// The sentence that says why it can't be used.
    pub fn check(
        self,
        path: &Path,
        version: &EtcdVersion,
        is_member_binary: bool,
    ) -> Result<(), String> {
        if self.allow(version.minor(), is_member_binary) {
            return Ok(());
        }
        let (path, required) = (path.display(), self.required());
        Err(format!(
            "{path} is etcd {version}, and the data needs {required}"
        ))
    }

    /// Checks the program that the operator has named.
    ///
    /// # Errors
    /// `etcd-release-differs`.
    pub fn ensure_named_fits(self, path: &Path, version: &EtcdVersion) -> Result<(), Refusal> {
        self.check(path, version, false).map_err(|what| {
            let required = self.required();
            let fix =
                format!("leave out --etcd-binary to use the members' own, or name an {required}");
            Refusal::new(RefusalId::EtcdReleaseDiffers, what, fix)
        })
    }

    /// Returns the refusal for when no program fits. `tried` has a line for each one.
    pub fn none_found(self, tried: &[String]) -> Refusal {
        let required = self.required();
        let what = format!(
            "found no {required} to replay the log with\n{}",
            tried.join("\n")
        );
        let fix = format!(
            "download {required} from https://github.com/etcd-io/etcd/releases, and name it: --etcd-binary FILE"
        );
        Refusal::new(RefusalId::EtcdMissing, what, fix)
    }

    fn required(self) -> String {
        let release = self.data.or(self.images);
        release.map_or("etcd".to_owned(), |it| format!("etcd {}.{}", it.0, it.1))
    }
}
