//! Collects certificates, CA keys, clocks and processes, from files and ssh alone.

use std::sync::Arc;
use std::time::Duration;

use etcdha_host::Observation;
use etcdha_host::files::FileError;
use etcdha_host::node::{Node, Process};
use etcdha_host::{parallel_map, probe, stat, systemd};
use etcdha_inventory::Part;
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::certificate_files::{
    APISERVER, CertificateFiles, CertificateUse, ETCD, KUBELET, Program,
};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{MemberSpec, NodeName, Role};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::{ca_paths_of, key_beside};
use etcdha_planner::loss::data::{is_removed, latest_membership};
use etcdha_planner::member_files::ca_in;
use etcdha_steps::Starter;
use jiff::{SignedDuration, Timestamp};

use crate::apiserver::nodes::find_manifest;
use crate::certs::inventory::read_certificate_files;
use crate::certs::issuing::{lifetime, load_authority};
use crate::hosts::ca_location::{ca_files, is_reachable};
use crate::hosts::etcd_setup::{find_process, read_setup};
use crate::hosts::files_in_use::with_files_in_use;
use crate::hosts::identity;
use crate::hosts::static_pods::StaticPods;
use crate::hosts::survey::{Reader, Survey};
use crate::{Cluster, ObserveError};

/// How exactly the start of a process can be compared with the time of a file.
const START_PRECISION: SignedDuration = SignedDuration::from_secs(3);

/// Begins an observation for the plan of a renewal or a rotation.
pub(super) fn observation(spec: &Cluster) -> Arc<Observation> {
    let survey = Survey::of(&[Part::Etcd, Part::Certificates, Part::Rotation, Part::Runs]);
    survey.with(Reader::Renewal).begin_on_all_hosts(spec)
}

/// Makes the reads of [`observe`] in a survey.
pub(crate) fn read_ahead(spec: &Cluster, member: &MemberSpec) -> Result<(), ObserveError> {
    let spec = &with_files_in_use(spec.clone());
    let mut found = CertificateUse {
        stored: read_certificate_files(spec)?,
        ..CertificateUse::default()
    };
    for (name, program) in programs(spec, member, &found.stored, SignedDuration::ZERO)? {
        found.programs.insert((member.name.clone(), name), program);
    }
    Ok(load_authorities(&mut found, spec, &[member], None)?)
}

/// Observes all nodes that can be reached.
///
/// # Errors
/// A file can't be read, or a host is another one.
pub fn observe(spec: &Cluster, passphrase: Option<&str>) -> Result<CertificateUse, ObserveError> {
    let _observation = observation(spec);
    // A host that is down is left out, but one that is another machine is a mistake in the file.
    let answer = parallel_map(&spec.members, |it| {
        spec.node(it).host.login_error().is_none()
    });
    identity::ensure(
        spec,
        spec.members
            .iter()
            .zip(answer)
            .filter_map(|(it, answers)| answers.then_some(it)),
    )?;
    let mut observed = CertificateUse {
        stored: read_certificate_files(spec)?,
        now: Timestamp::now(),
        unreached: spec
            .all_but_workers()
            .filter_map(|member| {
                Some((member.name.clone(), identity::ensure(spec, [member]).err()?))
            })
            .collect(),
        returned: super::requests::read_returned(spec)?,
        ca_validity: lifetime("pki.caValidity", spec.pki.ca_validity.as_deref())?,
        leaf_validity: lifetime("pki.leafValidity", spec.pki.leaf_validity.as_deref())?,
        ..CertificateUse::default()
    };
    let reachable = Vec::from_iter(
        spec.members
            .iter()
            .filter(|it| !observed.stored.unreachable.contains(&it.name)),
    );
    if reachable.iter().all(|it| it.is_worker()) {
        identity::ensure(spec, spec.all_but_workers())?;
    }
    let seen = parallel_map(&reachable, |member| {
        let host = spec.host(member);
        if !host.can_run() {
            return Ok((None, Vec::new()));
        }
        let ahead = SignedDuration::from_secs(probe::clock(&host)?.ahead / 1000);
        Ok::<_, ObserveError>((
            Some(ahead),
            programs(spec, member, &observed.stored, ahead)?,
        ))
    });
    for (member, seen) in reachable.iter().zip(seen) {
        let (ahead, programs) = seen?;
        observed.clocks.push((member.name.clone(), ahead));
        for (name, program) in programs {
            observed
                .programs
                .insert((member.name.clone(), name), program);
        }
    }
    observed.former_members = former_members(&observed, spec)?;
    load_authorities(&mut observed, spec, &reachable, passphrase)?;
    Ok(observed)
}

