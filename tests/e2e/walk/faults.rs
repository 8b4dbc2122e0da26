//! The faults that are injected into a running command.
//!
//! Invariant: one fault in a move. It is over when the run has ended, unless a host stays away or
//! has lost its disk; those are only chosen where the cluster keeps a copy of every write.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::command::Outcome;
use super::driver::Walk;
use super::hosts::{Hosts, Loss, Name};
use super::random::Random;
use crate::host_faults::Cut;
use crate::member_add::run::{Run, StepEvent};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// etcdha gets SIGKILL.
    Kill,
    /// etcdha gets SIGTERM.
    Terminate,
    /// Every ssh connection is reset, and new ones fail.
    CutSsh,
    /// The host's processes are stopped.
    Freeze,
    /// The host's processes die. Its peers see closed connections.
    Crash,
    /// The host loses power. Its peers see silence.
    PowerOff,
    /// The host reaches no other host, but the operator reaches it.
    Partition,
    FullDisk,
    /// The host loses power, and does not return by itself.
    StayAway,
    /// The host restarts without etcd's data.
    ReturnEmpty,
}

/// The faults that leave nothing behind, with their weights.
const TEMPORARY: [(Kind, usize); 8] = [
    (Kind::Kill, 6),
    (Kind::Terminate, 2),
    (Kind::CutSsh, 2),
    (Kind::Freeze, 1),
    (Kind::Crash, 1),
    (Kind::PowerOff, 2),
    (Kind::Partition, 1),
    (Kind::FullDisk, 1),
];

const LASTING: [(Kind, usize); 2] = [(Kind::StayAway, 2), (Kind::ReturnEmpty, 2)];

/// A fault that waits for its step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    kind: Kind,
    host: Name,
    /// How many starts and ends of steps come before it.
    delay: usize,
    /// It ends after this time, or with the run.
    duration: Duration,
}

impl Fault {
    /// Chooses a fault for a command of about `steps` steps. `may_last` allows the loss of a host.
    pub(super) fn choose(
        random: &mut Random,
        hosts: &[Name],
        steps: usize,
        may_last: bool,
    ) -> Option<Fault> {
        let lasting = if may_last { &LASTING[..] } else { &[] };
        Some(Fault {
            kind: random.weighted(&[&TEMPORARY, lasting].concat()),
            host: random.pick(hosts)?,
            delay: random.below(2 * steps),
            duration: Duration::from_secs(random.pick(&[1, 3, 12, 30])?),
        })
    }

    fn begin(self, hosts: &mut Hosts) -> Option<Cut> {
        let host = hosts.get(self.host);
        match self.kind {
            Kind::Kill | Kind::Terminate => unreachable!("the run has ended"),
            Kind::CutSsh => return Some(Cut::new(&hosts.cluster)),
            Kind::Freeze => host.freeze().unwrap(),
            Kind::Crash => host.kill_all(),
            Kind::FullDisk => host.fill_disk().unwrap(),
            Kind::Partition => {
                for other in self.others(hosts) {
                    host.partition(hosts.get(other)).unwrap();
                }
            }
            Kind::PowerOff | Kind::StayAway => hosts.switch_off(self.host, Loss::Nothing),
            Kind::ReturnEmpty => hosts.switch_off(self.host, Loss::Data),
        }
        None
    }

    fn end(self, hosts: &Hosts, cut: Option<Cut>) {
        let host = hosts.get(self.host);
        match self.kind {
            Kind::Kill | Kind::Terminate | Kind::StayAway => {}
            Kind::CutSsh => drop(cut),
            Kind::Freeze => host.thaw().unwrap(),
            Kind::FullDisk => host.free_disk().unwrap(),
            Kind::Partition => {
                for other in self.others(hosts) {
                    host.heal_partition(hosts.get(other)).unwrap();
                }
            }
            Kind::Crash | Kind::PowerOff | Kind::ReturnEmpty => hosts.switch_on(self.host),
        }
    }

    fn others(self, hosts: &Hosts) -> impl Iterator<Item = Name> {
        hosts.up().into_iter().filter(move |it| *it != self.host)
    }
}

impl Walk<'_> {
    /// Follows a run, and takes and injects the fault if the run gets that far.
    pub(super) fn run_to_end(&mut self, mut run: Run, pending: &mut Option<Fault>) -> Outcome {
        let mut events = Vec::new();
        while let Some(event) = run.next() {
            events.push(match event {
                StepEvent::Started(step) => format!("start of \"{step}\""),
                StepEvent::Done(step) => format!("end of \"{step}\""),
            });
            let is_due = |it: &mut Fault| events.len() > it.delay;
            if let Some(fault) = pending.take_if(is_due) {
                return self.inject(run, fault, &events);
            }
        }
        outcome(run.end(), false)
    }

    fn inject(&mut self, mut run: Run, fault: Fault, events: &[String]) -> Outcome {
        let Fault { kind, host, .. } = fault;
        let what = match kind {
            Kind::Kill | Kind::Terminate => format!("{kind:?}"),
            Kind::StayAway => format!("{kind:?} on {host}"),
            Kind::CutSsh => format!("{kind:?} for up to {:?}", fault.duration),
            _ => format!("{kind:?} on {host} for up to {:?}", fault.duration),
        };
        let (transcript, at) = (self.transcript, events.last().unwrap());
        transcript.event(format!("  fault: {what}, at the {at}"));
        match kind {
            Kind::Terminate => {
                let (begin, ended) = (Instant::now(), run.terminate());
                transcript.detail(format!("it ended {:.2?} after SIGTERM", begin.elapsed()));
                return outcome(ended, true);
            }
            Kind::Kill => {
                run.kill();
                return Outcome {
                    code: None,
                    text: events.join("\n"),
                    had_fault: true,
                };
            }
            _ => {}
        }
        let cut = run.while_suspended(|| fault.begin(self.hosts));
        let hosts = &*self.hosts;
        thread::scope(|scope| {
            let (running, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                let _ = ended.recv_timeout(fault.duration);
                fault.end(hosts, cut);
                transcript.detail("the fault is over");
            });
            while run.next().is_some() {}
            drop(running);
        });
        outcome(run.end(), true)
    }
}

fn outcome((status, text): (ExitStatus, String), had_fault: bool) -> Outcome {
    Outcome {
        // A signal that the walk did not send is a crash. SIGTERM is caught while steps run, but
        // may arrive after the last one.
        code: match (status.code(), status.signal()) {
            (None, Some(signal)) if signal == Signal::TERM.as_raw() => None,
            (code, signal) => code.or(signal.map(|number| -number)),
        },
        text,
        had_fault,
    }
}
