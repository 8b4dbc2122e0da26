//! Kills the phases that move the clients and join the nodes after every step, and runs them again.

use etcdha_inventory::nodes::{ClusterNodes, Missing};
use etcdha_plan::{Action, JoinPart, KUBELET_CONF, Step};

use super::tests::{join as make_node, listed, request, stock};
use super::{clients, join};

const ENDPOINT: &str = "api.prod.internal:6443";

/// One run, with what it has proven so far.
#[derive(Clone)]
struct Run {
    facts: ClusterNodes,
    /// The nodes that have reached the endpoint.
    connected: Vec<String>,
    /// The masters whose last component serves.
    serving: Vec<String>,
    /// How many more steps it takes before it is killed.
    steps_left: usize,
}

impl Run {
    fn new(facts: ClusterNodes, steps_left: usize) -> Self {
        Self {
            facts,
            connected: Vec::new(),
            serving: Vec::new(),
            steps_left,
        }
    }

    /// Plans each phase when its turn comes. Returns false if the run was killed.
    fn finishes(&mut self) -> bool {
        let request = request();
        for phase in 0..3 {
            let steps = match phase {
                0 => clients::plan(&request.spec, &self.facts).steps,
                1 => join::nodes(&request, &self.facts),
                _ => join::control_planes(&request, &self.facts),
            };
            for step in steps {
                let Some(left) = self.steps_left.checked_sub(1) else {
                    return false;
                };
                self.steps_left = left;
                self.apply(&step);
            }
        }
        true
    }

    fn apply(&mut self, step: &Step) {
        let on = step.on.to_string();
        let facts = &mut self.facts;
        if let Action::SetConfigMapServer(set) = &step.action {
            assert_eq!(
                self.connected.len(),
                facts.nodes.len(),
                "a node has not tried the endpoint"
            );
            let mut maps = facts.config_maps.iter_mut();
            let map = maps
                .find(|found| found.map.location()[1] == set.name)
                .unwrap();
            map.server = set.to.endpoint();
            map.is_restart_due = false;
            return;
        }
        let Some(node) = facts
            .nodes
            .iter_mut()
            .find(|node| node.member.name.as_str() == on)
        else {
            facts.has_tokens &= !matches!(step.action, Action::DeleteTokens(_));
            return;
        };
        match &step.action {
            Action::WaitApi(wait) if wait.api.url.endpoint().to_string() == ENDPOINT => {
                self.connected.push(on);
            }
            Action::WaitComponent(_) => self.serving.push(on),
            Action::SetServer(set) => {
                assert!(
                    self.connected.contains(&on),
                    "{on} has not tried the endpoint"
                );
                let mut files = node.kubeconfigs.iter_mut();
                let (path, server) = files
                    .find(|(path, _)| set.path.as_os_str() == *path)
                    .unwrap();
                *server = set.to.endpoint();
                node.is_restart_due &= *path != KUBELET_CONF;
            }
            Action::CopyFromMaster(_) => facts
                .newcomers
                .expect_missing(&node.member.name, Missing::default()),
            Action::DeleteNode(_) => node.listed = None,
            Action::KubeadmJoin(join) if join.part == JoinPart::Node => {
                assert!(
                    self.connected.contains(&on) && node.listed.is_none(),
                    "{on} can't join"
                );
                make_node(node, ENDPOINT, false);
            }
            Action::KubeadmJoin(_) => {
                assert!(
                    facts.newcomers.of(node).missing.files.is_empty(),
                    "{on} lacks the shared keys"
                );
                node.manifests = [true; 3];
            }
            Action::MarkMaster(_) => {
                assert!(self.serving.contains(&on), "{on} was not seen to serve");
                node.listed = Some(listed(&on, true));
            }
            _ => {}
        }
    }
}

#[test]
fn after_a_kill_at_any_step_the_next_run_finishes_and_the_last_has_nothing_to_do() {
    for leftovers in 0..8 {
        let mut start = stock();
        start.has_tokens = leftovers & 1 != 0;
        start.nodes[3].is_restart_due = leftovers & 2 != 0;
        // The Node of a master that was installed anew is still listed.
        start.nodes[1].listed = (leftovers & 4 != 0).then(|| listed("m2", true));
        for steps in 0.. {
            let mut killed = Run::new(start.clone(), steps);
            let is_last = killed.finishes();
            let mut next = Run::new(killed.facts, usize::MAX);
            assert!(next.finishes());
            assert!(
                next.facts
                    .masters()
                    .all(|master| master.is_marked() && master.has_apiserver())
            );
            assert!(Run::new(next.facts, 0).finishes(), "after {steps} steps");
            if is_last {
                assert!(steps > 20);
                break;
            }
        }
    }
}
