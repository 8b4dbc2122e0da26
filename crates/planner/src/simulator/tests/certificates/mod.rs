//! Kills the renewals and the rotation after every step, and runs them again.
//!
//! A member presents the certificate that is on its disk now, but trusts the CAs that were there when
//! it started. After every step, each member has to accept the certificates of all others.

pub(crate) mod clusters;
mod keys;
pub(crate) mod masters;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use etcdha_inventory::certificate_files::{Application, CertificateFile, CertificateFiles, ETCD};
use etcdha_model::NodeName;
use etcdha_pki::inspect::CertificateFacts;
use etcdha_steps::{Action, Plan, Step};

use self::clusters::{Pki, WithCertificates, plan, prepare_rotation};
use super::{continuing, finished, rules};
use crate::request::{CertificateRequest, Existing, IssueRequest, RotateOptions};
use crate::{Options, Request};

const PORTS: [u16; 2] = [2379, 2380];

/// Returns true if a leaf, followed by its chain, leads to a CA of the bundle.
///
/// Most steps change no certificate, so the answer is remembered. The signatures would take minutes.
fn is_trusted(chain: &[CertificateFacts], bundle: &[CertificateFacts]) -> bool {
    thread_local! {
        static TRUSTED: RefCell<BTreeSet<[Vec<Vec<u8>>; 2]>> = RefCell::default();
    }
    let question = [chain, bundle].map(|all| Vec::from_iter(all.iter().map(|one| one.der.clone())));
    TRUSTED.with_borrow_mut(|trusted| {
        trusted.contains(&question)
            || (chain[0].is_trusted_by(bundle, &chain[1..]) && trusted.insert(question))
    })
}

#[derive(Clone)]
struct Cluster {
    simulator: WithCertificates,
    /// The CAs that each running member trusts at each port.
    loaded: BTreeMap<(NodeName, u16), Vec<CertificateFacts>>,
}

impl Cluster {
    fn new(simulator: WithCertificates) -> Self {
        let mut cluster = Self {
            simulator,
            loaded: BTreeMap::new(),
        };
        cluster.loaded = cluster.on_disk();
        cluster
    }

    fn stored(&self) -> &CertificateFiles {
        &self.simulator.facts.certificates.stored
    }

    fn on_disk(&self) -> BTreeMap<(NodeName, u16), Vec<CertificateFacts>> {
        let mut trusted = BTreeMap::new();
        for file in self
            .stored()
            .files
            .iter()
            .filter(|file| file.readers == [ETCD])
        {
            let is_for_peers = file.path.ends_with("trusted-at-2380.crt");
            let key = (file.node.clone(), PORTS[usize::from(is_for_peers)]);
            trusted.insert(key, file.certificates().cloned().collect());
        }
        trusted
    }

    fn apply(&mut self, step: &Step) {
        rules::apply_checked(&mut self.simulator, step, &Options::default());
        if matches!(
            step.action,
            Action::RestartMember(_) | Action::RestartProgram(_)
        ) {
            let own = self.on_disk().into_iter();
            self.loaded
                .extend(own.filter(|((node, _), _)| step.on == node.into()));
        }
        for ((node, port), trusted) in &self.loaded {
            let files = self.stored().files.iter();
            for file in
                files.filter(|file| file.servers.iter().any(|(_, server)| server.port == *port))
            {
                let path = file.shown.display();
                assert!(
                    is_trusted(&file.chains[0], trusted),
                    "after {}, {node} rejects {path}",
                    step.action
                );
            }
        }
        self.check_next_backup(step);
    }

    /// Any host's backup must be able to issue certificates, and to go on with a rotation.
    fn check_next_backup(&self, step: &Step) {
        let facts = &self.simulator.facts;
        let Some(rotation) = &facts.etcd_ca else {
            return;
        };
        let cas = [&rotation.new, &rotation.old];
        let signer = (cas.into_iter()).find(|ca| facts.certificates.authority(ca).is_some());
        for ((node, _), bundle) in self.on_disk() {
            let has = |ca: &CertificateFacts| bundle.iter().any(|held| held.is_same_ca(ca));
            assert!(
                !cas.into_iter().any(has) || signer.is_none_or(has),
                "after {}, {node} lacks the certificate for the CA's key",
                step.action
            );
            assert!(
                !has(&rotation.new) || rotation.share.is_none(),
                "after {}, {node} relies on a rotation whose file it lacks",
                step.action
            );
        }
    }

