//! Collects the facts for an upgrade of Kubernetes. It changes nothing.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::{
    ApiAccess, ApiError, LivePod, exhausted_budgets, live_pods, removed_apis_in_use,
    some_nodes_that_take,
};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::{Node, service_file};
use etcdha_host::{kubeadm, parallel_map, program};
use etcdha_inventory::node_setup::{
    InstalledProgram, ProgramOwner, SetupPart, UpgradeFacts, UpgradeHost, UpgradedComponent,
    Workloads,
};
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_inventory::{Fact, Part};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_manifest::kubeadm::repository::minor_releases;
use etcdha_model::kubernetes::DEPLOYMENTS;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{KubernetesVersion, MemberSpec};
use etcdha_planner::commands::apply::clients::api_of;
use etcdha_planner::commands::apply::facts::no_apiserver;
use etcdha_planner::commands::apply::masters::not_rendered;
use etcdha_planner::commands::apply::upgrade::{Due, configuration_for};
use etcdha_planner::commands::apply::{ApplyFacts, order};
use etcdha_planner::commands::needs_of_turns;
use etcdha_steps::{InstallRelease, PackageManager};
use serde_json::Value;

use super::{ApplyRequest, newcomers, observe};
use crate::collect::{Purpose, Sources, collect};
use crate::hosts::survey::{Reader, Survey};
use crate::hosts::{components, kubelet};
use crate::{Cluster, ObserveError, cert_lifetime};

/// The commands that name the package of a file, before a colon.
const OWNER_QUERIES: [(PackageManager, &[&str]); 2] = [
    (PackageManager::AptGet, &["dpkg-query", "--search"]),
    (
        PackageManager::Dnf,
        &["rpm", "--query", "--queryformat=%{NAME}:\\n", "--file"],
    ),
];

/// The directories with the files that name repositories, and the endings of the files that count.
const REPOSITORIES: [(&str, &[&str]); 3] = [
    ("/etc/apt", &["sources.list"]),
    ("/etc/apt/sources.list.d", &[".list", ".sources"]),
    ("/etc/yum.repos.d", &[".repo"]),
];

/// Adds those of the parts that belong to an upgrade, and the inventory that its turns need.
pub(super) async fn add(
    request: &ApplyRequest,
    parts: &[SetupPart],
    observed: &mut ApplyFacts,
) -> Result<(), ObserveError> {
    let spec = &request.spec;
    let facts = observed
        .nodes
        .as_ref()
        .filter(|_| parts.contains(&SetupPart::Upgrade));
    let Some((facts, due)) = facts.and_then(|facts| Some((facts, Due::of(spec, facts)?))) else {
        return Ok(());
    };
    let for_turns = [&order::NEEDS[..], &needs_of_turns(), &[Part::Releases]].concat();
    let mut survey = Survey::of(&for_turns).with(Reader::Upgrade);
    if parts.contains(&SetupPart::Renewal) {
        survey.parts.push(Part::Certificates);
        survey = survey.with(Reader::Renewal);
    }
    let _observation = survey.begin_or_add(spec, &spec.members);
    let access = observe::access(request, facts)?;
    let unanswered = |error: ApiError| no_apiserver(&[error.to_string()]);
    let coredns = format!("{DEPLOYMENTS}/coredns");
    let (open_nodes, coredns) = tokio::try_join!(
        some_nodes_that_take(&access, &Value::Null, due.batch_size(spec) + 1),
        access.object(&coredns),
    )
    .map_err(unanswered)?;
    let mut nodes = Vec::from_iter(facts.masters());
    nodes.extend(due.nodes().filter(|node| node.member.is_worker()));
    let hosts = parallel_map(nodes, |node| {
        Ok::<_, ObserveError>((node.member.name.clone(), host(request, facts, &due, node)?))
    });
    let mut found = UpgradeFacts {
        hosts: hosts.into_iter().collect::<Result<_, _>>()?,
        images: None,
        open_nodes,
        has_coredns: coredns.is_some(),
    };
    let has_new_kubeadm = |master: &&NodeFacts| {
        let kubeadm = found.hosts[&master.member.name].programs.get("kubeadm");
        kubeadm.is_some_and(|it| it.release.as_ref() == Some(due.to))
    };
    if let Some(master) = facts.masters().find(has_new_kubeadm) {
        let config = configuration(request, facts, master, due.to)?;
        let images = kubeadm::images(&spec.host(&master.member), &config);
        found.images =
            Some(images.map_err(|error| not_rendered(&master.member.name, &why(&error)))?);
    }
    observed.setup.upgrade = Fact::Known(found);
    if parts.contains(&SetupPart::Workloads) {
        let found = Box::pin(workloads(request, facts, &access, due.to)).await;
        observed.setup.workloads = Fact::Known(found.map_err(unanswered)?);
    }
    if parts.contains(&SetupPart::Renewal) {
        let passphrase = request.add.passphrase.as_deref().map(String::as_str);
        observed.setup.renewal = Fact::Known(cert_lifetime::observe(spec, passphrase)?);
    }
    let etcd = request.etcd()?;
    let sources = Sources {
        cluster_file: Some(&request.file),
        ..Sources::for_change(Purpose::Change, &request.add, &etcd)
    };
    observed.inventory = collect(sources, &for_turns).with_etcd()?;
    Ok(())
}

