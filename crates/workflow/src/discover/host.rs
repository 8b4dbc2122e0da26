//! Reads a host that was set up by an installer or by hand.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_host::{Host, files, stat};
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::matching::endpoint_owner;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::request::Query;
use etcdha_model::{ClusterSpec, Endpoint, MemberSpec, NodeName, PairFiles};
use etcdha_pki::CertificateKind;
use etcdha_planner::credentials::ADMIN_CONF;
use etcdha_steps::REMOVED;

use super::certificates::{
    adopt_ca, adopt_leaves, count_certificates, drop_names_of_others, share_common_names,
};
use super::control_plane::{self, ControlPlaneFacts, ControlPlaneFiles, drop_default_sans};
use super::error::InitError;
use super::etcd_pod::{self, EtcdPodFacts};
use super::identity::HostHints;
use super::merge::{format_args_sorted, merge, roles, shared_etcd_settings};
use super::overrides::Overrides;
use super::translate::{self, Translation};
use super::{pki, service};
use crate::frontend;
use crate::hosts::files::if_readable;

/// Where the kubelet of a kubeadm host looks for static pods.
pub(super) const MANIFESTS: &str = "/etc/kubernetes/manifests";

/// The texts that stand for damaged manifests, by their file names.
pub(super) type Substitutes = BTreeMap<&'static str, String>;

