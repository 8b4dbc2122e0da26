//! `certs renew --all` and `certs renew-ca`: later expiries for the same keys.

use std::path::{Path, PathBuf};

use etcdha_inventory::certificate_files::{
    APISERVER, BACKDATE, CONTROLLER_MANAGER, CertificateUse, ETCD, KUBELET, SCHEDULER, YEAR,
    kubernetes_dir, renewed_lifetime,
};
use etcdha_model::{NodeName, Refusal, RefusalId, advice};
use etcdha_pki::check::WARN_DAYS;
use etcdha_pki::inspect::{CertificateFacts, signed_by};
use etcdha_steps::{Action, Plan, SetClusterInfoCa, Step};
use jiff::{SignedDuration, Timestamp};

use super::draft::{Draft, Successors, date};
use super::returned::successor_from_issuer;
use super::{Renewal, Stop, ensure_intact};
use crate::guards::rotation::ensure_no_rotation;
use crate::request::{CertificateRequest, SetupRequest};

const RENEW_CA: &str = "renew the CA";

/// The description of the steps that renew leaves.
pub const RENEW_LEAVES: &str = "renew certificates";

/// An apiserver makes a certificate for its own requests when it starts, which in most releases
/// lasts a year. One that is older than this many seconds might not last until the next renewal.
const MAX_APISERVER_AGE: u64 = 60 * 24 * 3600;

/// A planned renewal.
#[derive(Debug)]
pub struct Renewed {
    pub plan: Plan,
    /// Sentences on what is not renewed, or not put to use. They are among the plan's notes, too.
    pub exceptions: Vec<String>,
    /// The nodes that can't be reached, so that the renewal has to be repeated for them.
    pub missed_nodes: Vec<NodeName>,
}

/// Plans the renewal of all leaves on `nodes`, or on all nodes, and of CAs that have expired. With
/// `within`, only of the leaves that have fewer days left.
///
/// # Errors
/// A certificate that is about to expire has no CA's key, or a restart is refused.
pub fn plan_all(
    request: &Renewal<'_>,
    nodes: &[NodeName],
    within: Option<i64>,
) -> Result<Renewed, Stop> {
    let observed = request.found;
    // The pause of an only apiserver can't be avoided, so it is a note in the plan and needs no flag.
    let apiservers = observed
        .programs
        .keys()
        .filter(|(_, program)| *program == APISERVER);
    let is_single = apiservers.count() == 1 && observed.stored.unreachable.is_empty();
    let mut request = request.clone();
    request.options.allow_quorum_risk |= is_single;
    let request = &request;
    let spec = request.spec;
    let mut draft = Draft::new(request);
    let is_selected = |node: &NodeName| nodes.is_empty() || nodes.contains(node);
    draft.note_unreachable(is_selected);
    let validity = observed.ca_validity;
    draft.renew_authorities(validity, |ca| ca.not_after < observed.now)?;
    draft.renew_leaves(observed.leaf_validity, within, is_selected)?;
    let still_stopped = still_stopped(observed);
    draft.due.extend(still_stopped.iter().cloned());
    let was_down = |node: &NodeName| {
        draft.earlier_steps().iter().any(|step| {
            step.on == node.into()
                && matches!(&step.action, Action::RestartProgram(restart) if restart.in_place)
        })
    };
    let is_down = |node: &NodeName| {
        let is_changed = draft.plan.steps.iter().any(|step| step.on == node.into());
        let was_abandoned = still_stopped.iter().any(|(on, _)| on == node);
        was_down(node) || was_abandoned || (is_changed && observed.is_out_of_service(node))
    };
    let down = Vec::from_iter(
        spec.members
            .iter()
            .map(|member| member.name.clone())
            .filter(is_down),
    );
    if !draft.plan.is_empty() {
        let old = observed
            .programs
            .iter()
            .filter(|((_, name), program)| *name == APISERVER && program.age > MAX_APISERVER_AGE);
        let may_restart = |node| {
            if down.is_empty() {
                is_selected(node)
            } else {
                down.contains(node)
            }
        };
        draft.due.extend(
            old.filter(|((node, _), _)| may_restart(node))
                .map(|(key, _)| key.clone()),
        );
    }
    // An abandoned run may have replaced the files and left out the restarts.
    let outdated = observed.programs.iter();
    let outdated =
        outdated.filter(|((node, _), program)| program.has_outdated_leaf && is_selected(node));
    draft.due.extend(outdated.map(|(key, _)| key.clone()));
    tracing::info!(
        down = ?Vec::from_iter(down.iter().map(NodeName::as_str)),
        programs = draft.due.len(),
        "nodes that an expiry has stopped restart together, and the others in turn"
    );
    draft.restart_and_verify(&down)?;
    Ok(draft.finish_renewal("certs renew", "renew all certificates"))
}

