//! Three members with real certificates.

use std::sync::Arc;

use etcdha_examples::{POD, inventory, name, only, spec_of, templates, view};
use etcdha_inventory::Fact;
use etcdha_inventory::certificate_files::{
    CertificateFile, CertificateUse, ETCD, Program, RotationState,
};
use etcdha_inventory::keys::{KeyFacts, RotationFacts};
use etcdha_model::{ClusterSpec, KeyAlgorithm, MemberSpec, Refusal};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::{
    CaRequest, CertificateAuthority, CertificateKind, LeafRequest, Name, PrivateKey, Subject,
    issue_ca, issue_leaf,
};
use etcdha_steps::{Action, NewKey, Plan, Starter, Step, StoreCa, StorePart, Transient};
use jiff::{SignedDuration, Timestamp};

use crate::commands;
use crate::commands::cert_lifetime::draft::is_leaf_of;
use crate::commands::cert_lifetime::keys::{Course, repair};
use crate::commands::cert_lifetime::{Renewal, renew, rotate, rotated_ca};
use crate::commands::issue;
use crate::member_files::{etcd_manifest, pair_in};
use crate::request::CertificateRequest;
use crate::simulator::Simulator;
use crate::{Options, Planning, Request};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Pki {
    pub(crate) has_peer_ca: bool,
    pub(crate) has_keys: bool,
    /// The days that the CAs and the leaves have left. All were issued 400 days ago.
    pub(crate) ca_days: i64,
    pub(crate) leaf_days: i64,
}

pub(crate) type Ca = (Arc<CertificateAuthority>, CertificateFacts);

const AGE: i64 = 400;

fn days(count: i64) -> SignedDuration {
    SignedDuration::from_hours(24 * count)
}

pub(crate) fn subject(common_name: &str) -> Name {
    let subject = Subject {
        common_name: Some(common_name.to_owned()),
        ..Subject::default()
    };
    subject.to_name().unwrap()
}

pub(crate) fn key() -> PrivateKey {
    PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap()
}

pub(crate) fn ca(common_name: &str, start: Timestamp, lifetime: i64) -> Ca {
    let mut request = CaRequest::from_template(&templates().ca).unwrap();
    request.subject = subject(common_name);
    request.ca.expiry = days(lifetime);
    let (authority, issued) = issue_ca(&request, key(), start).unwrap();
    (
        Arc::new(authority),
        CertificateFacts::from_der(&issued.der).unwrap(),
    )
}

impl Pki {
    pub(crate) const USUAL: Self = Self {
        has_peer_ca: false,
        has_keys: true,
        ca_days: 2000,
        leaf_days: 20,
    };

    /// Returns the file with a member's certificate for a port, and the one with the CA for it.
    fn files(
        self,
        (spec, member): (&ClusterSpec, &MemberSpec),
        kind: CertificateKind,
        (authority, root): &Ca,
        start: Timestamp,
    ) -> [CertificateFile; 2] {
        let mut profile = templates().config.profile_for(kind).unwrap();
        profile.expiry = days(AGE + self.leaf_days);
        let request = LeafRequest {
            subject: subject(member.name.as_str()),
            sans: vec![member.address.to_string().parse().unwrap()],
            crl_url: None,
        };
        let issued = issue_leaf(authority, &profile, &request, key().public_key(), start).unwrap();
        let url = match kind {
            CertificateKind::Peer => spec.peer_url(member).0,
            _ => spec.client_url(member).0,
        };
        let file = |path: std::path::PathBuf, certificate| CertificateFile {
            node: member.name.clone(),
            shown: format!("{}:{}", member.name, path.display()).into(),
            path,
            chains: vec![vec![certificate]],
            key: None,
            damage: None,
            is_for_etcd: true,
            is_kubeconfig: false,
            readers: Vec::new(),
            servers: Vec::new(),
        };
        let path = pair_in(&spec.pki.host_dir, spec, member, kind).cert;
        let mut leaf = file(path, CertificateFacts::from_der(&issued.der).unwrap());
        let mut trusted = file(format!("/trusted-at-{}.crt", url.port).into(), root.clone());
        trusted.readers.push(ETCD);
        let server = format!("{}:{}", member.address, url.port);
        leaf.servers.push((ETCD, server.parse().unwrap()));
        [leaf, trusted]
    }

    pub(crate) fn cluster(self) -> WithCertificates {
        self.cluster_on(3)
    }