/// Makes the reads of [`add`] in a survey.
pub(crate) fn read_ahead(spec: &Cluster, member: &MemberSpec) {
    let node = spec.node(member);
    let _ = repositories(&node);
    let programs = parallel_map(InstallRelease::PROGRAMS, |name| installed(&node, name));
    if member.is_worker() {
        return;
    }
    let mut programs = programs.into_iter().flatten().flatten();
    if let Some(kubeadm) = programs.find(|it| it.path.ends_with("kubeadm")) {
        let previous = InstallRelease::previous(&kubeadm.path);
        let _ = kubeadm::release_of(&node.host, &previous.to_string_lossy());
    }
    for component in Component::ALL {
        let _ = node.processes(component.name());
        let _ = components::observe(&node, component);
    }
}

fn why(error: &FileError) -> String {
    format!("{error}: {}", error.source)
}

/// Returns the file with which kubeadm renders a master's pods for a release.
fn configuration(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    master: &NodeFacts,
    release: &KubernetesVersion,
) -> Result<String, ObserveError> {
    let config = configuration_for(facts, release)?;
    Ok(newcomers::file_for_rendering(
        request, facts, &config, master,
    ))
}

fn host(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    due: &Due<'_>,
    subject: &NodeFacts,
) -> Result<UpgradeHost, ObserveError> {
    let node = request.spec.node(&subject.member);
    let mut host = UpgradeHost::default();
    for name in InstallRelease::PROGRAMS {
        host.programs
            .extend(installed(&node, name)?.map(|found| (name, found)));
    }
    host.repositories = repositories(&node)?;
    let is_behind = due
        .control_planes
        .iter()
        .any(|it| it.member.name == node.name);
    let (Some(kubeadm), true) = (host.programs.get("kubeadm"), is_behind) else {
        return Ok(host);
    };
    let render = |program: &Path, release| {
        let config = configuration(request, facts, subject, release)?;
        let paths = Component::ALL.map(Component::manifest);
        let rendered =
            kubeadm::render_control_plane(&node.host, &program.to_string_lossy(), &config, &paths);
        Ok::<_, ObserveError>(rendered.map_err(|error| not_rendered(&node.name, &why(&error)))?)
    };
    let from = subject.releases.iter().flatten().min().unwrap_or(due.to);
    // Only the kubeadm that has written a manifest shows exactly what was changed by hand.
    let previous = InstallRelease::previous(&kubeadm.path);
    let has_previous = kubeadm::release_of(&node.host, &previous.to_string_lossy())?
        .is_some_and(|release| release.minor() == from.minor());
    let old = render(
        if has_previous {
            &previous
        } else {
            &kubeadm.path
        },
        from,
    )?;
    let new = if kubeadm.release.as_ref() == Some(due.to) {
        render(&kubeadm.path, due.to)?
    } else {
        old.clone()
    };
    for (component, rendered) in Component::ALL.into_iter().zip(old.into_iter().zip(new)) {
        let processes = node.processes(component.name())?;
        host.components.push(UpgradedComponent {
            facts: components::observe(&node, component)?,
            processes: processes.iter().map(|process| process.pid).collect(),
            rendered: rendered.into(),
        });
    }
    Ok(host)
}

fn installed(node: &Node, name: &str) -> Result<Option<InstalledProgram>, FileError> {
    let mut path = None;
    if name == "kubelet" {
        let command = kubelet::service(node)?.command();
        path = command
            .first()
            .map(PathBuf::from)
            .filter(|it| it.is_absolute() && it.ends_with(name));
    }
    let Some(path) = path.or(kubeadm::find(&node.host, name)?) else {
        return Ok(None);
    };
    let release_at = |path: &Path| kubeadm::release_of(&node.host, &path.to_string_lossy());
    let mut owner = ProgramOwner::Nobody;
    for (manager, query) in OWNER_QUERIES {
        match kubeadm::is_in_package(&node.host, query, &path.to_string_lossy(), name)? {
            Some(true) => owner = ProgramOwner::Package(manager),
            Some(false) => owner = ProgramOwner::OtherPackage,
            None => {}
        }
    }
    let staged = InstallRelease::staged(&path);
    let file = program::digest(node.path(&staged))?.zip(node.mode(&staged)?);
    Ok(Some(InstalledProgram {
        release: release_at(&path)?,
        owner,
        staged: file
            .map(|file| Ok::<_, FileError>((release_at(&staged)?, file)))
            .transpose()?,
        path,
    }))
}

fn repositories(node: &Node) -> Result<Vec<ServiceFile>, FileError> {
    let mut found = Vec::new();
    for (directory, endings) in REPOSITORIES {
        for name in files::list(node.path(directory))? {
            if endings.iter().any(|ending| name.ends_with(ending)) {
                found.extend(service_file(node, &Path::new(directory).join(name))?);
            }
        }
    }
    found.retain(|file| !minor_releases(&file.text).is_empty());
    Ok(found)
}

async fn workloads(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    access: &ApiAccess,
    to: &KubernetesVersion,
) -> Result<Workloads, ApiError> {
    let (exhausted_budgets, mut pods) =
        tokio::try_join!(exhausted_budgets(access), live_pods(access))?;
    pods.retain(LivePod::lacks_controller);
    let mut removed_apis = BTreeSet::new();
    // An apiserver that has the new release knows those APIs no more, and it may be down.
    for master in facts
        .masters()
        .filter(|it| it.releases[0].as_ref() != Some(to))
    {
        let url = api_of(&request.spec, &master.member, &facts.source).url;
        match removed_apis_in_use(
            &ApiAccess {
                url,
                ..access.clone()
            },
            to,
        )
        .await
        {
            // The planner refuses that, and says why.
            Err(ApiError::NoResponse(_)) => {}
            found => removed_apis.extend(found?),
        }
    }
    Ok(Workloads {
        exhausted_budgets,
        bare_pods: pods.into_iter().map(|pod| (pod.name, pod.node)).collect(),
        removed_apis: removed_apis.into_iter().collect(),
    })
}