/// Plans only the new files for the leaves on `nodes`, for a caller that restarts their readers anyway.
///
/// # Errors
/// A certificate that is about to expire has no CA's key.
pub(crate) fn plan_files(request: &Renewal<'_>, nodes: &[NodeName]) -> Result<Plan, Refusal> {
    let mut draft = Draft::new(request);
    draft.renew_leaves(request.found.leaf_validity, None, |node| {
        nodes.contains(node)
    })?;
    Ok(draft.plan)
}

/// Returns the programs that an abandoned run was to bring back, and whose processes are still the
/// same. They hold the expired certificates in memory, which no file shows any more.
fn still_stopped(observed: &CertificateUse) -> Vec<(NodeName, &'static str)> {
    let programs = observed.programs.iter().filter(|((node, _), program)| {
        observed.earlier_revival.iter().any(|step| {
            let Action::RestartProgram(restart) = &step.action else {
                return false;
            };
            let is_same = program
                .processes
                .iter()
                .any(|process| restart.old.contains(process));
            restart.in_place && step.on == node.into() && is_same
        })
    });
    programs.map(|(key, _)| key.clone()).collect()
}

/// Plans the renewal of the CAs of etcd and Kubernetes, in every file that has them.
///
/// # Errors
/// The cluster does not work, or a CA that is about to expire can't be renewed.
pub fn plan_authorities(
    request: &Renewal<'_>,
    validity: Option<SignedDuration>,
) -> Result<Renewed, Stop> {
    let observed = request.found;
    let mut draft = Draft::new(request);
    ensure_intact(request)?;
    ensure_no_rotation(request.inventory)?;
    draft.note_unreachable(|_| true);
    draft.renew_authorities(validity.or(observed.ca_validity), |_| true)?;
    // An abandoned run may have replaced the files and left out the restarts.
    let outdated = observed
        .programs
        .iter()
        .filter(|(_, program)| program.has_outdated_ca);
    draft.due.extend(outdated.map(|(key, _)| key.clone()));
    draft.restart_and_verify(&[])?;
    Ok(draft.finish_renewal("certs renew-ca", "renew the CAs"))
}

/// The new expiry, unless it gains less than a hundredth. So a second run has nothing to do.
fn later_end(
    old: &CertificateFacts,
    now: Timestamp,
    validity: SignedDuration,
    limit: Timestamp,
) -> Option<Timestamp> {
    let end = now
        .checked_add(validity)
        .unwrap_or(Timestamp::MAX)
        .min(limit);
    (end.duration_since(old.not_after) > end.duration_since(now).abs() / 100).then_some(end)
}