    /// Returns this many hosts that run etcd, of which the first three are members.
    pub(crate) fn cluster_on(self, hosts: u64) -> WithCertificates {
        let spec = spec_of(hosts);
        let mut inventory = inventory(&spec, view(&[(1, true), (2, true), (3, true)]), POD);
        let start = inventory.collected_at - days(AGE);
        let for_clients = ca("clients", start, AGE + self.ca_days);
        let for_peers = if self.has_peer_ca {
            ca("peers", start, AGE + self.ca_days)
        } else {
            for_clients.clone()
        };
        let mut found = CertificateUse {
            now: inventory.collected_at,
            ..CertificateUse::default()
        };
        for (member, host) in spec.members.iter().zip(&inventory.hosts) {
            for (kind, ca) in [
                (CertificateKind::Server, &for_clients),
                (CertificateKind::Peer, &for_peers),
            ] {
                found
                    .stored
                    .files
                    .extend(self.files((&spec, member), kind, ca, start));
            }
            let program = Program {
                starter: Starter::Manifest(etcd_manifest()),
                processes: vec![(1, 1)],
                age: 1000,
                has_outdated_ca: false,
                has_outdated_leaf: false,
                setup: host.setup.known().cloned(),
            };
            found.programs.insert((member.name.clone(), ETCD), program);
            found
                .clocks
                .push((member.name.clone(), Some(SignedDuration::ZERO)));
        }
        if self.has_keys {
            found.authorities = vec![for_clients.0, for_peers.0];
        }
        inventory.rotation = Fact::Absent;
        let facts = RotationFacts {
            certificates: found,
            keys: KeyFacts::default(),
            etcd_ca: None,
        };
        Simulator::with(inventory, facts)
    }
}

/// A cluster, with the facts that the commands for its certificates collect.
pub(crate) type WithCertificates = Simulator<RotationFacts>;

/// Gives a request about certificates to its planner, with only those parts that it has asked for.
pub(crate) fn plan(
    request: &Request,
    options: &Options,
    cluster: &WithCertificates,
) -> Result<Plan, Refusal> {
    let inventory = &only(&cluster.inventory, &commands::needs(request));
    let facts = &cluster.facts;
    let renewal = || Renewal::of(inventory, &facts.certificates, options);
    let Request::Certificates(request) = request else {
        panic!("{request:?}");
    };
    Ok(match request {
        CertificateRequest::Issue { request, .. } => {
            let spec = inventory.declared.as_ref().unwrap();
            let request = Planning::new(spec, options, *request);
            issue::plan_unless_rotating(&request, inventory, &issue::tests::issuance())?
        }
        CertificateRequest::RenewAll { names, within } => {
            renew::plan_all(&renewal()?, names, *within)?.plan
        }
        CertificateRequest::RenewCa { validity } => {
            renew::plan_authorities(&renewal()?, *validity)?.plan
        }
        CertificateRequest::RotateCa(rotation) => {
            rotate::plan(&renewal()?, facts.etcd_ca.as_ref().unwrap(), *rotation)?.plan
        }
        CertificateRequest::RotateKeys(request) => {
            let mut course = Course::of(facts, options, request.options)?;
            course.plan(inventory, facts, options)?.0
        }
        CertificateRequest::RepairRotation => repair::plan(&renewal()?)?,
    })
}

/// Adds a new key for each leaf of the CA `old`.
pub(crate) fn add_new_keys(found: &mut CertificateUse, old: &CertificateFacts) {
    for file in &found.stored.files {
        if file.certificates().any(|leaf| is_leaf_of(leaf, old)) {
            let new = NewKey {
                path: file.path.with_extension("key"),
                key: Arc::new(key()),
            };
            found
                .new_keys
                .insert((file.node.clone(), file.path.clone()), new);
        }
    }
}

/// Adds what the collector prepares for a new rotation.
pub(crate) fn prepare_rotation(cluster: &mut WithCertificates, for_peers: bool) {
    let spec = cluster.inventory.declared.as_ref().unwrap();
    let stored = &cluster.facts.certificates.stored;
    let mut old_leaves = rotated_ca::with_leaves(spec, stored, for_peers).unwrap();
    let (authority, new) = ca("new", cluster.inventory.collected_at, 3650);
    let step = |part| {
        let store = StoreCa {
            path: "/ca-rotation.pem".into(),
            part,
            text: Transient::default(),
            passphrase: Transient::default(),
        };
        Step::new(&name(1), Action::StoreCa(store))
    };
    let install = StorePart::Install {
        cert: "/ca.crt".into(),
        key: "/ca.key".into(),
        copies: Vec::new(),
        protected: Vec::new(),
    };
    let found = &mut cluster.facts.certificates;
    add_new_keys(found, &old_leaves[0]);
    let mut authorities = found.authorities.iter();
    let old_authority = authorities
        .find(|known| known.is_subject_of(&old_leaves[0]))
        .cloned();
    cluster.facts.etcd_ca = Some(RotationState {
        old_authority,
        authority,
        new,
        old: old_leaves.remove(0),
        old_leaves,
        begin: Some(step(StorePart::Begin)),
        install: (step(install), Vec::new()),
        share: None,
        end: vec![step(StorePart::End)],
        other_clients: Vec::new(),
        left_behind: Vec::new(),
        own_certificate: None,
    });
}
