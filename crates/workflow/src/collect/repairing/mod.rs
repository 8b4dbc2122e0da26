//! Reads what the hosts can still supply, when some of them have lost files.

mod start_files;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::Kubeconfig;
use etcdha_formats::snapshot::saved_files::{FilePurpose, SavedFiles};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_inventory::backup_files::{KUBERNETES_SIGNER, OpenedFiles, signer_in};
use etcdha_inventory::host_files::NamedMemberFiles;
use etcdha_inventory::needed_files::kubeadm::{APISERVER_CERTIFICATE, KUBECONFIGS};
use etcdha_inventory::needed_files::{FileKind, NeededFile, NeededFiles};
use etcdha_inventory::repairing::{MasterFiles, MemberProcess, MemberWithData, Repairing};
use etcdha_inventory::{Fact, Inventory};
use etcdha_model::{MemberSpec, NodeName, file_text};
use etcdha_pki::RevocationList;
use etcdha_pki::inspect::{certificates, first_certificate};
use etcdha_planner::loss::lost_files::{ExternalMember, Losses, Master};
use etcdha_planner::member_files::ca_in;
use zeroize::Zeroizing;

use super::remains::search;
use crate::Cluster;
use crate::hosts::ca_location::{ca_files, locate, rotation_files};
use crate::hosts::etcd_setup::{find_process, read_setup};
use crate::hosts::host_files::examine_with_processes;
use crate::hosts::identity;
use crate::hosts::kubelet::KUBELET_CERTIFICATE;
use crate::snapshot::files::{needed_by, of_master};

pub(crate) fn observe(
    spec: &Cluster,
    losses: &Losses,
    backup: Option<&OpenedFiles>,
) -> Result<Repairing, FileError> {
    let mut facts = Repairing {
        named_ca: locate(spec, rotation_files(spec)),
        ca_in_use: locate(spec, ca_files(&spec.pki)),
        ..Repairing::default()
    };
    for master in &losses.masters {
        let files = read_master(&spec.node(&master.member), master)?;
        facts.masters.insert(master.member.name.clone(), files);
    }
    for host in losses.members.iter().filter(|host| host.has_data) {
        let member = read_member(spec, host, &losses.members, backup)?;
        facts.members.insert(host.member.name.clone(), member);
    }
    add_whole_lists(spec, &mut facts)?;
    if backup.is_some() && !facts.members.is_empty() {
        for node in identity::reachable(spec, spec.all_but_workers()) {
            let bundle = node
                .read(&ca_in(&spec.pki.host_dir, spec))?
                .unwrap_or_default();
            facts
                .etcd_cas
                .insert(node.name, certificates(&bundle).unwrap_or_default());
        }
    }
    Ok(facts)
}

/// Examines these paths as they are now. For the members in `changed`, whose start files may have been
/// written meanwhile, it also reads again what they would start with.
pub(crate) fn examine(
    spec: &Cluster,
    inventory: &mut Inventory,
    paths: &BTreeMap<NodeName, BTreeSet<PathBuf>>,
    changed: &[NodeName],
) -> Result<(), FileError> {
    let hosts = inventory
        .hosts
        .iter()
        .filter_map(|host| Some((host, spec.member(&host.name)?, paths.get(&host.name)?)));
    let examined = parallel_map(hosts, |(host, member, paths)| {
        let node = spec.node(member);
        let mut host = host.clone();
        let mut paths = paths.clone();
        if changed.contains(&member.name) {
            let setup = read_setup(spec, member, &node)?;
            if let Some(setup) = &setup {
                let owner = node.log_identity(&setup.log_dir(spec, &member.name))?;
                host.log_owner = owner.map_or(Fact::Absent, Fact::Known);
                paths.extend(NamedMemberFiles::of(setup).all());
            }
            host.setup = setup.map_or(Fact::Absent, Fact::Known);
        }
        host.files = Fact::Known(examine_with_processes(&node, &paths)?);
        Ok(host)
    });
    for examined in examined
        .into_iter()
        .collect::<Result<Vec<_>, FileError>>()?
    {
        if let Some(host) = inventory.host_mut(&examined.name) {
            *host = examined;
        }
    }
    Ok(())
}