/// What was read from one or more hosts, and the resulting cluster.
#[derive(Clone, Debug)]
pub struct HostReading {
    /// The cluster.
    pub spec: ClusterSpec,
    /// Manifests that were read, as paths on the host.
    pub manifests: Vec<PathBuf>,
    /// How many certificates were read.
    pub certificates: usize,
    /// Notes for the operator.
    pub notes: Vec<String>,
    /// The nodes that were read.
    pub hosts: Vec<String>,
    /// The node that was read; `label` identifies it in messages.
    pub(super) own: NodeName,
    pub(super) label: String,
    pub(super) host: Host,
    pub(super) has_etcd: bool,
    /// True if its etcd runs under systemd.
    pub(super) is_service: bool,
    /// The first control plane node, and the pair with which its apiserver reaches etcd.
    pub(super) apiserver_pair: Option<(NodeName, PairFiles)>,
    pub(super) has_control_plane: bool,
    /// The other members that `--initial-cluster` names.
    pub(super) neighbours: Vec<NodeName>,
    /// The server in its admin.conf.
    pub(super) admin_server: Option<Endpoint>,
    /// The servers that its apiserver uses.
    pub(super) etcd_servers: Vec<String>,
    /// Settings that must be equal on every host, as (field, value).
    pub(super) shared_settings: Vec<(&'static str, String)>,
    pub(super) ca_key_is_missing: bool,
    pub(super) ca_notes: Vec<String>,
}

/// Reads the manifests and certificates of a host.
/// `overrides` supplies what they leave open.
///
/// # Errors
/// [`InitError`]; nothing is guessed that decides how a member runs.
pub(super) fn read_host(host: &Host, overrides: &Overrides) -> Result<HostReading, InitError> {
    let etcd = host.path(Path::new(MANIFESTS).join("etcd.yaml"));
    if files::read_optional(&etcd)?.is_none() && service::find(host)?.is_none() {
        ensure_not_removed(host, Path::new("/var/lib/etcd"))?;
        ensure_not_rancher(host)?;
        return Err(InitError::NoManifest { path: etcd.shown() });
    }
    let mut reading = read_any(host, overrides)?;
    let topology_note =
        "no kube-apiserver runs on this host: read as external where --topology is not given";
    let topology_note =
        (!reading.has_control_plane && !reading.is_service).then_some(topology_note);
    drop_default_sans(&mut reading.spec);
    Ok(finish(reading, topology_note))
}

/// Reads a host for a command that has no cluster file and has to work on a damaged master.
/// Such a host stays a master, although the manifest of its apiserver is missing or invalid.
///
/// # Errors
/// [`InitError`], if it is etcd's own files that can't be read.
pub fn read_damaged_host(host: &Host) -> Result<HostReading, InitError> {
    let overrides = Overrides::default();
    let result = read_host(host, &overrides);
    let may_be_damaged = match &result {
        Ok(reading) => !reading.has_control_plane,
        Err(error) => matches!(error, InitError::Manifest { .. }),
    };
    // kubeadm writes this kubeconfig on every master, and it stays when a manifest is lost.
    if !may_be_damaged || !stat::exists(host.path("/etc/kubernetes/scheduler.conf"))? {
        return result;
    }
    let Some(etcd) = read_manifest(host, "etcd.yaml", &Substitutes::new(), &mut Vec::new())? else {
        return result;
    };
    with_etcd(host, &etcd, &collect_hints(host, &overrides, None)?, true)
}

pub(super) fn combine(readings: Vec<HostReading>) -> Result<HostReading, InitError> {
    if !readings.iter().any(|reading| reading.has_etcd) {
        return Err(InitError::NoEtcd);
    }
    let several = readings.len() > 1;
    let labelled = readings.into_iter().map(|mut reading| {
        let (label, root) = (&reading.label, reading.host.to_string());
        for note in &mut reading.notes {
            // A note needs no label if there is one host, or if it starts with a path that
            // names its host.
            if several && !note.starts_with(&root) {
                *note = format!("{label}: {note}");
            }
        }
        reading
    });
    merge(labelled.collect()).map_err(InitError::Disagree)
}

impl HostReading {
    /// Drops the notes about the CA on the hosts, because the operator has named the one that signs.
    pub fn forget_ca_notes(&mut self) {
        self.ca_notes.clear();
    }
}

/// Adds the settings and the notes that take all hosts together.
#[must_use]
pub fn finish(mut reading: HostReading, topology: Option<&str>) -> HostReading {
    let spec = &mut reading.spec;
    drop_names_of_others(spec);
    share_common_names(spec);
    if spec.control_planes().next().is_none() && !spec.etcd.static_pod {
        use_defaults_without_kubernetes(spec);
    }
    if let Some((name, pair)) = &reading.apiserver_pair
        && let Some(member) = spec.member(name)
    {
        spec.pki.files.apiserver = pki::unusual(
            spec,
            member,
            CertificateKind::ApiserverEtcdClient,
            Some(pair),
        );
    }
    let names: Vec<_> = reading.neighbours.iter().map(NodeName::as_str).collect();
    let neighbours = (!names.is_empty()).then(|| {
        format!(
            "members from --initial-cluster, which etcd reads at its first start only: {}; \
             compare with {}",
            names.join(", "),
            Query::ListMembers
        )
    });
    let spec = &reading.spec;
    let endpoint = spec.apiserver.control_plane_endpoint.as_ref();
    let single = endpoint.and_then(|endpoint| {
        let owner = &endpoint_owner(spec, endpoint)?.name;
        Some(format!(
            "the control plane endpoint {endpoint} is the address of {owner}, and dies with it"
        ))
    });
    let general = neighbours.into_iter().chain(single);
    let general = general.chain(topology.map(str::to_owned));
    let mut notes: Vec<_> = general.collect();
    notes.append(&mut reading.ca_notes);
    notes.append(&mut reading.notes);
    reading.notes = notes;
    reading
}

/// Replaces the defaults that only make sense for Kubernetes.
fn use_defaults_without_kubernetes(spec: &mut ClusterSpec) {
    if spec.name == translate::DEFAULT_NAME {
        "etcd".clone_into(&mut spec.name);
    }
    if !spec.etcd.has_tls() {
        spec.pki.host_dir = "/etc/etcd/pki".into();
    }
}

/// Reads a host with etcd, with a control plane, or with both.
pub(super) fn read_any(host: &Host, overrides: &Overrides) -> Result<HostReading, InitError> {
    read_with(host, overrides, &Substitutes::new())
}

/// Like [`read_any`], with other contents for some of the manifests.
pub(super) fn read_with(
    host: &Host,
    overrides: &Overrides,
    substitutes: &Substitutes,
) -> Result<HostReading, InitError> {
    let mut manifests = Vec::new();
    let mut read = |name| read_manifest(host, name, substitutes, &mut manifests);
    let etcd = read("etcd.yaml")?;
    let apiserver = read("kube-apiserver.yaml")?;
    let control_plane = match &apiserver {
        Some(apiserver) => Some(control_plane(
            host,
            apiserver,
            read("kube-controller-manager.yaml")?.as_ref(),
        )?),
        None => None,
    };
    let mut hints = collect_hints(host, overrides, control_plane.as_ref())?;
    let service = if etcd.is_none() {
        service::find(host)?
    } else {
        None
    };
    let mut reading = match (etcd, service, &control_plane) {
        (Some(etcd), ..) => with_etcd(host, &etcd, &hints, control_plane.is_some())?,
        (None, Some(service), _) => {
            manifests.splice(0..0, service.files);
            (hints.is_service, hints.version) = (true, service.version);
            let shown = host.path(&service.spec.unit).shown();
            let manifest = Manifest {
                shown,
                bytes: Vec::new(),
                pod: service.pod,
            };
            let mut reading = with_etcd(host, &manifest, &hints, false)?;
            reading.spec.etcd.service = service.spec;
            reading.notes.extend(
                service
                    .others
                    .iter()
                    .map(|it| format!("{it} is another etcd, which the cluster file leaves out")),
            );
            reading
        }
        (None, None, Some(facts)) => without_etcd(host, facts, &hints)?,
        (None, None, None) => {
            ensure_not_rancher(host)?;
            let path = host.path(MANIFESTS).shown();
            return Err(InitError::NoPods { path });
        }
    };
    let pair = apiserver.and_then(|it| pki::apiserver_pair(&it.pod));
    reading.apiserver_pair = pair.map(|pair| (reading.own.clone(), pair));
    if reading.has_etcd {
        ensure_not_removed(host, &reading.spec.etcd.data_dir)?;
    }
    if let Some(facts) = &control_plane {
        add_control_plane(&mut reading, facts);
        if let Some(frontend) = if_readable(frontend::install::installed(host))?.flatten() {
            reading.spec.adopt_frontend(&frontend);
        }
    }
    reading.certificates = count_certificates(host, &reading.spec.pki.host_dir)?;
    reading.manifests = manifests;
    Ok(reading)
}

/// Fails on the host of a removed member, even if its manifest has come back. A member that has
/// joined again has data.
fn ensure_not_removed(host: &Host, data_dir: &Path) -> Result<(), InitError> {
    // Only etcd's user may read that directory, and the manifests can be read without it.
    let names = if_readable(files::list(host.path(data_dir)))?.unwrap_or_default();
    match names.iter().find(|name| name.starts_with(REMOVED)) {
        Some(mark) if !names.iter().any(|name| name == "member") => Err(InitError::Removed {
            mark: data_dir.join(mark),
        }),
        _ => Ok(()),
    }
}

/// Fails on a server of k3s or RKE2 that has etcd's data. They keep no files where others do, so
/// the host would otherwise seem to run no etcd.
fn ensure_not_rancher(host: &Host) -> Result<(), InitError> {
    for distribution in ["k3s", "rke2"] {
        let data_dir = format!("/var/lib/rancher/{distribution}/server/db/etcd");
        let names = if_readable(files::list(host.path(data_dir)))?.unwrap_or_default();
        if names.iter().any(|name| name == "member") {
            return Err(InitError::Rancher { distribution });
        }
    }
    Ok(())
}

/// Collects what is known about the host apart from its etcd manifest.
fn collect_hints<'a>(
    host: &'a Host,
    overrides: &'a Overrides,
    control_plane: Option<&ControlPlaneFacts>,
) -> Result<HostHints<'a>, InitError> {
    let hostname = files::read_optional(host.path("/etc/hostname"))?;
    let hostname = hostname.and_then(|bytes| String::from_utf8(bytes).ok());
    // The kubelet normalizes it the same way.
    let hostname = hostname.map(|name| name.trim().to_lowercase());
    let certified = control_plane.and_then(|facts| facts.node_name(hostname.as_deref()));
    let own = || hostname.as_deref()?.parse().ok();
    Ok(HostHints {
        overrides: Some(overrides),
        is_certified: certified.is_some(),
        node: certified.or_else(own),
        address: control_plane.and_then(|facts| facts.address),
        host: Some(host),
        ..HostHints::default()
    })
}

