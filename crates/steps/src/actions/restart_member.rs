//! Restarts a voting member with new flags, but only if the others keep the quorum without it.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::etcd::ClusterView;
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{EtcdVersion, MemberId};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{EtcdUse, Reversibility, WriteFile};

/// A member and its new configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestartMember {
    pub id: MemberId,
    /// Its manifest, or a file of its service.
    pub file: WriteFile,
    /// Other files of its service that change with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_files: Vec<WriteFile>,
    /// The release that the old files start, if the new ones start another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_release: Option<EtcdVersion>,
    /// Its database, which tells a rollback whether that release can still start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<PathBuf>,
    /// True if it does not run, because its old files start a release that exits. It then needs no
    /// quorum, and is not rolled back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_repair: bool,
    /// True if the operator has accepted that another member's own list has no quorum meanwhile.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignores_other_lists: bool,
    /// The unit, if etcdha restarts one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The fault tolerance during the restart, as shown to the operator.
    #[serde(default)]
    pub spare: usize,
    /// True if the operator has accepted that writes pause, because there are fewer than three
    /// members.
    #[serde(default)]
    pub pauses_writes: bool,
    /// The manifest of the host's apiserver, if that uses no other member. It is stopped during the
    /// restart, unless it can be relayed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apiserver: Option<PathBuf>,
    /// How that apiserver reaches etcd, if it is to go on serving through another member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay: Option<EtcdUse>,
    /// True if the files stay as they are, and the host's kubelet restarts with its whole control plane.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_kubelet: bool,
}

impl fmt::Display for RestartMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.with_kubelet {
            return f.write_str("restart the kubelet, etcd and the control plane");
        }
        if let Some(unit) = &self.unit
            && self.file.expect.is_recorded_as(&self.file.contents)
        {
            return write!(f, "restart {unit}");
        }
        self.file.fmt(f)?;
        self.more_files
            .iter()
            .try_for_each(|file| write!(f, ", {}", file.what))?;
        if self.restarts_apiserver() {
            f.write_str(", restart its apiserver")?;
        }
        self.unit
            .iter()
            .try_for_each(|unit| write!(f, ", restart {unit}"))
    }
}

impl Description for RestartMember {
    fn reversibility(&self) -> Reversibility {
        if self.is_repair {
            Reversibility::Leaves("the new files stay")
        } else {
            Reversibility::Exact
        }
    }
}

impl RestartMember {
    /// True if the host's apiserver is sure to get a new process.
    pub fn restarts_apiserver(&self) -> bool {
        self.with_kubelet || (self.apiserver.is_some() && self.relay.is_none())
    }

    /// Checks that a rollback may start the old release. `needed` is the oldest minor release that
    /// the database accepts, and `view` is what the members answer.
    ///
    /// # Errors
    /// The cluster has raised its version, as it does by itself when no member runs the old minor
    /// release any more. Or that can't be ruled out.
    pub fn ensure_old_release_starts(
        &self,
        on: &str,
        needed: Option<(u64, u64)>,
        view: Option<&ClusterView>,
    ) -> Result<(), String> {
        let Some(old) = &self.old_release else {
            return Ok(());
        };
        if let Some(needed) = needed.filter(|needed| *needed > old.minor()) {
            return Err(Self::data_is_upgraded(on, old, needed));
        }
        let members = view.iter().flat_map(|view| &view.members);
        let is_newer: Vec<_> = members
            .map(|member| {
                member
                    .release()
                    .map(|release| release.minor() > old.minor())
            })
            .collect();
        if !is_newer.is_empty() && is_newer.iter().all(|is_newer| *is_newer == Some(true)) {
            return Err(format!(
                "all members are upgraded, so etcd {old} can't start any more; finish with {}",
                WorkflowRequest::Resume
            ));
        }
        if needed.is_none() && !is_newer.contains(&Some(false)) {
            return Err(format!(
                "it is unknown whether etcd {old} can still start on {on}: the version of its data \
                 is not known, and no member with that release answers"
            ));
        }
        Ok(())
    }

    /// Says that the database of a member needs a newer release than `old`.
    pub fn data_is_upgraded(on: &str, old: &EtcdVersion, (major, minor): (u64, u64)) -> String {
        format!(
            "the data of {on} needs etcd {major}.{minor}, so {old} can't start on it; finish with {}",
            WorkflowRequest::Resume
        )
    }
}