    fn plan(&self, request: &Request, options: &Options) -> Plan {
        plan(request, options, &self.simulator).unwrap()
    }

    fn is_rotating(&self) -> bool {
        self.simulator.inventory.rotation.known().is_some()
    }

    /// `certs renew` signs with the CA that is on the disk now, and adds no cross certificate.
    fn check_renewal_of_leaves(&self) {
        let renewal = Request::Certificates(CertificateRequest::Issue {
            names: Vec::new(),
            request: IssueRequest {
                existing: Existing::Renew,
                new_keys: false,
            },
        });
        if plan(&renewal, &Options::default(), &self.simulator).is_ok_and(|plan| !plan.is_empty()) {
            let signer = self
                .simulator
                .facts
                .certificates
                .authorities
                .last()
                .unwrap();
            for ((node, _), trusted) in &self.loaded {
                assert!(
                    trusted.iter().any(|ca| signer.is_subject_of(ca)),
                    "{node} rejects the renewed leaves"
                );
            }
        }
    }

    /// Runs the command to its end. Without the old key, a rotation takes two runs.
    fn finish(&mut self, request: &Request, options: &Options) {
        let first = self.plan(request, options);
        first.steps.iter().for_each(|step| self.apply(step));
        if self.is_rotating() {
            let second = self.plan(request, &Options::default());
            second.steps.iter().for_each(|step| self.apply(step));
        }
    }
}

/// Calls `check_end` for each cluster that results from a kill and a later run, which either continues
/// the killed one or follows its abandonment.
fn interrupt_everywhere(
    request: CertificateRequest,
    start: WithCertificates,
    check_end: impl Fn(&Cluster),
) {
    let is_rotation = matches!(request, CertificateRequest::RotateCa(_));
    let request = Request::Certificates(request);
    let mut running = Cluster::new(start);
    let first = running.plan(&request, &Options::default());
    assert!(first.steps.len() > 3, "{first:?}");
    let with_receipt = continuing(
        &request,
        &Options::default(),
        &first,
        &running.simulator.inventory,
    );
    let start = running.simulator.inventory.clone();
    let found = &mut running.simulator.facts.certificates;
    found.earlier_revival.clone_from(&first.steps);
    for step in &first.steps {
        running.apply(step);
        for options in [&with_receipt, &Options::default()] {
            let mut killed = running.clone();
            killed.simulator.settle();
            if killed.is_rotating() || !is_rotation {
                killed.finish(&request, options);
            }
            assert!(
                killed.loaded == killed.on_disk(),
                "after {}, a restart is missing",
                step.action
            );
            assert!(!killed.is_rotating());
            assert!(is_rotation || killed.plan(&request, &Options::default()).is_empty());
            check_end(&killed);
            finished::assert_finished(&start, &first, &killed.simulator.inventory);
        }
    }
}

fn assert_lasts_a_year(cluster: &Cluster, is_checked: impl Fn(&CertificateFacts) -> bool) {
    let now = cluster.simulator.inventory.collected_at;
    let mut checked = cluster
        .stored()
        .certificates()
        .filter(|found| is_checked(found));
    assert!(checked.all(|certificate| certificate.days_left(now) >= 364));
}

#[test]
fn renewals_can_be_killed_after_every_step() {
    for has_peer_ca in [false, true] {
        let usual = Pki {
            has_peer_ca,
            ..Pki::USUAL
        };
        let expired = Pki {
            ca_days: -1,
            leaf_days: -1,
            ..usual
        };
        for pki in [usual, expired] {
            interrupt_everywhere(CertificateRequest::RENEW_ALL, pki.cluster(), |end| {
                assert_lasts_a_year(end, |_| true);
            });
        }
        let ending = Pki {
            ca_days: 20,
            ..usual
        };
        let request = CertificateRequest::RenewCa { validity: None };
        interrupt_everywhere(request, ending.cluster(), |end| {
            assert_lasts_a_year(end, CertificateFacts::is_ca);
        });
    }
}

