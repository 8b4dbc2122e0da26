//! Preflight checks of a repoint, which run before anything is changed.

use etcdha_inventory::apiserver_manifest::{FileProblem, FoundManifest};
use etcdha_inventory::repointing::{DesiredManifest, RepointedNode, Repointing, Serving};
use etcdha_model::{ClusterId, Refusal, RefusalId, advice};

use crate::Planning;
use crate::request::{Query, RepointRequest, SetupRequest};

/// Every refusal of these commands; `docs/reference/refusals.md` explains each.
#[cfg(test)]
pub(crate) const REFUSALS: [&str; 15] = [
    "apiserver-manifest-missing",
    "apiserver-manifest-ambiguous",
    "apiserver-manifest-foreign",
    "manifest-not-editable",
    "manifest-changed",
    "no-etcd-servers",
    "file-not-in-pod",
    "apiserver-unverifiable",
    "etcd-server-unusable",
    "etcd-server-learner",
    "override-unusable",
    "two-clusters",
    "foreign-etcd",
    "etcd-unknown",
    "migration-differs",
];

/// Returns the first refusal. Skips nodes that need no change.
pub(super) fn check(request: &Planning<RepointRequest>, facts: &Repointing) -> Result<(), Refusal> {
    for node in &facts.nodes {
        ensure_single_manifest(node)?;
        let Some(desired) = &node.desired else {
            continue;
        };
        let desired = desired.as_ref().map_err(Clone::clone)?;
        if node.is_up_to_date() {
            continue;
        }
        ensure_files_in_pod(node, desired)?;
        ensure_apiserver_verifiable(node)?;
        ensure_servers_usable(node, desired)?;
        ensure_same_data(request, node, desired)?;
    }
    Ok(())
}

fn ensure_single_manifest(node: &RepointedNode) -> Result<(), Refusal> {
    let name = &node.name;
    match &node.manifest {
        FoundManifest::One(_) => Ok(()),
        FoundManifest::None => {
            let what = format!("{name} has no kube-apiserver in its manifest directory");
            let fix = "name the nodes that have one, or correct roles: in the cluster file";
            Err(Refusal::new(RefusalId::ApiserverManifestMissing, what, fix))
        }
        FoundManifest::Several(paths) => {
            let paths: Vec<_> = paths
                .iter()
                .map(|path| path.display().to_string())
                .collect();
            let what = format!("{name} has several kube-apiservers: {}", paths.join(", "));
            let fix = "the kubelet runs every file there: move all but one out of the directory";
            Err(Refusal::new(
                RefusalId::ApiserverManifestAmbiguous,
                what,
                fix,
            ))
        }
        FoundManifest::OtherNode(path, address) => {
            let path = path.display();
            let what = match address.as_str() {
                "" => format!("can't tell whether {path} is the manifest of {name}"),
                address => format!("{path} under the root of {name} advertises {address}"),
            };
            let fix = "say how to reach each host: ssh: or root: in the cluster file, or \
                       --member-root NAME=DIR; or name only the nodes that are here";
            Err(Refusal::new(RefusalId::ApiserverManifestForeign, what, fix))
        }
        FoundManifest::Unreadable(path, why) => {
            let what = format!("{} on {name} can't be read: {why}", path.display());
            let fix = advice!("correct it first: {} shows its lines", Query::Lint);
            Err(Refusal::new(RefusalId::ManifestNotEditable, what, fix))
        }
    }
}

fn ensure_files_in_pod(node: &RepointedNode, desired: &DesiredManifest) -> Result<(), Refusal> {
    let Some((flag, problem)) = desired.file_problems.first() else {
        return Ok(());
    };
    let name = &node.name;
    let (what, fix) = match problem {
        FileProblem::NotHostMounted => (
            format!("{flag} of {name} is not mounted from the host"),
            "name a file of the host: --etcd-cafile, --etcd-certfile, --etcd-keyfile".into(),
        ),
        FileProblem::Missing => (
            format!("{flag}: {name} has no such file"),
            advice!(
                "issue it ({}), or name another: --etcd-cafile, --etcd-certfile, --etcd-keyfile",
                SetupRequest::ISSUE
            ),
        ),
        FileProblem::LinkOutsideMount(path) => (
            format!(
                "{flag} of {name} is a link to {}, which the pod does not see",
                path.display()
            ),
            "put the file itself there, or mount the directory it is in".into(),
        ),
        FileProblem::Unreadable(why) => (
            format!("{flag} of {name} can't be read: {why}"),
            "run it as root, or repair the file".into(),
        ),
    };
    Err(Refusal::new(RefusalId::FileNotInPod, what, fix))
}

