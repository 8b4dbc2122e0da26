//! Finds the certificates that members really use, whatever the cluster file says.

use etcdha_host::files::FileError;
use etcdha_host::{parallel_map, stat};
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::Part;
use etcdha_inventory::certificate_files::APISERVER;
use etcdha_inventory::needed_files::NeededFiles;
use etcdha_model::{MemberSpec, PairFiles, Role};
use etcdha_pki::CertificateKind;
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_planner::member_files::{ca_in, pair_in};

use super::etcd_setup::read_setup;
use super::identity;
use super::static_pods::StaticPods;
use crate::Cluster;
use crate::hosts::survey::Survey;

/// Returns the cluster with the files that its members' manifests and units name. A host that can't
/// be read keeps the declared ones; whoever goes on to use it gets the error.
#[must_use]
pub fn with_files_in_use(mut spec: Cluster) -> Cluster {
    let _observation = Survey::of(&[Part::Setups]).begin(&spec);
    let read = |member: &MemberSpec| {
        let node = member
            .roles
            .contains(&Role::Etcd)
            .then(|| spec.node(member))?;
        let setup = read_setup(&spec, member, &node).ok()??;
        // Every member without `ssh:` and `root:` leads to this machine.
        let is_own = setup
            .settings
            .get("name")
            .is_some_and(|it| it == member.etcd_name());
        (is_own || member.is_elsewhere()).then_some(setup)
    };
    let setups = parallel_map(&spec.members, read);
    let (declared, directory) = (spec.spec.clone(), spec.pki.host_dir.clone());
    for (member, setup) in spec.members.iter_mut().zip(&setups) {
        let other = |prefix, kind| {
            let usual = pair_in(&directory, &declared, member, kind);
            setup.as_ref()?.pair(prefix).filter(|it| {
                *it != PairFiles {
                    cert: usual.cert,
                    key: usual.key,
                }
            })
        };
        (member.files_in_use.server, member.files_in_use.peer) = (
            other("", CertificateKind::Server),
            other("peer-", CertificateKind::Peer),
        );
    }
    let moved = parallel_map(&spec.members, |it| moved_apiserver_pair(&spec, it));
    for (member, pair) in spec.members.iter_mut().zip(moved) {
        member.files_in_use.apiserver = pair;
    }
    let cas: Vec<_> = setups.iter().flatten().filter_map(EtcdSetup::ca).collect();
    if let Some(ca) = cas
        .first()
        .filter(|_| !cas.contains(&&*ca_in(&directory, &declared)))
    {
        spec.pki.files.ca = Some(ca.to_path_buf());
    }
    spec
}

/// Returns the pair with which a master's apiserver connects to etcd, if the declared one is not there.
/// As long as that is, the flags may be about to change to it, as during a move of etcd.
fn moved_apiserver_pair(spec: &Cluster, member: &MemberSpec) -> Option<PairFiles> {
    let master = member.roles.contains(&Role::ControlPlane).then_some(member);
    let node = identity::reachable(spec, master).pop()?;
    let declared = pair_in(
        &spec.pki.host_dir,
        spec,
        member,
        CertificateKind::ApiserverEtcdClient,
    );
    if stat::exists(node.path(&declared.cert)).ok()? {
        return None;
    }
    let list = NeededFiles::of_pods(&StaticPods::read(&node).ok()?.components);
    let named_by = |flag| Some(list.named_by(APISERVER, flag).next()?.path.clone());
    let (cert, key) = (named_by("etcd-certfile")?, named_by("etcd-keyfile")?);
    (cert != declared.cert).then_some(PairFiles { cert, key })
}

/// Returns the intermediate CAs that a member presents with its server and peer certificates.
pub(crate) fn presented_intermediates(
    spec: &Cluster,
    member: &MemberSpec,
) -> Result<Vec<CertificateFacts>, FileError> {
    let node = spec.node(member);
    let mut found = Vec::new();
    for kind in [CertificateKind::Server, CertificateKind::Peer] {
        let path = pair_in(&spec.pki.host_dir, spec, member, kind).cert;
        let contents = inspect::read(&node.read(&path)?.unwrap_or_default());
        found.extend(contents.certificates().skip(1).cloned());
    }
    Ok(found)
}