/// Returns the nodes with a stopped etcd that the databases show to have been removed.
/// The members can't be asked for that while their certificates are expired.
fn former_members(found: &CertificateUse, spec: &Cluster) -> Result<Vec<NodeName>, FileError> {
    let mut databases = Vec::new();
    let mut stopped = Vec::new();
    for ((name, _), program) in &found.programs {
        let Some((member, setup)) = spec.member(name).zip(program.setup.as_ref()) else {
            continue;
        };
        let node = spec.node(member);
        if program.processes.is_empty()
            && let Some((id, _)) = node.log_identity(&setup.log_dir(spec, name))?
        {
            stopped.push((name.clone(), id));
        }
        databases.push((node, setup.database(spec, name)));
    }
    if stopped.is_empty() {
        return Ok(Vec::new());
    }
    let stored = parallel_map(&databases, |(node, path)| node.stored_cluster(path));
    let stored = stored.into_iter().collect::<Result<Vec<_>, _>>()?;
    let membership = latest_membership(stored.iter().flatten());
    stopped.retain(|(_, id)| is_removed(membership, *id));
    Ok(stopped.into_iter().map(|(name, _)| name).collect())
}

fn load_authorities(
    found: &mut CertificateUse,
    spec: &Cluster,
    members: &[&MemberSpec],
    passphrase: Option<&str>,
) -> Result<(), FileError> {
    let (declared, directory) = (ca_files(&spec.pki), &spec.pki.host_dir);
    let mut pairs = Vec::new();
    if is_reachable(spec, &declared.key) {
        pairs.push([declared.cert, declared.key].map(|it| spec.hosts.resolve(&it)));
    }
    for node in spec.nodes(members.iter().copied().filter(|it| !it.is_worker())) {
        pairs.push(
            [
                ca_in(directory, spec),
                directory.join(ca_paths_of(&spec.pki).key),
            ]
            .map(|it| node.path(it)),
        );
        let of_kubernetes = found.stored.signing_authorities.get(&node.name);
        for pair in of_kubernetes.into_iter().flatten() {
            pairs.push(pair.each_ref().map(|it| node.path(it)));
        }
    }
    // A separate CA for peers is known only from the members' flags.
    for ((name, _), program) in &found.programs {
        let setup = program.setup.as_ref();
        let own_ca = setup.and_then(|setup| {
            setup
                .file("peer-trusted-ca-file")
                .filter(|path| setup.ca() != Some(path))
        });
        if let Some((member, cert)) = spec.member(name).zip(own_ca) {
            let node = spec.node(member);
            pairs.push([node.path(cert), node.path(key_beside(cert))]);
        }
    }
    for [cert, key] in pairs {
        if stat::exists(&key)? {
            match load_authority(&cert, &key, passphrase) {
                Ok(authority) => found.authorities.push(Arc::new(authority)),
                Err(why) => found.key_errors.push(why),
            }
        }
    }
    Ok(())
}

