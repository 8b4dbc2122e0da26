//! Clusters of up to eight members, of which some are down or cordoned, beside hosts that are free.

use std::sync::LazyLock;

use etcdha_examples::{POD, empty_hosts, first_member, inventory, name, spec_of, view, with_nodes};
use etcdha_inventory::joining::{CaFileState, Joining, PortState};
use etcdha_inventory::{Fact, InstalledMember, MemberConfig, PairState, Runs};
use etcdha_model::host::DataDirState;
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{ClusterSpec, MemberId};
use etcdha_steps::{FileExpectation, Supervisor};

use crate::member_files::etcd_manifest;
use crate::simulator::Simulator;

/// The hosts in the cluster file: seven voters, a learner, and one that is always free.
const HOSTS: u64 = 9;

static SPEC: LazyLock<ClusterSpec> = LazyLock::new(|| spec_of(HOSTS));
static FIRST_MEMBER: LazyLock<MemberConfig> =
    LazyLock::new(|| first_member(1, "initial-cluster-state=new"));

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    /// This is also its host's number.
    pub(crate) id: u64,
    pub(crate) votes: bool,
    pub(crate) works: bool,
    pub(crate) is_cordoned: bool,
}

/// A cluster, with the hosts that could join it.
pub(crate) type Cluster = Simulator<Joining>;

/// Returns a cluster of these members whose hosts give no reason for a refusal.
pub(crate) fn cluster_of(members: &[Member], manifest: Option<&str>) -> Cluster {
    let spec = SPEC.clone();
    let states: Vec<_> = members
        .iter()
        .map(|member| (member.id, member.works))
        .collect();
    let mut view = view(&states);
    for (listed, member) in view.members.iter_mut().zip(members) {
        listed.info.is_learner = !member.votes;
    }
    let working = members.iter().filter(|member| member.votes && member.works);
    view.has_quorum = working.count() * 2 > view.voters().count();
    let cluster_id = view.cluster_id;
    let mut inventory = inventory(&spec, view, manifest.unwrap_or(POD));
    let cordoned = members.iter().filter(|member| member.is_cordoned);
    inventory.kubernetes = with_nodes(
        cordoned
            .map(|member| (name(member.id), NodeState::Cordoned))
            .collect(),
    );
    inventory.runs = Fact::Known(Runs::default());
    let mut joining = empty_hosts(&spec, &Vec::from_iter((1..=HOSTS).map(name)));
    for ((number, host), free) in (1..).zip(&mut inventory.hosts).zip(&mut joining.hosts) {
        let is_member = members.iter().any(|member| member.id == number);
        let supervisor = Supervisor::Manifest {
            path: etcd_manifest(),
            expect: FileExpectation::of_text(POD),
        };
        host.installed = Fact::Known(InstalledMember {
            supervisor: if is_member {
                supervisor
            } else {
                Supervisor::Nothing
            },
            unmanaged_unit: None,
            data_dir: spec.etcd.data_dir.clone(),
            wal_dir: None,
            data_identity: is_member.then_some((MemberId(number), cluster_id)),
            has_data: is_member,
        });
        if is_member {
            free.manifest = Some(POD.to_owned());
            free.data_dir = DataDirState::Member {
                member_id: MemberId(number),
                cluster_id,
            };
            free.ports
                .iter_mut()
                .for_each(|(_, state)| *state = PortState::InUse);
            free.certificates
                .iter_mut()
                .for_each(|(_, state)| *state = PairState::Valid);
            free.ca_file = CaFileState::Trusted;
        }
    }
    // As after `kubeadm init`, m1 could bootstrap a second cluster, so a growth restarts it.
    inventory.hosts[0].next_start = Fact::Known(FIRST_MEMBER.clone());
    Simulator::with(inventory, joining)
}
