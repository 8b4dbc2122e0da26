//! The moves of a walk, and which of them are possible in a given state.
//!
//! Invariant: a move that is not possible returns `None` before it has changed anything.

use etcdha_testbed::wait;

use super::driver::{RECOVERY_TIME, Walk};
use super::faults::Fault;
use super::hosts::{Loss, Name, select};

#[derive(Clone, Copy, Debug)]
enum Kind {
    Add,
    Remove,
    Replace,
    ChangeAddress,
    MoveLeader,
    Grow,
    Renew,
    Save,
    Restore,
    Clean,
    Undo,
    Resume,
    /// A voter's host is switched off, and stays away.
    HostLeaves,
    HostReturns,
    /// A voter restarts without its data.
    DiskLost,
    /// A majority of the voters lose their disks or stay away.
    QuorumLost,
    /// Every voter restarts without its data.
    AllDataLost,
    /// A voter restarts without its data and with kubeadm's stock manifest, and so bootstraps a
    /// cluster of its own.
    SecondCluster,
    /// The operator goes back to an earlier cluster file.
    OldFile,
}

/// The moves with their weights.
const KINDS: [(Kind, usize); 19] = [
    (Kind::Add, 4),
    (Kind::Remove, 5),
    (Kind::Replace, 4),
    (Kind::ChangeAddress, 3),
    (Kind::MoveLeader, 1),
    (Kind::Grow, 3),
    (Kind::Renew, 2),
    (Kind::Save, 1),
    (Kind::Restore, 4),
    (Kind::Clean, 1),
    (Kind::Undo, 2),
    (Kind::Resume, 1),
    (Kind::HostLeaves, 3),
    (Kind::HostReturns, 6),
    (Kind::DiskLost, 3),
    (Kind::QuorumLost, 3),
    (Kind::AllDataLost, 1),
    (Kind::SecondCluster, 2),
    (Kind::OldFile, 2),
];

/// What is left to do after a move was chosen, and has done its damage.
pub(super) enum Move {
    /// Run this command.
    Command(String, Option<Fault>),
    /// Save a snapshot.
    Save,
    /// Follow `status`, with a fault in the command that it advises.
    Repair(Option<Fault>),
    /// Go on with a member that is down.
    Nothing,
}

