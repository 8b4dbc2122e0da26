//! `certs rotate etcd-ca`: new keys for etcd's CA and its leaves.
//!
//! With the old key, the new CA is cross-signed. Leaves with that certificate behind them are
//! accepted under either CA, so one round of restarts is enough. Without it, or to give other
//! clients time, a first round makes everybody trust both.
//!
//! If applications have certificates from etcdha, a run stops after that first round, as with
//! `--keep-old`: only a person can give them their new files. `--allow-other-clients` accepts that they
//! are locked out until then.
//!
//! Invariant: a host's CA file always has the certificate for the CA's key beside it, so that a backup
//! from any moment is signed, and can issue certificates.
//!
//! The probes, and etcdha's own connections, use certificates from the new CA for the old keys. Those are
//! never stored.

use etcdha_inventory::certificate_files::{APISERVER, ETCD, RotationState};
use etcdha_model::{MemberSpec, Refusal, RefusalId, Scheme};
use etcdha_pki::CertificateKind;
use etcdha_pki::inspect::{CertificateFacts, signed_by};
use etcdha_steps::certificate_file::{Chain, pem};
use etcdha_steps::{Action, Plan, StorePart, Transient, TrustProbe, VerifyTrust};

use super::applications::handovers;
use super::draft::{Draft, Successors, is_leaf_of, same_lifetime};
use super::rotated_ca::has_other_ca;
use super::{Renewal, Stop, ensure_intact};
use crate::guards::rotation::{ensure_no_rotation, ensure_no_rotation_of_kubernetes};
use crate::member_files::pair_in;
use crate::request::{CertificateRequest, RotateOptions, SetupRequest};

/// The next part of a rotation.
#[derive(Debug)]
pub struct Planned {
    /// Its steps.
    pub plan: Plan,
    /// The certificates with which etcdha has to connect during them, if those are new ones.
    pub own_chain: Option<Chain>,
    /// True if nothing of the rotation has happened before.
    pub is_beginning: bool,
    /// False if the old CA is still trusted afterwards.
    pub is_last: bool,
    /// True if it replaces a separate CA for peers.
    pub is_for_peers: bool,
    /// What the operator has to do for each application before the next part.
    pub handovers: Vec<String>,
}

/// How far the steps that were added to a draft take the rotation.
pub(super) struct Progress {
    pub(super) own_chain: Option<Chain>,
    pub(super) is_last: bool,
    pub(super) is_for_peers: bool,
}

struct Planner<'a, 'b> {
    draft: &'b mut Draft<'a>,
    rotation: &'a RotationState,
    successors: Successors,
    /// The new CA as signed by the old one.
    cross: Option<CertificateFacts>,
}

/// Plans what the files show to be next.
///
/// # Errors
/// The cluster does not work, has other clients, or its CA is not etcd's alone.
pub fn plan(
    request: &Renewal<'_>,
    rotation: &RotationState,
    options: RotateOptions,
) -> Result<Planned, Stop> {
    ensure_intact(request)?;
    ensure_no_rotation_of_kubernetes(request.inventory)?;
    let mut draft = Draft::new(request);
    let interrupted = request.options.interrupted.as_ref();
    let was_last = draft
        .earlier_steps()
        .iter()
        .any(|step| matches!(&step.action, Action::StoreCa(step) if step.part == StorePart::End));
    if rotation.begin.is_some()
        && was_last
        && interrupted
            .is_some_and(|receipt| receipt.steps.iter().all(|record| record.state.has_begun()))
    {
        // It was killed in its last step.
        let rotated = [&rotation.new, &rotation.old];
        return Ok(Planned {
            plan: Plan::default(),
            own_chain: None,
            is_beginning: false,
            is_last: true,
            is_for_peers: has_other_ca(
                &request.found.stored,
                request.spec.etcd.client_port,
                rotated,
            ),
            handovers: Vec::new(),
        });
    }
    let has_handovers = !was_last && waits_for_applications(request, rotation);
    let options = RotateOptions {
        keep_old: options.keep_old || (has_handovers && !options.allow_other_clients),
        ..options
    };
    let Progress {
        own_chain,
        is_last,
        is_for_peers,
    } = add_steps(&mut draft, rotation, options, interrupted.is_some())?;
    let what = if is_last {
        "rotate the etcd CA"
    } else {
        "add a new CA to the etcd"
    };
    Ok(Planned {
        plan: draft.finish("certs rotate etcd-ca", what),
        own_chain,
        is_beginning: rotation.begin.is_some(),
        is_last,
        is_for_peers,
        handovers: if has_handovers {
            handovers(&request.found.stored)
        } else {
            Vec::new()
        },
    })
}

