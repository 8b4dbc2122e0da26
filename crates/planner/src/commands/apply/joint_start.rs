//! Lets all masters of a new cluster start together.
//!
//! Each gets the shared keys and a log of etcd that has all of them as members, and runs `kubeadm init`.
//! That spares the waits of etcd and kubeadm for one master after the other. All of them end up like
//! the first master, which gets no front end if it resolves the endpoint to itself. If a setting or a file
//! is particular to the first master, that starts alone, and the others join it and take those over.
//!
//! The members can't be changed before they run. So the marker on the first master names them, and a
//! run that continues keeps to that list.

use std::path::PathBuf;

use etcdha_inventory::nodes::{NewCluster, StartingMaster};
use etcdha_manifest::kubeadm::{InitConfig, UserConfig};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, RefusalId, Topology, advice};
use etcdha_steps::{
    Action, ApiClient, CopyFromMaster, FirstMember, InitFiles, InitPart, JointStart, KubeadmInit,
    SetKubeadmState, Step, Target, Transient, together,
};

use super::clients::api_of;
use super::inputs::component_files;
use crate::request::WorkflowRequest;

/// Returns why the settings don't let the masters start together, if so.
pub fn obstacle(
    spec: &ClusterSpec,
    user: &UserConfig,
    config: &InitConfig,
    first: &MemberSpec,
) -> Option<&'static str> {
    if user.singles_out_first_master() {
        Some("kubeadm's file has settings for the first master only, or for joins")
    } else if first.addresses().any(|it| config.has_address_flag(it)) {
        Some("a flag has the first master's address")
    } else if spec
        .etcd
        .extra_args
        .iter()
        .any(|it| it.value.starts_with('/'))
    {
        Some("a flag of etcd names a file")
    } else {
        None
    }
}

/// Returns the files that the cluster file brings to the first master.
pub fn declared_files(spec: &ClusterSpec) -> Vec<PathBuf> {
    let files = component_files(spec).map(|file| file.path.clone());
    files.chain(spec.encryption_file()).collect()
}

fn marker_line(spec: &ClusterSpec, master: &MemberSpec) -> String {
    format!("{} {}", master.name, spec.peer_url(master))
}

/// Returns the masters that the marker of an interrupted run names, or else only the first.
///
/// # Errors
/// One of them is no longer a master of the cluster file, or has another address.
pub fn marked_masters<'a>(
    spec: &'a ClusterSpec,
    first: &'a MemberSpec,
    marker: &str,
) -> Result<Vec<&'a MemberSpec>, Refusal> {
    let declared = |line: &str| {
        let found = spec
            .control_planes()
            .find(|it| marker_line(spec, it) == line);
        found.ok_or_else(|| {
            let what = format!(
                "an earlier run has begun to create the cluster with the master {line}, which the \
                 cluster file no longer has"
            );
            let fix = advice!(
                "put that master back into the file, or begin again after {}",
                WorkflowRequest::Reset
            );
            Refusal::new(RefusalId::ClusterExists, what, fix)
        })
    };
    let mut masters = marker
        .lines()
        .map(declared)
        .collect::<Result<Vec<_>, _>>()?;
    masters.retain(|master| *master != first);
    masters.insert(0, first);
    Ok(masters)
}

/// Returns the steps that start the master `first` and all others of `cluster`. etcd's CA is copied too
/// if the first master `has_etcd_ca`. A master waits only for its own steps of the `front_end`.
pub(super) fn steps(
    spec: &ClusterSpec,
    first: &NodeName,
    cluster: &NewCluster,
    has_etcd_ca: bool,
    front_end: Vec<Step>,
) -> Vec<Step> {
    let names = [first]
        .into_iter()
        .chain(cluster.others.iter().map(|it| &it.name));
    let masters = names.filter_map(|name| spec.member(name));
    let marker = String::from_iter(masters.map(|it| marker_line(spec, it) + "\n"));
    let step = |on: &NodeName, config: &InitConfig, member: &Option<FirstMember>, part| {
        let [host_config, api_config] = config.in_two_parts(on == first);
        let init = KubeadmInit {
            part,
            ignored_checks: Vec::new(),
            certificates_dir: config.cluster.certificates_dir().to_owned(),
            files: Transient::new(InitFiles {
                config: host_config,
                etcd: member.clone(),
                patches: Vec::new(),
                joint: Some(JointStart {
                    marker: marker.clone(),
                    api_config,
                }),
            }),
        };
        Step::new(on, Action::KubeadmInit(init))
    };
    let on_first = |part| step(first, &cluster.config, &cluster.first_member, part);
    let mut paths = cluster.config.cluster.shared_keys();
    paths.extend(cluster.config.cluster.etcd_ca_key().filter(|_| has_etcd_ca));
    paths.extend(declared_files(spec));
    let copy = Action::CopyFromMaster(CopyFromMaster {
        from: first.clone(),
        paths,
        directories: Vec::new(),
    });
    let copies = cluster
        .others
        .iter()
        .map(|it| Step::new(&it.name, copy.clone()));
    let start = |it: &StartingMaster| step(&it.name, &it.config, &it.member, InitPart::OtherMaster);
    let starts = front_end.into_iter().chain([on_first(InitPart::Cluster)]);
    [
        vec![on_first(InitPart::Keys)],
        together(copies.collect()),
        together(starts.chain(cluster.others.iter().map(start)).collect()),
        Vec::from_iter(existing_state(spec, first)),
        vec![on_first(InitPart::Finish)],
    ]
    .concat()
}

/// Without this step, `kubeadm upgrade` would write manifests with which each stacked member could
/// bootstrap a second cluster.
fn existing_state(spec: &ClusterSpec, first: &NodeName) -> Option<Step> {
    let master = spec
        .member(first)
        .filter(|_| spec.topology == Topology::Stacked)?;
    let ApiClient { url, credentials } = api_of(spec, master, first);
    let step = SetKubeadmState { url, credentials };
    Some(Step::new(Target::Cluster, Action::SetKubeadmState(step)))
}