fn read_master(node: &Node, master: &Master) -> Result<MasterFiles, FileError> {
    let needed = needed_by(node, master.etcd.as_ref())?;
    let listed = of_master(node, &needed, master.etcd.as_ref())?;
    let may_be_secret = |file: &NeededFile| match file.kind {
        FileKind::Authority | FileKind::Certificate => false,
        FileKind::OfOtherPod => true,
        ref kind => kind.is_credential(),
    };
    let is_key = |path: &Path| {
        let mut uses = needed
            .list
            .iter()
            .filter(|file| file.path == path)
            .peekable();
        listed.etcd_ca.as_ref().is_some_and(|[_, key]| key == path)
            || listed.peer_ca_key.as_deref() == Some(path)
            || (uses.peek().is_some() && uses.all(may_be_secret))
    };
    let mut descriptions = BTreeMap::new();
    for file in &listed.files {
        let is_served = file.path == needed.list.place_of(APISERVER_CERTIFICATE);
        if (file.purpose == FilePurpose::Model || is_served) && !is_key(&file.path) {
            descriptions.insert(
                file.path.clone(),
                node.read(&file.path)?.unwrap_or_default(),
            );
        }
    }
    let of_kubelet = node
        .read(Path::new(KUBELET_CERTIFICATE))?
        .map(Zeroizing::new);
    Ok(MasterFiles {
        listed,
        descriptions,
        trusted_signers: trusted_signers(node, master, &needed.list)?,
        kubelet_certificate: of_kubelet.and_then(|bytes| first_certificate(&bytes).ok()),
    })
}

/// Returns the CAs that a master trusts even if it has lost their keys or their files.
fn trusted_signers(
    node: &Node,
    master: &Master,
    needed: &NeededFiles,
) -> Result<Vec<(String, String)>, FileError> {
    let mut signers = Vec::new();
    for (_, usual) in KUBECONFIGS {
        let bytes = Zeroizing::new(node.read(&needed.place_of(usual))?.unwrap_or_default());
        let text = Zeroizing::new(file_text(&bytes));
        if let Ok(kubeconfig) = Kubeconfig::parse(&text, &needed.certificates_dir) {
            let signer = signer_in(kubeconfig.embedded_ca());
            signers.extend(signer.map(|it| (KUBERNETES_SIGNER.to_owned(), it)));
        }
    }
    if let Some(path) = master.etcd.as_ref().and_then(|setup| setup.ca()) {
        let signer = signer_in(node.read(path)?.as_deref());
        signers.extend(signer.map(|it| (SavedFiles::ETCD_SIGNER.to_owned(), it)));
    }
    Ok(signers)
}

fn read_member(
    spec: &Cluster,
    host: &ExternalMember,
    all: &[ExternalMember],
    backup: Option<&OpenedFiles>,
) -> Result<MemberWithData, FileError> {
    let MemberSpec { name, .. } = &host.member;
    let node = spec.node(&host.member);
    let mut member = MemberWithData {
        start: start_files::of(spec, host, all, backup)?,
        found: Vec::new(),
        owner: None,
        stored: None,
        process: None,
        account: node.account(&spec.etcd.service.user)?,
        whole_lists: BTreeSet::new(),
    };
    let Ok(start) = &member.start else {
        return Ok(member);
    };
    if !start.lost.is_empty() {
        member.found = search(&node, start.setup.data_dir(spec, name))?;
    }
    member.owner = node.log_identity(&start.setup.log_dir(spec, name))?;
    member.stored = node.stored_cluster(&start.setup.database(spec, name))?;
    member.process = find_process(&start.setup, &node)?.map(|(process, flags)| MemberProcess {
        pid: process.pid,
        started: process.started,
        data_dir: flags.get("data-dir").cloned(),
        deleted_mounts: process.deleted_mounts,
    });
    Ok(member)
}

/// Looks on each member for the revocation lists that any of them names.
fn add_whole_lists(spec: &Cluster, facts: &mut Repairing) -> Result<(), FileError> {
    let starts = facts
        .members
        .values()
        .filter_map(|member| member.start.as_ref().ok());
    let lists = starts.flat_map(|start| start.setup.revocation_lists());
    let lists = BTreeSet::from_iter(lists.map(Path::to_owned));
    for host in spec.etcd_members() {
        let Some(member) = facts.members.get_mut(&host.name) else {
            continue;
        };
        for path in &lists {
            if spec
                .node(host)
                .read(path)?
                .is_some_and(|list| RevocationList::is_whole(&list))
            {
                member.whole_lists.insert(path.clone());
            }
        }
    }
    Ok(())
}
