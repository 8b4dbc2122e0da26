//! Stops all members of a cluster, and starts them again, in the order that avoids etcd's timeouts.
//!
//! A leader that stops together with its followers waits 7 s for one of them to take over, so it
//! stops last. For the order of the starts, see [`WaitPeerPort`].

use etcdha_inventory::restoring::{ObservedMember, Restoring, RunningMember};
use etcdha_inventory::supervisor::MemberSupervisor;
use etcdha_model::{EtcdVersion, Refusal};
use etcdha_steps::{
    Action, SetService, StageData, StartPod, StartService, Step, StopPod, StopService,
    WaitPeerPort, together,
};

use super::bootstrap_guard;
use super::plan::{pod, with_next_attempt};

/// Returns the steps that stop the followers together, and then the leader.
pub(super) fn stops(observed: &Restoring, stages: &[StageData]) -> Vec<Step> {
    let (mut followers, mut leaders) = (Vec::new(), Vec::new());
    for (member, stage) in observed.members.iter().zip(stages) {
        let running = running(observed, member);
        let release = running.and_then(|it| it.release.clone());
        let stop = match pod(member) {
            Some(pod) => Some(Action::StopPod(StopPod {
                path: pod.path.clone(),
                mode: pod.mode,
                contents: pod.text.clone(),
                old_data: Some(stage.swap.data_dir.before.clone()),
                release,
            })),
            None => set_service(member, false, release),
        };
        let group = if running.is_some_and(|it| it.is_leader) {
            &mut leaders
        } else {
            &mut followers
        };
        group.extend(stop.map(|action| Step::new(&member.name, action)));
    }
    [together(followers), leaders].concat()
}

/// Returns the steps that start the members one after the other. The former leader comes last again,
/// because its kubelet is the last to have cleaned up.
pub(super) fn starts(observed: &Restoring, stages: &[StageData]) -> Result<Vec<Step>, Refusal> {
    let mut members = Vec::from_iter(observed.members.iter().zip(stages));
    members.sort_by_key(|(member, _)| running(observed, member).is_some_and(|it| it.is_leader));
    let (mut steps, mut previous) = (Vec::new(), None);
    for (member, stage) in members {
        let start = match pod(member) {
            Some(pod) => Some(Action::StartPod(StartPod {
                path: pod.path.clone(),
                mode: pod.mode,
                contents: with_next_attempt(&member.name, &bootstrap_guard::manifest(pod))?,
                member: Some(Box::new(stage.swap.clone())),
            })),
            None => set_service(member, true, None),
        };
        match start {
            // A person is asked to start all of these at once.
            Some(start @ Action::StartService(_)) => {
                steps.push(Step::new(&member.name, start).independent());
            }
            Some(start) => {
                let peer_url = stage.swap.peer_url.clone();
                let wait = Action::WaitPeerPort(WaitPeerPort { peer_url });
                steps.extend(previous.replace(Step::new(&member.name, wait)));
                steps.push(Step::new(&member.name, start));
            }
            None => {}
        }
    }
    Ok(steps)
}

/// Returns the step that starts a member's service if it does not run. A run may have been killed when
/// it had started only a majority.
pub(super) fn start_if_stopped(observed: &Restoring, member: &ObservedMember) -> Option<Step> {
    let start = set_service(member, true, None).filter(|_| running(observed, member).is_none());
    start.map(|action| Step::new(&member.name, action))
}

fn running<'a>(observed: &'a Restoring, member: &ObservedMember) -> Option<&'a RunningMember> {
    observed.running.iter().find(|it| it.name == member.name)
}

fn set_service(
    member: &ObservedMember,
    runs: bool,
    release: Option<EtcdVersion>,
) -> Option<Action> {
    let Some(MemberSupervisor::Service {
        unit, is_managed, ..
    }) = &member.supervisor
    else {
        return None;
    };
    Some(match (is_managed, runs) {
        (true, _) => Action::SetService(SetService {
            unit: unit.clone(),
            runs,
            at_boot: false,
            release,
        }),
        (false, true) => Action::StartService(StartService {
            commands: vec![format!("systemctl start {unit}")],
        }),
        (false, false) => Action::StopService(StopService {
            commands: vec![format!("systemctl stop {unit}")],
        }),
    })
}