/// A manifest that was read.
struct Manifest {
    shown: PathBuf,
    bytes: Vec<u8>,
    pod: StaticPod,
}

fn read_manifest(
    host: &Host,
    name: &str,
    substitutes: &Substitutes,
    manifests: &mut Vec<PathBuf>,
) -> Result<Option<Manifest>, InitError> {
    let path = Path::new(MANIFESTS).join(name);
    let seen = host.path(&path);
    let bytes = match substitutes.get(name) {
        Some(text) => Some(text.clone().into_bytes()),
        None => files::read_optional(&seen)?,
    };
    let Some(bytes) = bytes else { return Ok(None) };
    let pod = StaticPod::parse(&bytes).map_err(|error| InitError::Manifest {
        path: seen.shown(),
        error,
    })?;
    manifests.extend((!substitutes.contains_key(name)).then_some(path));
    Ok(Some(Manifest {
        shown: seen.shown(),
        bytes,
        pod,
    }))
}

fn control_plane(
    host: &Host,
    apiserver: &Manifest,
    manager: Option<&Manifest>,
) -> Result<ControlPlaneFacts, InitError> {
    let admin_conf = files::read_optional(host.path(ADMIN_CONF))?;
    // It holds the administrator's key.
    let admin_conf = admin_conf.map(zeroize::Zeroizing::new);
    let mut facts = control_plane::read(&ControlPlaneFiles {
        apiserver: &apiserver.pod,
        controller_manager: manager.map(|manager| &manager.pod),
        admin_conf: admin_conf.as_ref().map(|bytes| bytes.as_slice()),
    });
    if let Some(path) = facts.certificate.clone() {
        let seen = host.path(&path);
        match files::read_optional(&seen)? {
            None => facts.notes.push(format!("{seen} does not exist")),
            Some(pem) => {
                if let Err(why) = facts.adopt_certificate(&pem) {
                    facts.notes.push(format!("{seen}: {why}"));
                }
            }
        }
    }
    Ok(facts)
}

