//! The masters of a cluster that has lost only its external etcd.

use std::path::Path;

use etcdha_formats::snapshot::saved_files::SavedFiles;
use etcdha_host::tcp::{TcpProbeResult, probe};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_manifest::patch::{Edit, patch};
use etcdha_model::{EtcdUrl, Host, RefusalId};
use etcdha_plan::{Action, FileExpectation, Starter, Step, WaitApi, WriteFile};
use etcdha_planner::commands::apply::clients::api_of;
use etcdha_planner::member_files::MANIFEST_MODE;

use super::lost_files::restart;
use crate::apply::ApplyRequest;
use crate::apply::newcomers::read_pod;
use crate::snapshot::files::{KUBERNETES_SIGNER, OpenedFiles, of_master, signer_in};
use crate::{ObserveError, Refusal};

/// Refuses a backup that the apiservers could not use. `keys` are the encryption keys that its values
/// name.
pub(super) async fn check(
    request: &ApplyRequest,
    backup: &OpenedFiles,
    keys: &[String],
) -> Result<(), ObserveError> {
    let (spec, saved) = (&request.spec, backup.saved.trust());
    let saved_ca = saved.get(SavedFiles::ETCD_SIGNER);
    for master in spec.control_planes() {
        let (name, node) = (&master.name, spec.node(master));
        let (pod, _) = read_pod(&node, Component::Apiserver)?;
        if let Some(path) = pod.flag("etcd-cafile")
            && let Some(trusted) = signer_in(node.read(Path::new(path))?.as_deref())
            && saved_ca.is_some_and(|saved| *saved != trusted)
        {
            let what = format!("{path} on {name} is not the CA of etcd in the backup");
            let fix = "restore from a backup that was saved after the CA was last changed";
            return Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix).into());
        }
        ensure_no_other_etcd(request, &pod).await?;
        let own = of_master(&node, Some(&pod), None)?;
        let [own_ca, saved_ca] = [&own.signers, &saved].map(|it| it.get(KUBERNETES_SIGNER));
        if own_ca
            .zip(saved_ca)
            .is_some_and(|(own, saved)| own != saved)
        {
            let what = format!("the backup has another Kubernetes CA than {name}");
            let fix = "restore from a backup of this cluster";
            return Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix).into());
        }
        if let Some(key) = keys.iter().find(|key| !own.encryption_keys.contains(key)) {
            let what =
                format!("the apiserver of {name} lacks the key {key}, which the backup needs");
            let fix = "put that key back into the encryption configuration on every master; \
                       etcdha snapshot extract gets the old configuration";
            return Err(Refusal::new(RefusalId::EncryptionKeyMissing, what, fix).into());
        }
    }
    Ok(())
}

/// Refuses while an etcd that an apiserver uses, and that is not being rebuilt, still answers.
async fn ensure_no_other_etcd(request: &ApplyRequest, pod: &ComponentPod) -> Result<(), Refusal> {
    let spec = &request.spec;
    let servers = pod.flag("etcd-servers").unwrap_or_default().split(',');
    for url in servers.filter_map(|text| text.parse::<EtcdUrl>().ok()) {
        let is_rebuilt = spec.etcd_members().any(|it| spec.client_url(it).0 == url);
        if let (Host::Ip(address), false) = (&url.host, is_rebuilt)
            && probe(&spec.hosts, *address, url.port, request.access.timeout).await
                == TcpProbeResult::Open
        {
            let what = format!("the apiservers use the etcd at {url}, which still answers");
            let fix = "correct the cluster file; if that etcd is to go, switch it off";
            return Err(Refusal::new(RefusalId::OldMasterServes, what, fix));
        }
    }
    Ok(())
}

/// Restarts every apiserver, whose cache has what was written after the backup. One that names
/// anything but the new members gets those.
pub(super) fn reconnect(request: &ApplyRequest) -> Result<Vec<Step>, ObserveError> {
    let (spec, mut steps) = (&request.spec, Vec::new());
    let urls = spec
        .etcd_members()
        .map(|it| spec.client_url(it).to_string());
    let urls: Vec<_> = urls.collect();
    let (program, path) = (Component::Apiserver.name(), Component::Apiserver.manifest());
    for master in spec.control_planes() {
        let node = spec.node(master);
        let (pod, text) = read_pod(&node, Component::Apiserver)?;
        let mut servers = pod.flag("etcd-servers").unwrap_or_default().split(',');
        let action = if servers.all(|url| urls.iter().any(|it| it == url)) {
            restart(
                &node,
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
            let contents = patch(&text, &[edit]).map_err(|error| {
                let what = format!("{path} on {} can't be edited: {error}", master.name);
                let fix = format!("set --etcd-servers={} there", urls.join(","));
                Refusal::new(RefusalId::ManifestNotEditable, what, fix)
            })?;
            Action::WriteFile(WriteFile {
                what: format!("the new members into {program}.yaml"),
                path: path.clone().into(),
                mode: MANIFEST_MODE,
                contents,
                expect: FileExpectation::of_text(&text),
                starts: None,
            })
        };
        let wait = Action::WaitApi(WaitApi {
            api: api_of(spec, master, &master.name),
            deadline_seconds: request.add.wait_seconds,
        });
        steps.extend([action, wait].map(|it| Step::new(&master.name, it).independent()));
    }
    Ok(steps)
}