/// Returns true if applications rely on the old CA, and no run has yet ended with new files for them.
fn waits_for_applications(request: &Renewal<'_>, rotation: &RotationState) -> bool {
    let (found, stored) = (request.found, &request.found.stored);
    // The new key is installed in the last step before the stop.
    let has_stopped =
        found.authority(&rotation.new).is_some() && request.options.interrupted.is_none();
    let files = stored.files.iter();
    let mut of_applications = files.filter(|file| stored.application_of(file).is_some());
    of_applications.any(|file| {
        let is_from = |ca| file.certificates().any(|held| is_leaf_of(held, ca));
        let gets_key = found
            .new_keys
            .contains_key(&(file.node.clone(), file.path.clone()));
        let is_old = is_from(&rotation.old);
        (is_old && gets_key) || (!has_stopped && (is_old || is_from(&rotation.new)))
    })
}

/// Adds the next part of the rotation to a draft. Its round of restarts includes the apiservers that are
/// due for other reasons. `trusts_receipt` is true if the continued run's receipt shows which restarts
/// are done.
pub(super) fn add_steps<'a>(
    draft: &mut Draft<'a>,
    rotation: &'a RotationState,
    options: RotateOptions,
    trusts_receipt: bool,
) -> Result<Progress, Stop> {
    let observed = draft.observed;
    let is_continued = draft.request.options.interrupted.is_some();
    let mut planner = Planner {
        draft,
        rotation,
        successors: Successors::default(),
        cross: None,
    };
    // An earlier rotation has lost its file. Until they restart, members may not trust even the old CA.
    let is_old_untrusted =
        (observed.stored.certificates()).any(|held| is_cross_of(held, &rotation.old));
    let old_key = observed
        .authority(&rotation.old)
        .filter(|authority| authority.path_len() != Some(0) && !is_old_untrusted);
    // A leaf without a key is of no use to anybody, and stays.
    let has_old_leaves = observed.stored.files.iter().any(|file| {
        let has_key = observed
            .new_keys
            .contains_key(&(file.node.clone(), file.path.clone()));
        (has_key || !file.servers.is_empty())
            && file
                .certificates()
                .any(|certificate| planner.is_old_leaf(certificate))
    });
    if let Some(old_key) = old_key.filter(|_| has_old_leaves) {
        planner.cross = Some(planner.successors.sign(
            &rotation.new,
            old_key,
            rotation.new.not_before..=rotation.old.not_after,
        )?);
    }
    let is_last = !options.keep_old && (planner.cross.is_some() || !has_old_leaves);
    let spares_clients = options.keep_old && (planner.cross.is_some() || !has_old_leaves);
    let is_for_peers = planner.check_scope(options, spares_clients, has_old_leaves)?;
    let stores = rotation.begin.iter().chain(&rotation.share);
    planner.draft.plan.steps.extend(stores.cloned());
    // The first of two runs installs the key after its restarts. Without a receipt, nothing else shows
    // which restarts are done.
    let is_installed = observed.authority(&rotation.new).is_some();
    if !trusts_receipt && (is_last || !is_installed) {
        planner.draft.due.extend(
            observed
                .programs
                .keys()
                .filter(|(_, name)| *name == ETCD || (*name == APISERVER && !is_for_peers))
                .cloned(),
        );
    }
    if is_last {
        planner.replace_old(is_installed)?;
    } else if has_old_leaves || !is_installed || is_continued {
        planner.add_new()?;
    }
    Ok(Progress {
        own_chain: planner.own_chain(is_last)?,
        is_last,
        is_for_peers,
    })
}

impl Planner<'_, '_> {
    fn has_other_ca(&self, port: u16) -> bool {
        let rotated = [&self.rotation.new, &self.rotation.old];
        has_other_ca(&self.draft.observed.stored, port, rotated)
    }

    /// Says whom the rotation concerns. Returns true if that is only the peers.
    fn check_scope(
        &mut self,
        options: RotateOptions,
        spares_clients: bool,
        has_old_leaves: bool,
    ) -> Result<bool, Refusal> {
        let etcd = &self.draft.request.spec.etcd;
        let is_for_peers = self.has_other_ca(etcd.client_port);
        if options.for_peers && !is_for_peers {
            ensure_no_rotation(self.draft.request.inventory)?;
        }
        if is_for_peers {
            self.draft
                .note("Only the CA for peers is replaced. Clients keep theirs.");
        } else {
            let are_allowed = options.allow_other_clients || spares_clients;
            let mut clients = self.rotation.other_clients.clone();
            // Without a cross certificate, they can't verify the members' new certificates.
            if has_old_leaves && self.cross.is_none() {
                let applications = self.draft.observed.stored.accepted_applications();
                clients.extend(applications.map(|it| format!("the application {}", it.name)));
            }
            self.draft
                .note(other_clients(&clients, are_allowed, has_old_leaves)?);
        }
        if self.has_other_ca(etcd.peer_port) {
            self.draft.note(
                "Peers have a CA of their own, which stays. To replace it, run this again with --peers.",
            );
        }
        let left_behind = self
            .rotation
            .left_behind
            .iter()
            .map(|path| path.display().to_string());
        let left_behind = Vec::from_iter(left_behind).join(", ");
        if !left_behind.is_empty() {
            self.draft.note(format!(
                "These files are not signed again, and stop working with the old CA: \
                 {left_behind}. If a program uses one, replace it with {}.",
                SetupRequest::SignRequest
            ));
        }
        Ok(is_for_peers)
    }