impl Draft<'_> {
    fn finish_renewal(mut self, command: &str, what: &str) -> Renewed {
        let observed = self.observed;
        let files = observed.stored.files.iter().zip(&self.stored.files);
        let unmanaged = files.filter(|(old, new)| {
            old.is_kubeconfig
                && old.readers.contains(&KUBELET)
                && old.chains != new.chains
                && !observed.programs.contains_key(&(old.node.clone(), KUBELET))
        });
        for node in Vec::from_iter(unmanaged.map(|(old, _)| &old.node)) {
            self.except(format!(
                "etcdha can't restart the kubelet of {node}, so restart it yourself."
            ));
        }
        Renewed {
            exceptions: std::mem::take(&mut self.exceptions),
            missed_nodes: std::mem::take(&mut self.missed_nodes),
            plan: self.finish(command, what),
        }
    }

    /// The copy of a leaf's CA that expires last.
    fn issuer(&self, leaf: &CertificateFacts) -> Option<CertificateFacts> {
        let issuers = self
            .stored
            .certificates()
            .filter(|ca| ca.is_ca() && signed_by(leaf, ca).is_ok());
        issuers.max_by_key(|ca| ca.not_after).cloned()
    }

    fn leaves(&self) -> Vec<CertificateFacts> {
        self.stored
            .certificates()
            .filter(|certificate| !certificate.is_ca())
            .cloned()
            .collect()
    }

    /// A bundle may also hold CAs that sign nothing any more. Those are left to expire.
    fn renew_authorities(
        &mut self,
        validity: Option<SignedDuration>,
        is_wanted: impl Fn(&CertificateFacts) -> bool,
    ) -> Result<(), Refusal> {
        let now = self.observed.now;
        let mut successors = Successors::default();
        let mut newest = Vec::new();
        for ca in Vec::from_iter(self.leaves().iter().filter_map(|leaf| self.issuer(leaf))) {
            let end = later_end(&ca, now, validity.unwrap_or(10 * YEAR), Timestamp::MAX)
                .filter(|_| is_wanted(&ca));
            newest.push(
                match (end, self.observed.authority(&ca).filter(|_| ca.self_signed)) {
                    (Some(end), Some(authority)) => {
                        self.note(format!(
                            "The CA {} gets the expiry {} (now {}).",
                            ca.subject.text,
                            date(end),
                            date(ca.not_after)
                        ));
                        successors.sign(&ca, authority, ca.not_before..=end)?
                    }
                    (Some(_), None) => self.skip(&ca).map(|()| ca)?,
                    (None, _) => ca,
                },
            );
        }
        self.edit(RENEW_CA, |_, chain| {
            for old in chain.iter_mut().filter(|ca| is_wanted(ca)) {
                let is_successor = |other: &&CertificateFacts| {
                    other.public_key.same_key(&old.public_key)
                        && (&other.subject, &other.issuer) == (&old.subject, &old.issuer)
                };
                *old = newest.iter().find(is_successor).unwrap_or(old).clone();
            }
            Ok(())
        })
    }

    fn renew_leaves(
        &mut self,
        validity: Option<SignedDuration>,
        within: Option<i64>,
        is_selected: impl Fn(&NodeName) -> bool,
    ) -> Result<(), Refusal> {
        let observed = self.observed;
        let now = self.observed.now;
        let issuers = Vec::from_iter(self.leaves().iter().filter_map(|leaf| self.issuer(leaf)));
        let mut successors = Successors::default();
        let mut skipped = Vec::new();
        let mut limiting = Vec::new();
        let mut ends = Vec::new();
        self.edit(RENEW_LEAVES, |file, chain| {
            let is_due = |first: &&mut CertificateFacts| {
                !first.is_ca() && within.is_none_or(|days| first.days_left(now) < days)
            };
            let is_ours = is_selected(&file.node) && !file.is_rotated_by_kubelet(now);
            let Some(leaf) = chain.first_mut().filter(is_due).filter(|_| is_ours) else {
                return Ok(());
            };
            let ca = issuers.iter().find(|ca| signed_by(leaf, ca).is_ok());
            if let Some(signed) = successor_from_issuer(observed, leaf, ca)? {
                ends.push(signed.not_after);
                *leaf = signed.clone();
                return Ok(());
            }
            let Some((ca, authority)) = ca.and_then(|ca| Some((ca, observed.authority(ca)?)))
            else {
                skipped.push(leaf.clone());
                return Ok(());
            };
            let validity = validity.unwrap_or(renewed_lifetime(leaf));
            if let Some(end) = later_end(leaf, now, validity, ca.not_after) {
                *leaf = successors.sign(leaf, authority, now - BACKDATE..=end)?;
                ends.push(end);
            } else if later_end(leaf, now, validity, Timestamp::MAX).is_some() {
                limiting.push(ca);
            }
            Ok(())
        })?;
        if let Some(first) = ends.into_iter().min() {
            let mut note = format!(
                "The first of the new certificates expires on {}.",
                date(first)
            );
            if self.has_kubernetes() {
                note += " Copies of admin.conf, such as ~/.kube/config, stay as they are.";
            }
            self.note(note);
        }
        for ca in &limiting {
            self.except(format!(
                "Certificates that already last as long as their CA {}, until {}, are not \
                 renewed. First run: {}",
                ca.subject.text,
                date(ca.not_after),
                CertificateRequest::RENEW_CA
            ));
        }
        if limiting.is_empty() && issuers.iter().any(|ca| ca.not_after < now + YEAR) {
            self.note(format!(
                "A CA ends within a year, and no certificate lasts longer: {}",
                CertificateRequest::RENEW_CA
            ));
        }
        skipped.iter().try_for_each(|leaf| self.skip(leaf))
    }

    /// A certificate that can't be signed is left alone only while it has time.
    fn skip(&mut self, old: &CertificateFacts) -> Result<(), Refusal> {
        let what = format!(
            "{} expires on {}, and the key of its issuer {} was not found",
            old.subject.text,
            date(old.not_after),
            old.issuer.text
        );
        if old.days_left(self.observed.now) >= WARN_DAYS {
            self.except(format!("Not renewed: {what}."));
            return Ok(());
        }
        let what = [&[what][..], &self.observed.key_errors].concat().join("\n");
        let fix = if old.is_ca() {
            "put that key beside its certificate on one of the hosts, or have the issuer renew it"
                .into()
        } else {
            advice!(
                "put that key beside its certificate on one of the hosts, or make requests for the \
                 issuer: {}",
                SetupRequest::RequestCertificates { all: true }
            )
        };
        Err(Refusal::new(RefusalId::CaUnusable, what, fix))
    }

    fn restart_and_verify(&mut self, down: &[NodeName]) -> Result<(), Stop> {
        if self.plan.is_empty() && self.due.is_empty() && self.request.options.interrupted.is_none()
        {
            self.publish_authority(false);
            return Ok(());
        }
        let observed = self.observed;
        let is_new_for_etcd = self.is_due(ETCD);
        let was_abandoned = self.plan.is_empty()
            && self.due.iter().any(|key| {
                key.1 == KUBELET
                    && observed
                        .programs
                        .get(key)
                        .is_some_and(|program| program.has_outdated_ca)
            });
        self.revive(down)?;
        self.restart_servers()?;
        self.verify_served(|node, name| {
            let is_left_stopped = name == ETCD && observed.former_members.contains(node);
            let is_revived = down.contains(node)
                && !is_left_stopped
                && observed.programs.contains_key(&(node.clone(), name));
            is_revived || observed.runs(node, name)
        });
        for (node, name) in down.iter().flat_map(|node| {
            [APISERVER, KUBELET, CONTROLLER_MANAGER, SCHEDULER].map(|program| (node, program))
        }) {
            self.wait_for(node, name)
                .into_iter()
                .for_each(|action| self.push_parallel(node, action));
        }
        self.restart_clients();
        self.publish_authority(was_abandoned);
        if self.any_api().is_none()
            && observed
                .programs
                .keys()
                .any(|key| key.1 != ETCD && !observed.stored.other_pods.contains_key(key))
        {
            self.except(
                "No master has an admin.conf. Without --kubeconfig, Kubernetes is not verified, \
                 and cluster-info stays as it is.",
            );
        }
        if is_new_for_etcd {
            self.note("Other clients of etcd need the renewed CA before the old one expires.");
        }
        Ok(())
    }

    fn publish_authority(&mut self, was_abandoned: bool) {
        let Some((node, api)) = self.any_api() else {
            return;
        };
        let authorities = self.stored.signing_authorities.get(&node);
        let ca = match authorities.and_then(|pairs| pairs.first()) {
            Some([certificate, _]) => certificate.clone(),
            None => kubernetes_dir(self.request.spec).join("ca.crt"),
        };
        let is_changed = self
            .plan
            .steps
            .iter()
            .chain(self.earlier_steps())
            .any(|step| match &step.action {
                // An issuer's renewal of the CA is put into ca.crt by hand, and spread from there.
                Action::ReplaceCertificates(replace) => {
                    let is_kubeconfig = |path: &PathBuf| {
                        let mut files = self.stored.files.iter();
                        files.any(|file| file.path == *path && file.is_kubeconfig)
                    };
                    replace.paths.contains(&ca)
                        || (replace.what == RENEW_CA && replace.paths.iter().any(is_kubeconfig))
                }
                action => matches!(action, Action::SetClusterInfoCa(_)),
            });
        if is_changed || was_abandoned || self.is_cluster_info_outdated(&node, &ca) {
            self.plan.steps.push(Step::new(
                &node,
                Action::SetClusterInfoCa(SetClusterInfoCa { api, ca }),
            ));
            self.note(
                "Running pods, kube-proxy among them, proxies and kubeconfigs elsewhere keep \
                 the old CA. Restart or replace them before it expires.",
            );
        } else if let Some(why) = self.observed.cluster_info.failure() {
            self.except(format!(
                "The ConfigMap cluster-info can't be read, and may have an outdated CA: {why}."
            ));
        }
    }

    /// Returns true if the file `ca` of a master has a later copy of a CA in cluster-info.
    fn is_cluster_info_outdated(&self, node: &NodeName, ca: &Path) -> bool {
        let file = self.stored.on(node).find(|file| file.path == ca);
        let Some((file, published)) = file.zip(self.observed.cluster_info.known()) else {
            return false;
        };
        file.certificates().any(|held| {
            let is_older =
                |old: &CertificateFacts| held.is_same_ca(old) && held.not_after > old.not_after;
            published.iter().any(is_older)
        })
    }
}
