//! Decides whether a backup may supply the files of an external etcd.

use etcdha_formats::snapshot::saved_files::Origin;
use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_inventory::repairing::Repairing;
use etcdha_model::{ClusterId, Refusal, RefusalId, advice};
use etcdha_pki::inspect::{CertificateFacts, certificates};

use crate::commands::restore::lost_files::RepairRequest;
use crate::member_files::ca_in;
use crate::request::SnapshotRequest;

/// Refuses the backup unless it has the CA that the hosts trust. A restore changes a cluster's ID, so
/// that decides only if no host has a CA left.
pub(super) fn ensure_same_cluster(
    request: &RepairRequest,
    backup: &OpenedFiles,
    facts: &Repairing,
    cluster: ClusterId,
) -> Result<(), Refusal> {
    let path = ca_in(&request.spec.pki.host_dir, &request.spec);
    let saved =
        certificates(backup.read(Origin::Etcd, &path).unwrap_or_default()).unwrap_or_default();
    let is_saved = |ca: &CertificateFacts| saved.iter().any(|it| it.is_same_ca(ca));
    let refusal = |what: String| {
        let fix = advice!(
            "name a backup of this cluster from after its CA was last changed; or get the files \
             with {}, and put them back yourself",
            SnapshotRequest::Extract
        );
        Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix))
    };
    let mut is_proven = request.saved_cluster == Some(cluster);
    for (name, trusted) in &facts.etcd_cas {
        if trusted.is_empty() || saved.is_empty() {
            continue;
        }
        if !trusted.iter().any(is_saved) {
            return refusal(format!("the backup has another etcd CA than {name}"));
        }
        is_proven = true;
    }
    if is_proven {
        return Ok(());
    }
    refusal("nothing on etcd's hosts shows that the backup is of their cluster".to_owned())
}
