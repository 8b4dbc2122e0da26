//! Generates clusters, most of which have a flaw or two.

use etcdha_examples::{
    POD, add_apiservers, inventory, name, run_as_service, setup_of, spec_of, view, with_nodes,
};
use etcdha_inventory::{Fact, History, HostFacts, Inventory, Trouble};
use etcdha_model::etcd::{Alarm, ClusterView, NOSPACE};
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{EtcdVersion, ExtraArg, MemberId, Revision};
use proptest::prelude::*;

/// The path at which the hosts of services have the release that a command asks for.
pub(crate) const OTHER_PROGRAM: &str = "/PATH/etcd";

/// What is special about one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    None,
    Down,
    LostData,
    Cordoned,
    ForcesNewCluster,
    HasCopyOfManifest,
    RunsNewerRelease,
    IsDrained,
    /// It runs 3.6, and has two removed members in its list.
    ListsFormerMembers,
    /// A package has replaced the program of its running service with 3.4.
    HasOldProgram,
    /// It has exited, because its program or image is 3.4.
    OldProgramExits,
}

#[derive(Clone, Debug)]
pub(crate) struct Shape {
    pub(crate) voters: u64,
    pub(crate) has_learner: bool,
    /// One for each host, of which the voters use the first.
    pub(crate) flaws: [Flaw; 5],
    pub(crate) apiservers: u64,
    pub(crate) are_services: bool,
    pub(crate) is_full: bool,
    pub(crate) is_corrupt: bool,
    /// The usual release, and the newer one.
    pub(crate) releases: [&'static str; 2],
    /// The release at [`OTHER_PROGRAM`].
    pub(crate) other_program: Option<EtcdVersion>,
}

pub(crate) fn shapes() -> impl Strategy<Value = Shape> {
    let flaw = prop_oneof![
        50 => Just(Flaw::None),
        3 => Just(Flaw::Down),
        1 => Just(Flaw::LostData),
        3 => Just(Flaw::Cordoned),
        1 => Just(Flaw::ForcesNewCluster),
        1 => Just(Flaw::HasCopyOfManifest),
        3 => Just(Flaw::RunsNewerRelease),
        3 => Just(Flaw::IsDrained),
        2 => Just(Flaw::ListsFormerMembers),
        2 => Just(Flaw::HasOldProgram),
        2 => Just(Flaw::OldProgramExits),
    ];
    let voters = prop::sample::select(&[1, 2, 3, 3, 3, 3, 4, 5][..]);
    let rare = || prop::bool::weighted(0.06);
    let flaws = prop::array::uniform5(flaw);
    let dice = (
        voters,
        flaws,
        0..4_u8,
        prop::bool::weighted(0.3),
        [rare(), rare(), rare()],
    );
    dice.prop_map(
        |(voters, flaws, masters, are_services, [has_learner, is_full, is_corrupt])| Shape {
            voters,
            has_learner,
            flaws,
            apiservers: if masters < 2 {
                u64::from(masters)
            } else {
                voters
            },
            are_services,
            is_full,
            is_corrupt,
            releases: ["3.5.16", "3.5.30"],
            other_program: None,
        },
    )
}

impl Shape {
    fn flaw(&self, number: u64) -> Flaw {
        let mut flaws = (1..=self.voters).zip(self.flaws);
        flaws
            .find(|(voter, _)| *voter == number)
            .map_or(Flaw::None, |(_, flaw)| flaw)
    }

    fn release(&self, number: u64) -> &'static str {
        match self.flaw(number) {
            Flaw::RunsNewerRelease => self.releases[1],
            Flaw::ListsFormerMembers => "3.6.5",
            _ => self.releases[0],
        }
    }