fn with_etcd(
    host: &Host,
    manifest: &Manifest,
    hints: &HostHints<'_>,
    with_control_plane: bool,
) -> Result<HostReading, InitError> {
    let facts = etcd_facts(manifest, hints)?;
    let Translation {
        mut spec,
        mut notes,
    } = translate::of_etcd(&facts, with_control_plane);
    spec.etcd.static_pod = !with_control_plane && !hints.is_service;
    spec.etcd.resources = translate::resources(&manifest.bytes).unwrap_or_default();
    let setup = EtcdSetup::of_pod(manifest.shown.clone(), &manifest.pod);
    if let Some((setup, member)) = setup.zip(spec.member(&facts.name).cloned()) {
        pki::adopt_files(host, &setup, &member, &mut spec)?;
    }
    let mut shared_settings = shared_etcd_settings(&spec);
    let ca = adopt_ca(host, &facts, &mut spec)?;
    shared_settings.extend(ca.fingerprint.map(|fingerprint| ("pki.ca", fingerprint)));
    for member in &mut spec.members {
        if member.name == facts.name {
            locate(member, host);
            adopt_leaves(host, &facts, member, &mut notes)?;
        }
    }
    let neighbours = facts.before.iter().chain(&facts.after);
    Ok(HostReading {
        neighbours: neighbours.map(|other| other.name.clone()).collect(),
        hosts: vec![facts.name.to_string()],
        label: facts.name.to_string(),
        own: facts.name.clone(),
        host: host.clone(),
        has_etcd: true,
        is_service: hints.is_service,
        apiserver_pair: None,
        has_control_plane: false,
        admin_server: None,
        etcd_servers: Vec::new(),
        shared_settings,
        ca_key_is_missing: ca.key_is_missing,
        ca_notes: ca.notes,
        spec,
        notes,
        manifests: Vec::new(),
        certificates: 0,
    })
}