fn programs(
    spec: &Cluster,
    member: &MemberSpec,
    inventory: &CertificateFiles,
    ahead: SignedDuration,
) -> Result<Vec<(&'static str, Program)>, ObserveError> {
    let node = spec.node(member);
    let mut programs = find_programs(spec, member, inventory)?;
    programs.extend(other_pods(&node, inventory)?);
    let now = Timestamp::now() + ahead + START_PRECISION;
    for file in inventory
        .on(&member.name)
        .filter(|file| !file.readers.is_empty())
    {
        let has_ca = file.certificates().any(CertificateFacts::is_ca);
        // A kubelet writes its own files while it runs.
        let has_leaf = !file.is_kubelets_own() && !file.certificates().all(CertificateFacts::is_ca);
        let modified = node.modified(&file.path)?;
        let modified = modified.and_then(|time| Timestamp::try_from(time).ok());
        let age = modified.and_then(|time| Duration::try_from(now - time).ok());
        for (name, program) in &mut programs {
            if file.readers.contains(name) && age.is_some_and(|age| age.as_secs() < program.age) {
                program.has_outdated_ca |= has_ca;
                program.has_outdated_leaf |= has_leaf;
            }
        }
    }
    Ok(programs)
}

/// Returns the static pods that are not ours, read a certificate, and can be seen to run. The member of
/// another etcd is left out, because nothing is known of its quorum.
fn other_pods(
    node: &Node,
    inventory: &CertificateFiles,
) -> Result<Vec<(&'static str, Program)>, FileError> {
    let mut found = Vec::new();
    for ((on, name), pod) in &inventory.other_pods {
        let Some((process_name, container)) = pod.main_container() else {
            continue;
        };
        if *on != node.name || pod.runs_etcd() {
            continue;
        }
        let mut processes = node.processes(process_name)?;
        processes.retain(|it| it.container.as_ref().is_some_and(|it| it.name == container));
        if !processes.is_empty() {
            let starter = Starter::Manifest(pod.manifest.clone());
            found.push((*name, program(starter, &processes)));
        }
    }
    Ok(found)
}

fn find_programs(
    spec: &Cluster,
    member: &MemberSpec,
    inventory: &CertificateFiles,
) -> Result<Vec<(&'static str, Program)>, ObserveError> {
    let (node, mut starters, mut found) = (spec.node(member), Vec::new(), Vec::new());
    let mut kubeconfigs = inventory.on(&member.name).filter(|it| it.is_kubeconfig);
    let has_joined = kubeconfigs.any(|file| file.readers.contains(&KUBELET));
    if has_joined && systemd::is_controllable(&node.host)? {
        starters.push((KUBELET, Starter::Unit(KUBELET.to_owned())));
    }
    if let FoundManifest::One(manifest) = find_manifest(&node, member, spec)? {
        starters.push((APISERVER, Starter::Manifest(manifest.path)));
    }
    let pods = StaticPods::read(&node)?;
    for component in [Component::ControllerManager, Component::Scheduler] {
        let path = pods.path_of(component);
        if stat::exists(node.path(&path))? {
            starters.push((component.name(), Starter::Manifest(path)));
        }
    }
    for (name, starter) in starters {
        found.push((name, program(starter, &node.processes(name)?)));
    }
    if let Some(setup) =
        read_setup(spec, member, &node)?.filter(|_| member.roles.contains(&Role::Etcd))
    {
        let process = find_process(&setup, &node)?.map(|(it, _)| it);
        // A removed member keeps its unit. Started without data, it could form a second cluster.
        if process.is_none() && !stat::exists(node.path(setup.log_dir(spec, &node.name)))? {
            return Ok(found);
        }
        let starter = match &setup.service {
            Some(etcd) => Starter::Unit(etcd.service.specifiers.unit.clone()),
            None => Starter::Manifest(setup.path.clone()),
        };
        let mut etcd = program(starter, process.as_slice());
        etcd.setup = Some(setup);
        found.push((ETCD, etcd));
    }
    Ok(found)
}

fn program(starter: Starter, processes: &[Process]) -> Program {
    Program {
        starter,
        has_outdated_ca: false,
        has_outdated_leaf: false,
        setup: None,
        age: processes
            .iter()
            .filter_map(|it| it.age_seconds)
            .max()
            .unwrap_or(0),
        processes: processes.iter().map(|it| (it.pid, it.started)).collect(),
    }
}