    fn installed_release(&self, number: u64) -> &'static str {
        match self.flaw(number) {
            Flaw::HasOldProgram if self.are_services => "3.4.23",
            Flaw::OldProgramExits => "3.4.23",
            _ => self.release(number),
        }
    }

    fn cluster_version(&self) -> (u64, u64) {
        let minor = |number| self.release(number).parse::<EtcdVersion>().unwrap().minor();
        (1..=self.members()).map(minor).min().unwrap()
    }

    fn is_down(&self, number: u64) -> bool {
        matches!(
            self.flaw(number),
            Flaw::Down | Flaw::LostData | Flaw::OldProgramExits
        )
    }

    fn members(&self) -> u64 {
        self.voters + u64::from(self.has_learner)
    }

    fn view(&self) -> ClusterView {
        let members: Vec<_> = (1..=self.members())
            .map(|number| (number, !self.is_down(number)))
            .collect();
        let mut view = view(&members);
        let alarms = [(self.is_full, NOSPACE), (self.is_corrupt, "CORRUPT")];
        for (_, kind) in alarms.into_iter().filter(|(is_raised, _)| *is_raised) {
            view.alarms.push(Alarm {
                member: MemberId(1),
                kind: kind.to_owned(),
            });
        }
        let with_former = (1..=self.voters).chain([8, 9]).map(|number| (number, true));
        let with_former = etcdha_examples::view(&Vec::from_iter(with_former)).members;
        for (number, member) in (1..).zip(&mut view.members) {
            if self.flaw(number) == Flaw::ListsFormerMembers {
                member.evidence.own_list =
                    Some(with_former.iter().map(|entry| entry.info.clone()).collect());
            }
            member.info.is_learner = number > self.voters;
            let Ok(status) = &mut member.status else {
                continue;
            };
            status.version = self.release(number).to_owned();
            status.db_size = 400 << 20;
            status.db_in_use = 50 << 20;
            let alarms = view.alarms.iter();
            status.errors = alarms
                .map(|alarm| format!("memberID:1 alarm:{}", alarm.kind))
                .collect();
        }
        let answering = view.voters().filter(|voter| voter.status.is_ok()).count();
        view.has_quorum = view.quorum().holds_with(answering);
        view
    }

    fn set_up(&self, number: u64, host: &mut HostFacts) {
        let flaw = self.flaw(number);
        let forces = flaw == Flaw::ForcesNewCluster;
        if self.are_services {
            run_as_service(
                host,
                &format!("ETCD_NAME=a\nETCD_FORCE_NEW_CLUSTER={forces}\n"),
            );
            let programs = host.programs.known_mut().unwrap();
            programs.insert(
                "/usr/bin/etcd".to_owned(),
                self.installed_release(number).parse().unwrap(),
            );
            let other = self.other_program.clone();
            programs.extend(other.map(|release| (OTHER_PROGRAM.to_owned(), release)));
        } else {
            let pod = POD.replace("3.5.16", self.installed_release(number));
            let manifest = format!("{pod}    - --force-new-cluster={forces}\n");
            let mut setup = setup_of(&manifest);
            setup
                .copies
                .extend((flaw == Flaw::HasCopyOfManifest).then(|| "/etcd.bak".into()));
            host.setup = Fact::Known(setup);
            host.start_file.known_mut().unwrap().file.text = manifest.into();
        }
        if self.is_down(number) {
            host.process = Fact::Absent;
        }
        if flaw == Flaw::OldProgramExits {
            host.trouble = Fact::Known(Trouble {
                failure: Some("cluster cannot be downgraded".to_owned()),
                ..Trouble::default()
            });
        }
        host.database.known_mut().unwrap().oldest_release = Some(self.cluster_version());
        if flaw == Flaw::LostData {
            host.database = Fact::Absent;
            host.log_owner = Fact::Absent;
        }
        host.data.known_mut().unwrap().has_log = flaw != Flaw::LostData;
    }

    pub(crate) fn inventory(&self) -> Inventory {
        let mut spec = spec_of(self.members());
        spec.etcd.extra_args.push(ExtraArg {
            name: "log-level".to_owned(),
            value: "warn".to_owned(),
        });
        if self.are_services {
            spec.topology = etcdha_model::Topology::External;
        }
        let mut inventory = inventory(&spec, self.view(), POD);
        for (number, host) in (1..=self.members()).zip(&mut inventory.hosts) {
            self.set_up(number, host);
        }
        let version = self.cluster_version();
        let versions = (1..=self.members()).map(|number| (MemberId(number), Fact::Known(version)));
        inventory.etcd_details.cluster_versions = versions.collect();
        add_apiservers(&mut inventory, self.apiservers);
        inventory.etcd_details.history = Fact::Known(History {
            current: Revision(5),
            compacted_to: None,
        });
        if self.is_corrupt {
            inventory.etcd_details.comparison = Fact::Known(Err("m1 has other data".to_owned()));
        }
        let with_flaw = |flaw| (1..=self.voters).filter(move |number| self.flaw(*number) == flaw);
        let cordoned = with_flaw(Flaw::Cordoned).map(|number| (name(number), NodeState::Cordoned));
        inventory.kubernetes = with_nodes(cordoned.collect());
        if self.apiservers > 1 {
            let server = |number| format!("10.0.0.1{number}:6443").parse().unwrap();
            let worker = inventory.hosts.last_mut().unwrap();
            worker.drains = Fact::Known(with_flaw(Flaw::IsDrained).map(server).collect());
        }
        inventory
    }
}