#[test]
fn a_rotation_can_be_killed_after_every_step_and_replaces_only_its_own_ca() {
    for (has_peer_ca, for_peers, has_keys, expected) in [
        (false, false, true, ["CN=new", "CN=new"]),
        (false, false, false, ["CN=new", "CN=new"]),
        (true, false, true, ["CN=new", "CN=peers"]),
        (true, true, true, ["CN=clients", "CN=new"]),
        (true, true, false, ["CN=clients", "CN=new"]),
    ] {
        let pki = Pki {
            has_peer_ca,
            has_keys,
            ..Pki::USUAL
        };
        let mut start = pki.cluster();
        prepare_rotation(&mut start, for_peers);
        let options = RotateOptions {
            for_peers,
            ..RotateOptions::default()
        };
        let old_leaves = start.facts.etcd_ca.as_ref().unwrap().old_leaves.clone();
        interrupt_everywhere(CertificateRequest::RotateCa(options), start, |end| {
            for held in end.stored().certificates() {
                assert!(
                    old_leaves
                        .iter()
                        .all(|old| !old.public_key.same_key(&held.public_key))
                );
            }
            for ((_, port), trusted) in &end.loaded {
                let names: Vec<_> = trusted.iter().map(|ca| ca.subject.text.as_str()).collect();
                assert_eq!(names, [expected[usize::from(*port == PORTS[1])]]);
            }
        });
    }
}

#[test]
fn a_rotation_stops_for_an_application_wherever_its_first_run_is_killed() {
    let mut start = Pki::USUAL.cluster();
    let stored = &mut start.facts.certificates.stored;
    let cert = std::path::PathBuf::from("/pki/clients/billing/client.crt");
    let deployed = stored.files[0].chains[0].clone();
    stored.files.push(CertificateFile {
        path: cert.clone(),
        shown: cert.clone(),
        servers: Vec::new(),
        ..stored.files[0].clone()
    });
    stored.applications.push(Application {
        name: "billing".to_owned(),
        cert,
        problem: None,
    });
    prepare_rotation(&mut start, false);
    let request = Request::Certificates(CertificateRequest::RotateCa(RotateOptions::default()));
    let fresh = Options::default();
    let is_accepted = |cluster: &Cluster| {
        let mut bundles = cluster.loaded.values();
        bundles.all(|trusted| is_trusted(&deployed, trusted))
    };
    let mut running = Cluster::new(start);
    let at_once = Request::Certificates(CertificateRequest::RotateCa(RotateOptions {
        allow_other_clients: true,
        ..RotateOptions::default()
    }));
    let mut hurried = running.clone();
    let all = hurried.plan(&at_once, &fresh);
    all.steps.iter().for_each(|step| hurried.apply(step));
    assert!(!hurried.is_rotating() && !is_accepted(&hurried));

    let first = running.plan(&request, &fresh);
    let with_receipt = continuing(&request, &fresh, &first, &running.simulator.inventory);
    for step in &first.steps {
        running.apply(step);
        let mut killed = running.clone();
        killed.simulator.settle();
        let rest = killed.plan(&request, &with_receipt);
        rest.steps.iter().for_each(|step| killed.apply(step));
        assert!(is_accepted(&killed), "after {}", step.action);
    }
    running.simulator.settle();
    running.finish(&request, &fresh);
    assert!(!running.is_rotating() && !is_accepted(&running));
}

#[test]
fn a_renewal_in_the_middle_of_a_rotation_cuts_no_member_off() {
    let mut start = Pki::USUAL.cluster();
    prepare_rotation(&mut start, false);
    let rotation = Request::Certificates(CertificateRequest::RotateCa(RotateOptions::default()));
    let options = Options::default();
    let mut running = Cluster::new(start);
    for step in &running.plan(&rotation, &options).steps {
        running.apply(step);
        running.check_renewal_of_leaves();
        for renewal in [
            CertificateRequest::RENEW_ALL,
            CertificateRequest::RenewCa { validity: None },
        ] {
            let mut killed = running.clone();
            killed.simulator.settle();
            let Ok(renewal) = plan(&Request::Certificates(renewal), &options, &killed.simulator)
            else {
                continue;
            };
            renewal.steps.iter().for_each(|step| killed.apply(step));
            if killed.is_rotating() {
                killed.finish(&rotation, &options);
            }
        }
    }
}

#[test]
fn a_rotation_leaves_no_etcd_behind_that_trusts_only_the_old_ca() {
    let mut start = Pki::USUAL.cluster_on(4);
    prepare_rotation(&mut start, false);
    let request = CertificateRequest::RotateCa(RotateOptions::default());
    if plan(
        &Request::Certificates(request.clone()),
        &Options::default(),
        &start,
    )
    .is_ok()
    {
        interrupt_everywhere(request, start, |_| {});
    }
}
