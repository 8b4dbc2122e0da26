//! Sets `--initial-cluster-state=existing` on members that would bootstrap a second cluster on an
//! empty disk.
//!
//! A static pod restarts when its manifest changes. So this is done last, one member at a time, and
//! only when three members vote and were just verified, so that the others keep the quorum.

use std::net::SocketAddr;
use std::path::Path;

use etcdha_clients::etcd::{ClusterAccess, ClusterView};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_manifest::bootstrap::{Bootstrap, EXISTING, STATE_FLAG};
use etcdha_model::ClientUrl;
use etcdha_plan::{
    Action, ClusterRecord, MoveLeader, Receipt, RestartMember, Target, VerifyMembers, VotersAfter,
    WaitApiserver, WaitPublished,
};

use super::plan::Builder;
use super::preflight::voters_at_end;
use super::{KubeletRedirect, MemberAddRequest};
use crate::Cluster;
use crate::apiserver::serving::dependent_apiserver;
use crate::frontend::files::drain_step;
use crate::member;
use crate::member::config::MemberConfig;

use crate::receipts::owner::is_for_other_cluster;
use crate::receipts::store::read_all;

/// Timeout for a restart, in seconds.
const RESTART_TIMEOUT: u64 = 180;

impl<'a> Builder<'a> {
    /// The members that stay, or none if the cluster ends up with a single voter.
    fn staying(&self) -> Vec<&'a MemberConfig> {
        let (request, observed) = (self.request, self.observed);
        let mut configs: Vec<_> = observed.configs.iter().collect();
        configs.retain(|config| {
            let mut leaving = request.spec.leaving_members();
            !leaving.any(|it| it.name == config.node)
                && request.existing.replaced.as_ref() != Some(&config.node)
                && voters_at_end(request, observed) > 1
        });
        configs
    }

    fn bootstrapping_members(&self) -> Vec<&'a MemberConfig> {
        let mut configs = self.staying();
        configs.retain(|config| config.bootstrap == Bootstrap::Founds);
        configs
    }

    fn may_restart(&self) -> bool {
        !self.request.existing.no_restart && voters_at_end(self.request, self.observed) > 2
    }

    /// Edits the environment files of units. This restarts nothing. It comes first, so that `undo`
    /// does not revert it once another member votes.
    pub(super) fn edit_bootstrapping_units(&mut self) {
        for config in self
            .bootstrapping_members()
            .into_iter()
            .filter(|it| !it.is_pod)
        {
            if let Ok(file) = &config.join_edit {
                self.push(config.node.as_str(), Action::WriteFile(file.clone()));
            }
        }
    }

    /// Restarts static pods with their edited manifests.
    pub(super) fn restart_bootstrapping_pods(&mut self) {
        let bootstrapping_members = self.bootstrapping_members();
        let pods = bootstrapping_members
            .iter()
            .filter(|it| it.is_pod && self.may_restart());
        let pods: Vec<_> = pods.collect();
        for config in pods {
            let (Ok(file), Some(client_url)) = (&config.join_edit, self.published_url(config))
            else {
                continue;
            };
            let (on, voters) = (config.node.as_str(), self.quorum.voters);
            if self.steps.is_empty() {
                self.push(
                    Target::Cluster,
                    Action::VerifyMembers(VerifyMembers::of(voters)),
                );
            }
            let redirect = self.redirect_of(config);
            for action in redirect.iter().flat_map(|it| &it.before) {
                self.push(on, action.clone());
            }
            self.set_drained(config, true);
            if let Some(name) = self.another_voter(config) {
                let lead = MoveLeader {
                    to: None,
                    name,
                    away_from: Some(config.id),
                };
                self.push(Target::Cluster, Action::MoveLeader(lead));
            }
            let fault_tolerance = self.quorum.tolerates().saturating_sub(1);
            let apiserver = self.apiserver_of(config).filter(|_| redirect.is_none());
            let restart = RestartMember {
                id: config.id,
                file: file.clone(),
                more_files: Vec::new(),
                old_release: None,
                unit: None,
                spare: fault_tolerance,
                pauses_writes: false,
                apiserver: apiserver.map(|wait| wait.file.clone()),
            };
            self.push(on, Action::RestartMember(Box::new(restart)));
            if let Some(step) = self.steps.last_mut() {
                step.voters = Some(VotersAfter {
                    voters,
                    tolerates: fault_tolerance,
                });
            }
            let wait = WaitPublished {
                id: config.id,
                name: on.to_owned(),
                client_url,
                gone: None,
                flag: Some(format!("--{STATE_FLAG}={EXISTING}")),
                deadline_seconds: RESTART_TIMEOUT,
            };
            self.push(on, Action::WaitPublished(wait));
            if let Some(wait) = apiserver {
                self.push(on, Action::WaitApiserver(wait.clone()));
            }
            for action in redirect.iter().flat_map(|it| &it.after) {
                self.push(on, action.clone());
            }
            self.set_drained(config, false);
            self.push(
                Target::Cluster,
                Action::VerifyMembers(VerifyMembers::of(voters)),
            );
        }
    }

    /// Without this, the front ends would notice the restart only by connections that fail.
    fn set_drained(&mut self, config: &MemberConfig, is_drained: bool) {
        let spec = &self.request.spec;
        let master = self.apiserver_of(config).and(spec.member(&config.node));
        let Some(server) = master.map(|it| SocketAddr::new(it.address, spec.apiserver.port)) else {
            return;
        };
        let nodes = self.request.existing.front_ends.iter();
        self.steps
            .extend(nodes.map(|node| drain_step(node, server, is_drained)));
    }

    fn apiserver_of(&self, config: &MemberConfig) -> Option<&'a WaitApiserver> {
        let mut apiservers = self.observed.dependent_apiservers.iter();
        apiservers.find(|wait| wait.target.name == config.node)
    }

    fn redirect_of(&self, config: &MemberConfig) -> Option<&'a KubeletRedirect> {
        let mut redirects = self.request.existing.kubelet_redirects.iter();
        self.apiserver_of(config)
            .and(redirects.find(|it| it.node == config.node))
    }

    fn published_url(&self, config: &MemberConfig) -> Option<ClientUrl> {
        let mut listed = self.observed.view.members.iter();
        let own = listed.find(|member| member.info.id == config.id)?;
        own.info.client_urls.first().cloned()
    }

    fn another_voter(&self, config: &MemberConfig) -> Option<String> {
        let mut listed = self.observed.view.members.iter();
        let own = listed.find(|member| member.info.id == config.id)?;
        let mut members = self.members.iter();
        let (name, _) = members.find(|(_, url)| !own.info.peer_urls.contains(url))?;
        Some(name.clone())
    }

    /// Plan notes on the impact of the restarts, and on members that could still bootstrap a
    /// cluster.
    pub(super) fn bootstrap_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for config in self.bootstrapping_members() {
            let node = &config.node;
            match (&config.join_edit, config.is_pod) {
                (Ok(_), false) => {}
                (Ok(_), true) if self.request.existing.restart_follows => {}
                (Ok(_), true) if self.may_restart() => {
                    let effect = match self.apiserver_of(config) {
                        Some(_) if self.redirect_of(config).is_some() => {
                            "Requests to its apiserver wait meanwhile"
                        }
                        Some(_) => "Its apiserver uses no other member, and restarts with it",
                        None => "The other members keep serving",
                    };
                    notes.push(format!(
                        "At the end {node}'s etcd restarts, so that it can't bootstrap a second \
                         cluster on an empty disk. {effect}. --no-restart postpones that."
                    ));
                }
                _ => {
                    let voters = voters_at_end(self.request, self.observed);
                    notes.push(format!("{}.", config.bootstrap_warning(voters)));
                }
            }
        }
        let unchecked = self
            .staying()
            .into_iter()
            .filter_map(MemberConfig::unchecked_note);
        notes.extend(unchecked.map(|note| format!("{note}.")));
        notes
    }
}

