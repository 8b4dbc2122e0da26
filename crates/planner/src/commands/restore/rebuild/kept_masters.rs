//! The masters of a cluster that has lost only its external etcd.

use etcdha_formats::snapshot::saved_files::SavedFiles;
use etcdha_inventory::Inventory;
use etcdha_inventory::backup_files::KUBERNETES_SIGNER;
use etcdha_inventory::rebuilding::{KeptMaster, Rebuilding};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_manifest::patch::{Edit, patch};
use etcdha_model::{NodeName, Refusal, RefusalId, advice};
use etcdha_steps::{Action, FileExpectation, Starter, Step, WaitApi, WriteFile};

use super::RebuildRequest;
use crate::commands::apply::clients::api_of;
use crate::commands::restore::disk::Disk;
use crate::guards::known::not_collected;
use crate::member_files::MANIFEST_MODE;
use crate::request::SnapshotRequest;

fn kept<'a>(facts: &'a Rebuilding, name: &NodeName) -> Result<&'a KeptMaster, Refusal> {
    let found = facts.kept_masters.get(name);
    found.ok_or_else(|| not_collected(format_args!("the apiserver of {name}")))
}

/// Refuses a backup that the apiservers could not use, and an etcd of theirs that still answers.
pub(super) fn check(request: &RebuildRequest, facts: &Rebuilding) -> Result<(), Refusal> {
    let saved = request.backup.saved.trust();
    let keys = &facts.snapshot.summary.encryption_keys;
    let differs = |own: Option<&String>, purpose| {
        own.zip(saved.get(purpose))
            .is_some_and(|(own, saved)| own != saved)
    };
    for name in request.spec.control_planes().map(|master| &master.name) {
        let master = kept(facts, name)?;
        if differs(master.etcd_signer.as_ref(), SavedFiles::ETCD_SIGNER) {
            let path = master.apiserver.flag("etcd-cafile").unwrap_or_default();
            let what = format!("{path} on {name} is not the CA of etcd in the backup");
            let fix = "restore from a backup that was saved after the CA was last changed";
            return Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix));
        }
        if let Some(url) = master.other_servers.first() {
            let what = format!("the apiservers use the etcd at {url}, which still answers");
            let fix = "correct the cluster file; if that etcd is to go, switch it off";
            return Err(Refusal::new(RefusalId::OldMasterServes, what, fix));
        }
        if differs(
            master.listed.signers.get(KUBERNETES_SIGNER),
            KUBERNETES_SIGNER,
        ) {
            let what = format!("the backup has another Kubernetes CA than {name}");
            let fix = "restore from a backup of this cluster";
            return Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix));
        }
        if let Some(key) = keys
            .iter()
            .find(|key| !master.listed.encryption_keys.contains(key))
        {
            let what =
                format!("the apiserver of {name} lacks the key {key}, which the backup needs");
            let fix = advice!(
                "put that key back into the encryption configuration on every master; {} gets \
                 the old configuration",
                SnapshotRequest::Extract
            );
            return Err(Refusal::new(RefusalId::EncryptionKeyMissing, what, fix));
        }
    }
    Ok(())
}

/// Restarts every apiserver, whose cache has what was written after the backup. One that names
/// anything but the new members gets those.
pub(super) fn reconnect(
    request: &RebuildRequest,
    inventory: &Inventory,
    facts: &Rebuilding,
) -> Result<Vec<Step>, Refusal> {
    let (spec, mut steps) = (&request.spec, Vec::new());
    let urls = spec
        .etcd_members()
        .map(|it| spec.client_url(it).to_string());
    let urls: Vec<_> = urls.collect();
    let (program, path) = (Component::Apiserver.name(), Component::Apiserver.manifest());
    for master in spec.control_planes() {
        let KeptMaster {
            apiserver: pod,
            manifest: text,
            ..
        } = kept(facts, &master.name)?;
        let mut servers = pod.flag("etcd-servers").unwrap_or_default().split(',');
        let action = if servers.all(|url| urls.iter().any(|it| it == url)) {
            Disk::of(inventory, &master.name)?.restart(
                program,
                Starter::Manifest(path.clone().into()),
                false,
            )?
        } else {
            let edit = Edit::SetFlag {
                container: program.to_owned(),
                name: "etcd-servers".to_owned(),
                value: urls.join(","),
            };
            let contents = patch(text, &[edit]).map_err(|error| {
                let what = format!("{path} on {} can't be edited: {error}", master.name);
                let fix = format!("set --etcd-servers={} there", urls.join(","));
                Refusal::new(RefusalId::ManifestNotEditable, what, fix)
            })?;
            Action::WriteFile(WriteFile {
                what: format!("the new members into {program}.yaml"),
                path: path.clone().into(),
                mode: MANIFEST_MODE,
                contents: text.edited(&contents),
                expect: FileExpectation::of_text(text),
                starts: None,
            })
        };
        let wait = Action::WaitApi(WaitApi {
            api: api_of(spec, master, &master.name),
            deadline_seconds: request.wait_seconds,
        });
        steps.extend([action, wait].map(|it| Step::new(&master.name, it).independent()));
    }
    Ok(steps)
}