    fn add_new(&mut self) -> Result<(), Stop> {
        self.trust_both()?;
        self.draft.restart_servers()?;
        // The cross certificate would hide a member that lacks the new CA. The leaves get it for
        // clients that have only the old one.
        let cross = self.cross.take();
        self.gate("the new CA is accepted", false)?;
        self.cross = cross;
        self.reissue()?;
        self.verify_served();
        self.install();
        self.draft
            .note("The old CA stays trusted until a second round of restarts.");
        Ok(())
    }

    fn replace_old(&mut self, is_installed: bool) -> Result<(), Stop> {
        let new = &self.rotation.new;
        self.gate("the new leaves are accepted", false)?;
        self.reissue()?;
        if !is_installed {
            self.trust_both()?;
        }
        self.install();
        self.trust("trust only the new CA", std::slice::from_ref(new))?;
        self.draft.restart_servers()?;
        self.gate("only the new CA is accepted", true)?;
        self.draft.edit("drop the cross certificate", |_, chain| {
            chain.retain(|held| !is_cross_of(held, new));
            Ok(())
        })?;
        self.verify_served();
        self.draft.plan.steps.extend(self.rotation.end.clone());
        Ok(())
    }

    fn verify_served(&mut self) {
        let programs = &self.draft.observed.programs;
        self.draft.verify_served(|node, program| {
            program == ETCD && programs.contains_key(&(node.clone(), program))
        });
    }

    fn install(&mut self) {
        let (step, notes) = self.rotation.install.clone();
        self.draft.plan.steps.push(step);
        for note in notes {
            self.draft.note(note);
        }
        if self.draft.has_kubernetes() {
            self.draft
                .note("Run no kubeadm join, upgrade or certs renew meanwhile.");
        }
    }

    fn is_old_leaf(&self, certificate: &CertificateFacts) -> bool {
        is_leaf_of(certificate, &self.rotation.old)
    }

    /// Returns a chain from the new CA for the key of an old leaf. Other chains stay.
    fn successor(&mut self, chain: &[CertificateFacts]) -> Result<Chain, Refusal> {
        let Some(old) = chain.first().filter(|first| self.is_old_leaf(first)) else {
            return Ok(chain.to_vec());
        };
        let authority = &self.rotation.authority;
        let validity = same_lifetime(old, authority, self.draft.observed.now);
        let new = self.successors.sign(old, authority, validity)?;
        Ok([new].into_iter().chain(self.cross.clone()).collect())
    }

    fn reissue(&mut self) -> Result<(), Refusal> {
        let RotationState { old, authority, .. } = self.rotation;
        self.draft.replace_leaves(
            "put in new keys and certificates",
            old,
            authority,
            self.cross.as_slice(),
            |_| true,
        )
    }

    /// Returns a valid certificate from the old CA for the key of this leaf, if there can be one.
    fn leaf_of_old_ca(&self, leaf: &CertificateFacts) -> Result<Option<CertificateFacts>, Refusal> {
        let now = self.draft.observed.now;
        let mut kept = self
            .rotation
            .old_leaves
            .iter()
            .filter(|old| old.not_after > now);
        if let Some(old) = kept.find(|old| old.public_key.same_key(&leaf.public_key)) {
            return Ok(Some(old.clone()));
        }
        let authority = self
            .rotation
            .old_authority
            .as_ref()
            .filter(|old| old.not_after() > now);
        authority
            .map(|old| Successors::default().sign(leaf, old, same_lifetime(leaf, old, now)))
            .transpose()
    }

    fn trust_both(&mut self) -> Result<(), Refusal> {
        let RotationState { new, old, .. } = self.rotation;
        self.trust("trust both CAs", &[new.clone(), old.clone()])
    }