fn ensure_apiserver_verifiable(node: &RepointedNode) -> Result<(), Refusal> {
    let name = &node.name;
    let fix = "name a kubeconfig of an administrator: --kubeconfig /etc/kubernetes/admin.conf";
    if node.target.is_none() {
        let what = format!("there is no CA to verify the apiserver of {name} with");
        return Err(Refusal::new(RefusalId::ApiserverUnverifiable, what, fix));
    }
    // It responds but rejects us, so its readiness could not be checked later either.
    let Err(why) = &node.ready else { return Ok(()) };
    let is_unknown = why.contains("answers 401") || why.contains("invalid peer certificate");
    if is_unknown {
        let what = format!("the apiserver of {name}: {why}");
        Err(Refusal::new(RefusalId::ApiserverUnverifiable, what, fix))
    } else {
        Ok(())
    }
}

fn ensure_servers_usable(node: &RepointedNode, desired: &DesiredManifest) -> Result<(), Refusal> {
    let name = &node.name;
    if let Some(server) = desired.settings.unreadable.first() {
        let what = format!("{server:?} in the manifest of {name} is not a URL of an etcd server");
        let fix = "write it as https://HOST:2379";
        return Err(Refusal::new(RefusalId::EtcdServerUnusable, what, fix));
    }
    let mut ids: Vec<(ClusterId, String)> = Vec::new();
    for (url, answer) in &desired.probes {
        let answer = answer.as_ref().map_err(|why| {
            let what = format!("with the files of {name}'s apiserver, {url} can't be used: {why}");
            let fix = "start it, or leave it out (--servers URL,…); name the files that it accepts: \
                       --etcd-cafile, --etcd-certfile, --etcd-keyfile";
            Refusal::new(RefusalId::EtcdServerUnusable, what, fix)
        })?;
        if answer.is_learner {
            let what = format!("{url} is a learner and serves no reads");
            let fix = "promote it first, or leave it out: --servers URL,…";
            return Err(Refusal::new(RefusalId::EtcdServerLearner, what, fix));
        }
        ids.push((answer.cluster_id, url.to_string()));
    }
    if let Some((resource, why)) = desired.failed_overrides.first() {
        let what = format!(
            "the servers of --etcd-servers-overrides for {resource} share the files of {name}'s \
             apiserver, and with them {why}"
        );
        let fix = "choose files that they accept as well, or remove the override first";
        return Err(Refusal::new(RefusalId::OverrideUnusable, what, fix));
    }
    let Some((first, first_url)) = ids.first() else {
        let what = format!("the manifest of {name} would name no etcd server");
        let fix = "name them: --servers https://HOST:2379,…";
        return Err(Refusal::new(RefusalId::NoEtcdServers, what, fix));
    };
    match ids.iter().find(|(id, _)| id != first) {
        Some((other, url)) => {
            let what = format!(
                "the servers are of two clusters: {first_url} of {first}, {url} of {other}"
            );
            let fix = "name servers of one cluster: an apiserver mixes the data of both";
            Err(Refusal::new(RefusalId::TwoClusters, what, fix))
        }
        None => Ok(()),
    }
}

fn ensure_same_data(
    request: &Planning<RepointRequest>,
    node: &RepointedNode,
    desired: &DesiredManifest,
) -> Result<(), Refusal> {
    let name = &node.name;
    let Some(target) = desired.cluster_id() else {
        return Ok(());
    };
    let current = match &node.serving {
        Serving::Cluster(id) | Serving::MemberOf(id) if *id == target => return Ok(()),
        Serving::Cluster(id) | Serving::MemberOf(id) => id,
        Serving::Unknown(why) => {
            let what = format!(
                "can't tell which data the apiserver of {name} serves: its etcd does not \
                 answer: {why}"
            );
            let fix = "bring that etcd back first; an apiserver that gets another cluster's data \
                       shows an empty or an old cluster";
            return Err(Refusal::new(RefusalId::EtcdUnknown, what, fix));
        }
    };
    if !request.migrate {
        let what = format!(
            "the apiserver of {name} serves the data of cluster {current}, and the servers are of \
             cluster {target}"
        );
        let fix = "name servers of the same cluster; if the data was moved there on purpose: \
                   --migrate";
        return Err(Refusal::new(RefusalId::ForeignEtcd, what, fix));
    }
    ensure_lossless_migration(node, *current, target)
}

fn ensure_lossless_migration(
    node: &RepointedNode,
    current: ClusterId,
    target: ClusterId,
) -> Result<(), Refusal> {
    let fix = "stop what writes to the old cluster, then copy the data again: take a snapshot of it and \
               restore that to the new one";
    let what = match &node.migration {
        Some(Ok(found)) if found.is_equal => match &found.lost {
            lost if lost.is_empty() => return Ok(()),
            lost => format!(
                "cluster {current} has changed since revision {}, which is all that cluster {target} \
                 has; what would be lost: {lost}",
                found.revision
            ),
        },
        Some(Ok(found)) => format!(
            "clusters {current} and {target} hold different data at revision {}",
            found.revision
        ),
        Some(Err(why)) => format!("clusters {current} and {target} can't be compared: {why}"),
        None => format!("clusters {current} and {target} were not compared"),
    };
    Err(Refusal::new(RefusalId::MigrationDiffers, what, fix))
}