impl Walk<'_> {
    /// Chooses a move that is possible, and does its part on the hosts.
    pub(super) fn begin_move(&mut self) -> Move {
        loop {
            let kind = self.random.weighted(&KINDS);
            if let Some(found) = self.begin(kind) {
                return found;
            }
        }
    }

    fn begin(&mut self, kind: Kind) -> Option<Move> {
        let (voters, spare) = (self.view.voters(), self.spare_hosts());
        let (line, involved, steps) = match kind {
            Kind::Add => {
                let count = self.random.weighted(&[(1, 2), (2, 1)]);
                let names = self.random.sample(&spare, count);
                let line = format!("member add {}", non_empty(&names)?.join(" "));
                (line, names, 7 * count)
            }
            Kind::Remove if self.view.members.len() >= 3 => {
                let name = self.pick_leaver()?;
                (format!("member remove {name}"), vec![name], 3)
            }
            Kind::Replace => {
                let (old, new) = (self.pick_leaver()?, self.random.pick(&spare)?);
                let line = format!("member replace {old} --with {new}");
                (line, vec![old, new], 11)
            }
            Kind::ChangeAddress => return self.change_address(),
            Kind::MoveLeader if voters.len() > 1 => ("member move-leader".into(), vec![], 1),
            Kind::Grow if voters.len() < 5 => {
                let to = if voters.len() < 3 { 3 } else { 5 };
                let names = Vec::from_iter(spare.into_iter().take(to - voters.len()));
                let line = format!("member add {}", non_empty(&names)?.join(" "));
                let steps = 7 * names.len();
                (line, names, steps)
            }
            Kind::Renew => {
                let flag = self.random.pick(&["", " --new-key"])?;
                let line = format!("certs renew {}{flag}", self.view.serving.join(" "));
                (line, vec![], voters.len())
            }
            Kind::Restore => {
                let file = self.random.pick(&self.clients.snapshots())?;
                let line = format!("restore {file}");
                (line, vec![], 4 * voters.len() + 2)
            }
            Kind::Clean => {
                let name = self.random.pick(&self.hosts.up())?;
                (format!("node clean {name}"), vec![name], 1)
            }
            Kind::Save => return Some(Move::Save),
            Kind::Undo => return Some(Move::Command("undo".into(), None)),
            Kind::Resume => return Some(Move::Command("resume".into(), None)),
            Kind::HostLeaves | Kind::DiskLost if self.tolerates_a_loss() => {
                return self.lose_member(matches!(kind, Kind::HostLeaves));
            }
            Kind::QuorumLost if self.tolerates_a_loss() => return self.lose_quorum(),
            Kind::AllDataLost if self.tolerates_a_loss() => return Some(self.lose_all_data()),
            Kind::SecondCluster if self.tolerates_a_loss() => return self.start_second_cluster(),
            Kind::HostReturns => return self.return_host(),
            Kind::OldFile => return self.use_old_file(),
            _ => return None,
        };
        let fault = self.choose_fault(&involved, steps, self.tolerates_a_loss());
        Some(Move::Command(line, fault))
    }

    fn spare_hosts(&self) -> Vec<Name> {
        select(|name| self.hosts.get(name).is_up() && !self.view.members.contains_key(name))
    }

    pub(super) fn tolerates_a_loss(&self) -> bool {
        self.view.is_healthy() && self.view.members.len() >= 3
    }

    /// A member that is down, or else any.
    fn pick_leaver(&mut self) -> Option<Name> {
        let (members, serving) = (&self.view.members, &self.view.serving);
        let down = select(|name| members.contains_key(name) && !serving.contains(&name));
        self.random.pick(non_empty(&down).unwrap_or(serving))
    }

    /// Most commands get a fault, and most faults hit a host that the command is about.
    pub(super) fn choose_fault(
        &mut self,
        involved: &[Name],
        steps: usize,
        may_last: bool,
    ) -> Option<Fault> {
        let mut hosts = [involved.repeat(3), self.view.voters()].concat();
        hosts.retain(|name| self.hosts.get(name).is_up());
        let fault = Fault::choose(&mut self.random, &hosts, steps, may_last);
        fault.filter(|_| self.random.chance(85))
    }

    fn change_address(&mut self) -> Option<Move> {
        let name = self.random.pick(&self.view.serving)?;
        self.hosts.ensure_second_address(name);
        let mut addresses = self.hosts.addresses(name).into_iter();
        let other = addresses.find(|it| *it != self.view.members[name].address)?;
        let line = format!("member update {name} --address {other}");
        Some(Move::Command(line, self.choose_fault(&[name], 5, false)))
    }

    fn lose_member(&mut self, stays_away: bool) -> Option<Move> {
        let name = self.random.pick(&self.view.serving)?;
        let losses = [Loss::Data, Loss::Everything, Loss::Nothing, Loss::Nothing];
        let loss = self
            .random
            .pick(&losses[..if stays_away { 4 } else { 2 }])?;
        self.switch_off(name, loss);
        if stays_away {
            return Some(Move::Nothing);
        }
        self.bring_back(&[name]);
        let fault = Fault::choose(&mut self.random, &[name], 9, false);
        Some(Move::Repair(fault))
    }

    fn lose_quorum(&mut self) -> Option<Move> {
        let voters = self.view.voters();
        let lost = self.random.sample(&voters, voters.len().div_ceil(2));
        let mut returning = Vec::new();
        for name in lost {
            let loss = self
                .random
                .pick(&[Loss::Data, Loss::Everything, Loss::Nothing])?;
            self.switch_off(name, loss);
            returning.extend((loss != Loss::Nothing).then_some(name));
        }
        self.bring_back(&returning);
        Some(Move::Repair(self.choose_fault(&[], 10, false)))
    }

    fn lose_all_data(&mut self) -> Move {
        let voters = self.view.voters();
        for name in &voters {
            self.switch_off(name, Loss::Data);
        }
        self.bring_back(&voters);
        Move::Repair(None)
    }

    fn start_second_cluster(&mut self) -> Option<Move> {
        let name = self.random.pick(&self.view.serving)?;
        if self.view.members[name].address != self.hosts.get(name).address() {
            return None;
        }
        self.switch_off(name, Loss::Data);
        self.transcript
            .event(format!("  {name} gets kubeadm's stock manifest"));
        self.hosts.write_stock_manifest(name);
        let avoiding = self.clients.avoid(name, self.hosts, &self.view);
        self.runtime.block_on(avoiding).unwrap();
        self.bring_back(&[name]);
        let is_stray = || self.observe().is_ok_and(|view| view.strays.contains(&name));
        // The first member gets its old IDs again. The leader then reaches it, and it crashes.
        let _ = wait::until_true("the second cluster", RECOVERY_TIME, is_stray);
        let fault = Fault::choose(&mut self.random, &[name], 9, false);
        Some(Move::Repair(fault))
    }

    fn return_host(&mut self) -> Option<Move> {
        let name = self.random.pick(&self.hosts.away())?;
        self.bring_back(&[name]);
        // A removal of an absent member advises this.
        if !self.view.members.contains_key(name) && self.random.chance(60) {
            let fault = self.choose_fault(&[name], 2, false);
            return Some(Move::Command(format!("node clean {name}"), fault));
        }
        Some(Move::Repair(None))
    }

    fn use_old_file(&mut self) -> Option<Move> {
        let present = self.operator().file();
        let file = self.random.pick(&self.files).filter(|it| *it != present)?;
        self.transcript.event("  goes back to an old cluster file");
        self.write_file(&file);
        Some(Move::Repair(None))
    }
}

fn non_empty(names: &[Name]) -> Option<&[Name]> {
    (!names.is_empty()).then_some(names)
}