fn without_etcd(
    host: &Host,
    facts: &ControlPlaneFacts,
    hints: &HostHints<'_>,
) -> Result<HostReading, InitError> {
    let nothing = Overrides::default();
    let overrides = hints.overrides.unwrap_or(&nothing);
    let node = hints.node.clone().filter(|_| hints.is_certified);
    let name = node.or_else(|| overrides.name(facts.address.as_slice()).cloned());
    let name = name.ok_or_else(|| InitError::NoName {
        path: host
            .path(facts.certificate.as_deref().unwrap_or(Path::new("/")))
            .shown(),
        address: facts.address,
    })?;
    let address = facts.address;
    let address = address.or_else(|| overrides.addresses(Some(&name)).first().copied());
    let address = address.ok_or_else(|| InitError::Unsupported {
        path: host
            .path(Path::new(MANIFESTS).join("kube-apiserver.yaml"))
            .shown(),
        what: "--advertise-address is missing".to_owned(),
        fixes: vec![format!(
            "add --member {name}=10.0.0.11 to this command, with this host's address"
        )],
    })?;
    let mut spec = translate::of_control_plane(&name, address);
    for member in &mut spec.members {
        locate(member, host);
    }
    Ok(HostReading {
        hosts: vec![name.to_string()],
        label: name.to_string(),
        own: name,
        host: host.clone(),
        has_etcd: false,
        is_service: false,
        apiserver_pair: None,
        has_control_plane: false,
        admin_server: None,
        neighbours: Vec::new(),
        etcd_servers: Vec::new(),
        shared_settings: Vec::new(),
        ca_key_is_missing: true,
        ca_notes: Vec::new(),
        spec,
        notes: Vec::new(),
        manifests: Vec::new(),
        certificates: 0,
    })
}

/// Adopts the settings of the node's control plane.
fn add_control_plane(reading: &mut HostReading, facts: &ControlPlaneFacts) {
    reading.has_control_plane = true;
    let spec = &mut reading.spec;
    let mut own: Vec<IpAddr> = facts.address.into_iter().collect();
    for member in &mut spec.members {
        if member.name == reading.own {
            member.roles = roles(reading.has_etcd, true);
            own.extend(member.addresses());
        }
    }
    translate::add_control_plane(spec, facts, &own);
    reading.admin_server.clone_from(&facts.server);
    let shared_settings = [
        ("name", facts.cluster_name.clone()),
        (
            "kubernetes.version",
            facts.version.as_ref().map(ToString::to_string),
        ),
        ("kubernetes.imageRepository", facts.repository.clone()),
        (
            "networking.serviceSubnet",
            facts.service_subnet.as_ref().map(ToString::to_string),
        ),
        (
            "networking.podSubnet",
            facts.pod_subnet.as_ref().map(ToString::to_string),
        ),
        ("networking.dnsDomain", facts.dns_domain.clone()),
        ("apiserver.port", facts.port.map(|port| port.to_string())),
        (
            "apiserver.extraArgs",
            Some(format_args_sorted(&facts.extra_args)),
        ),
    ];
    let shared_settings = shared_settings.into_iter();
    reading
        .shared_settings
        .extend(shared_settings.filter_map(|(field, value)| Some((field, value?))));
    reading.etcd_servers.clone_from(&facts.etcd_servers);
    reading.notes.extend(facts.notes.iter().cloned());
}

fn etcd_facts(manifest: &Manifest, hints: &HostHints<'_>) -> Result<EtcdPodFacts, InitError> {
    etcd_pod::read(&manifest.pod, hints).map_err(|error| InitError::Unsupported {
        path: manifest.shown.clone(),
        what: error.what,
        fixes: error.fixes,
    })
}

/// Records in the cluster file how the member's host is reached.
fn locate(member: &mut MemberSpec, host: &Host) {
    match host {
        Host::Local => {}
        Host::Mounted(root) => member.root = Some(root.clone()),
        Host::Ssh(remote) => member.ssh = Some(remote.target().destination.clone()),
    }
}