    /// Other CAs in a bundle stay.
    fn trust(&mut self, what: &str, wanted: &[CertificateFacts]) -> Result<(), Refusal> {
        let ours = [&self.rotation.new, &self.rotation.old];
        let is_ours = |held: &CertificateFacts| {
            ours.iter()
                .any(|ca| ca.public_key.same_key(&held.public_key))
        };
        self.draft.edit(what, |_, bundle| {
            if bundle.iter().all(CertificateFacts::is_ca) && bundle.iter().any(is_ours) {
                bundle.retain(|held| !is_ours(held));
                bundle.splice(0..0, wanted.iter().cloned());
            }
            Ok(())
        })
    }

    fn gate(&mut self, what: &str, is_final: bool) -> Result<(), Refusal> {
        let spec = self.draft.request.spec;
        let programs = &self.draft.observed.programs;
        for member in spec
            .etcd_members()
            .filter(|member| programs.contains_key(&(member.name.clone(), ETCD)))
        {
            let probes = Transient::new(self.probes(member, is_final)?);
            self.draft.push_parallel(
                &member.name,
                Action::VerifyTrust(VerifyTrust {
                    what: what.to_owned(),
                    probes,
                }),
            );
        }
        Ok(())
    }

    fn probes(&mut self, member: &MemberSpec, is_final: bool) -> Result<Vec<TrustProbe>, Refusal> {
        let spec = self.draft.request.spec;
        let mut probes = Vec::new();
        let ports = [
            (
                spec.client_url(member).0,
                CertificateKind::HealthcheckClient,
            ),
            (spec.peer_url(member).0, CertificateKind::Peer),
        ];
        for (url, kind) in ports {
            if url.scheme != Scheme::Https || self.has_other_ca(url.port) {
                continue;
            }
            let pairs = [kind, CertificateKind::Peer, CertificateKind::Server].map(|kind| {
                let pair = pair_in(&spec.pki.host_dir, spec, member, kind);
                let mut files = self.draft.stored.on(&member.name);
                let file = files.find(|file| file.path == pair.cert)?;
                Some((file.chains.first()?.clone(), pair.key))
            });
            let rotated = [&self.rotation.new, &self.rotation.old];
            let found = pairs.into_iter().flatten().find(|(chain, _)| {
                let leaf = chain.first();
                leaf.is_some_and(|leaf| rotated.iter().any(|ca| signed_by(leaf, ca).is_ok()))
            });
            let (chain, key) = found.ok_or_else(|| {
                Refusal::new(
                    RefusalId::CertificateUnreadable,
                    format!("{} has no certificate to probe {url} with", member.name),
                    CertificateRequest::ISSUE_MISSING,
                )
            })?;
            let mut chain = self.successor(&chain)?;
            chain.truncate(if is_final { 1 } else { usize::MAX });
            let refused = match chain.first().filter(|_| is_final) {
                Some(leaf) => self.leaf_of_old_ca(leaf)?,
                None => None,
            };
            if is_final && refused.is_none() {
                self.draft.note("Without the key of the old CA, no probe can prove that the members refuse it. They restart with only the new CA in their files.");
            }
            probes.push(TrustProbe {
                url,
                key,
                accepted: pem(&chain),
                refused: refused.map(|old| pem(&[old])),
            });
        }
        Ok(probes)
    }

    /// etcdha is a client of etcd, too.
    fn own_chain(&mut self, is_last: bool) -> Result<Option<Chain>, Refusal> {
        let own = self.rotation.own_certificate.as_ref();
        let old = own.filter(|old| is_last && self.is_old_leaf(old));
        old.map(|old| self.successor(std::slice::from_ref(old)))
            .transpose()
    }
}

/// Returns true if a certificate is the root `ca` as another CA has signed it.
fn is_cross_of(certificate: &CertificateFacts, ca: &CertificateFacts) -> bool {
    !certificate.self_signed && certificate.public_key.same_key(&ca.public_key)
}

/// Returns the note on the clients that get no new certificates from etcdha.
fn other_clients(
    found: &[String],
    are_allowed: bool,
    is_first_part: bool,
) -> Result<String, Refusal> {
    if found.is_empty() {
        return Ok(
            "No other host is connected to etcd now. Jobs, and other programs on these hosts, \
             can't be seen; they need new certificates."
                .to_owned(),
        );
    }
    let what = format!(
        "etcd has other clients, which need the new CA and new certificates: {}",
        found.join("; ")
    );
    if are_allowed {
        return Ok(what);
    }
    let fix = if is_first_part {
        "if the old CA has its key and no pathlen 0, --keep-old gives them time; to go on all the \
         same: --allow-other-clients"
    } else {
        "once they have these, add --allow-other-clients"
    };
    Err(Refusal::new(RefusalId::OtherClients, what, fix))
}