/// Finds the apiservers that would restart along with the members that could bootstrap a cluster.
pub(super) async fn dependent_apiservers(
    spec: &Cluster,
    configs: &[MemberConfig],
) -> Result<Vec<WaitApiserver>, FileError> {
    let mut found = Vec::new();
    for config in configs {
        if config.is_pod
            && config.bootstrap == Bootstrap::Founds
            && let Some(member) = spec.member(&config.node)
        {
            found.extend(dependent_apiserver(spec, member, RESTART_TIMEOUT).await?);
        }
    }
    Ok(found)
}

/// Whether a `member add` whose members have all joined still has to restart one.
pub(crate) fn is_restart_due(
    spec: &Cluster,
    view: &ClusterView,
    receipts: &Path,
    backup_dir: &Path,
) -> bool {
    let bootstraps = |it: &MemberConfig| it.bootstrap == Bootstrap::Founds && it.join_edit.is_ok();
    view.voters().count() > 2
        && (interrupted_restart(spec, receipts).is_some()
            || member::config::observe(spec, view, backup_dir)
                .iter()
                .any(bootstraps))
}

/// Waits for a restart that an interrupted run triggered. The kubelet completes it, but until then
/// preflight would refuse the member as unhealthy.
pub(super) async fn await_interrupted_restart(request: &MemberAddRequest, access: &ClusterAccess) {
    if let Some((node, wait)) = interrupted_restart(&request.spec, &request.existing.receipts) {
        // If the member does not come back, preflight reports that.
        let _ = wait.wait(access, &node, &drop).await;
    }
}

/// If the latest run was interrupted during a restart, returns the node and the pending wait.
fn interrupted_restart(spec: &Cluster, receipts: &Path) -> Option<(Node, WaitPublished)> {
    let cluster = ClusterRecord::of(spec);
    let known = read_all(receipts).ok()?.receipts.into_iter();
    let mut known = known.map(|it| it.receipt);
    let receipt = known.rfind(|it| !is_for_other_cluster(it, Some(&cluster)));
    let receipt = receipt.filter(Receipt::is_unfinished)?;
    let steps = receipt.plan.steps.windows(2).zip(&receipt.steps).rev();
    let mut begun = steps.filter(|(_, record)| record.state.has_begun());
    begun.find_map(|(pair, _)| {
        let (Action::RestartMember(restart), Action::WaitPublished(wait)) =
            (&pair[0].action, &pair[1].action)
        else {
            return None;
        };
        let mut wait = Some(wait.clone()).filter(|it| it.flag.is_some())?;
        let node = spec.node(spec.member(&pair[0].on.node()?.parse().ok()?)?);
        let found = node.read(&restart.file.path).ok()??;
        // The manifest is still the old one, so the stopped pod comes back with its old flags.
        if Bootstrap::of_pod(&String::from_utf8_lossy(&found)) != Bootstrap::NeedsOthers {
            wait.flag = None;
        }
        Some((node, wait))
    })
}
