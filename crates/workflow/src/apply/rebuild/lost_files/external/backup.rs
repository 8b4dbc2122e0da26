//! Decides whether a backup may supply the files of these members.

use etcdha_formats::snapshot::saved_files::Origin;
use etcdha_model::{ClusterId, RefusalId};
use etcdha_pki::inspect::{CertificateFacts, certificates};
use etcdha_planner::member_files::ca_in;

use crate::hosts::identity;
use crate::snapshot::files::OpenedFiles;
use crate::{Cluster, ObserveError, Refusal};

#[derive(Clone, Copy)]
pub(crate) struct Backup<'a> {
    pub(crate) files: &'a OpenedFiles,
    /// The cluster that its snapshot was saved from, if it has a record.
    pub(crate) cluster: Option<ClusterId>,
}

impl Backup<'_> {
    /// Refuses the backup unless it has the CA that the hosts trust. A restore changes a cluster's
    /// ID, so that decides only if no host has a CA left.
    pub(super) fn ensure_same_cluster(
        self,
        spec: &Cluster,
        cluster: ClusterId,
    ) -> Result<(), ObserveError> {
        let path = ca_in(&spec.pki.host_dir, spec);
        let saved = self.files.read(Origin::Etcd, &path);
        let saved = certificates(saved.unwrap_or_default()).unwrap_or_default();
        let is_saved = |ca: &CertificateFacts| saved.iter().any(|it| it.is_same_ca(ca));
        let refusal = |what: String| {
            let fix = "name a backup of this cluster from after its CA was last changed; or get \
                       the files with etcdha snapshot extract, and put them back yourself";
            Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix).into())
        };
        let mut is_proven = self.cluster == Some(cluster);
        for node in identity::reachable(spec, spec.all_but_workers()) {
            let trusted = certificates(&node.read(&path)?.unwrap_or_default()).unwrap_or_default();
            if trusted.is_empty() || saved.is_empty() {
                continue;
            }
            if !trusted.iter().any(is_saved) {
                return refusal(format!("the backup has another etcd CA than {}", node.name));
            }
            is_proven = true;
        }
        if is_proven {
            return Ok(());
        }
        refusal("nothing on etcd's hosts shows that the backup is of their cluster".to_owned())
    }
}
