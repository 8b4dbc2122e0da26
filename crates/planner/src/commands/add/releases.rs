//! Checks that a joining member's etcd release is compatible with the running ones. Pure.

use std::collections::BTreeSet;

use etcdha_inventory::joining::JoiningHost;
use etcdha_manifest::{ClusterState, render, render_unit};
use etcdha_model::etcd::ClusterView;
use etcdha_model::{
    ClusterSpec, EtcdVersion, FORGOTTEN_PROMOTIONS, MemberSpec, NodeName, Refusal, RefusalId,
    advice,
};

use super::facts::{Facts, newcomers};
use crate::Planning;
use crate::guards::releases::{
    self, end_downgrade_advice, forgotten_promotions, pending_downgrade, releases,
    require_supported,
};
use crate::member_files::{pod_config, unit_config};
use crate::request::{AddRequest, Query, ReleaseRequest};

/// The release that a joining member would start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JoiningRelease {
    /// The program on its host has said so.
    Installed(EtcdVersion),
    /// A static pod gets the cluster file's image, whose tag has to agree with its version. A service
    /// has this value if its program can't be asked.
    Declared(EtcdVersion),
}

impl JoiningRelease {
    pub(crate) fn of(
        spec: &ClusterSpec,
        member: &MemberSpec,
        installed: Option<EtcdVersion>,
    ) -> Self {
        match installed.filter(|_| !spec.is_static_pod(member)) {
            Some(release) => Self::Installed(release),
            None => Self::Declared(spec.etcd.version.clone()),
        }
    }

    fn release(&self) -> &EtcdVersion {
        let (Self::Installed(release) | Self::Declared(release)) = self;
        release
    }
}

/// Returns the hosts that are to join, each with its release.
fn joining<'a>(spec: &ClusterSpec, facts: &'a Facts) -> Vec<(&'a JoiningHost, JoiningRelease)> {
    let hosts = facts.joining.hosts.iter().filter_map(|host| {
        let installed = host
            .service
            .as_ref()
            .and_then(|service| service.release.clone());
        Some((
            host,
            JoiningRelease::of(spec, spec.member(&host.name)?, installed),
        ))
    });
    hosts.collect()
}

/// Checks the release of every host that is to join.
pub(super) fn check_hosts(spec: &ClusterSpec, facts: &Facts) -> Result<(), Refusal> {
    check_cluster(&facts.view)?;
    for (host, joining) in joining(spec, facts) {
        check_compatible(&host.name, &joining, &facts.view)?;
        let declared = &spec.etcd.version;
        let release = joining.release();
        if host.service.is_some()
            && host.inherited().is_none()
            && release.minor() != declared.minor()
        {
            let what = format!(
                "{} has etcd {release}, but would get the flags of {declared}",
                host.name
            );
            let fix = format!("set etcd.version to {release} in the cluster file");
            return Err(Refusal::new(RefusalId::VersionMismatch, what, fix));
        }
    }
    Ok(())
}

/// Checks that `member` could join with its release and the flags of the cluster file. `member replace`
/// calls this before it removes the old member.
///
/// # Errors
/// `version-mismatch`, `promotions-forgotten`, `manifest-impossible`.
pub(crate) fn check_can_join(
    spec: &ClusterSpec,
    member: &MemberSpec,
    installed: Option<EtcdVersion>,
    view: &ClusterView,
) -> Result<(), Refusal> {
    check_cluster(view)?;
    check_compatible(
        &member.name,
        &JoiningRelease::of(spec, member, installed),
        view,
    )?;
    let alone = vec![(member.etcd_name().to_owned(), spec.peer_url(member))];
    let state = ClusterState::New;
    let error = if spec.is_static_pod(member) {
        let rendered = render(&pod_config(spec, member, alone, state));
        rendered.err().map(|error| error.to_string())
    } else {
        let rendered = render_unit(&unit_config(spec, member, alone, state));
        rendered.err().map(|error| error.to_string())
    };
    let fix = advice!("correct the cluster file: {}", Query::Lint);
    error.map_or(Ok(()), |what| {
        Err(Refusal::new(RefusalId::ManifestImpossible, what, fix))
    })
}

fn check_cluster(view: &ClusterView) -> Result<(), Refusal> {
    require_supported(view)?;
    if let Some(target) = pending_downgrade(view) {
        let what = format!("a downgrade to etcd {target} is enabled and not finished");
        return Err(Refusal::new(
            RefusalId::VersionMismatch,
            what,
            end_downgrade_advice(),
        ));
    }
    Ok(())
}

/// etcd lets a member join if its minor release is the cluster's or the next one. But if etcd 3.6
/// joins members whose release forgets promotions, those members can't be upgraded to it.
fn check_compatible(
    name: &NodeName,
    found: &JoiningRelease,
    view: &ClusterView,
) -> Result<(), Refusal> {
    let Some(cluster) = releases(view).into_iter().next() else {
        return Ok(());
    };
    let joining = found.release();
    let (major, minor) = cluster.minor();
    if ![(major, minor), (major, minor + 1)].contains(&joining.minor()) {
        let (what, fix) = match found {
            JoiningRelease::Installed(_) => (
                format!("the cluster runs etcd {cluster}, but {name} has etcd {joining}"),
                advice!(
                    "install etcd {cluster} on {name}. If it is a member and has its data, it \
                     needs no replacement, only: {}",
                    ReleaseRequest::upgrade(&cluster)
                ),
            ),
            JoiningRelease::Declared(_) => (
                format!("the cluster runs etcd {cluster}, the cluster file asks for {joining}"),
                format!("set etcd.version to {cluster} in the cluster file").into(),
            ),
        };
        return Err(Refusal::new(RefusalId::VersionMismatch, what, fix));
    }
    let mut running = releases(view).into_iter();
    let forgets = running.find(|release| release.has_fault(FORGOTTEN_PROMOTIONS));
    let Some(forgets) = forgets.filter(|release| joining.minor() > release.minor()) else {
        return Ok(());
    };
    let what = format!(
        "members run etcd {forgets}, which does not record promotions where etcd {joining} looks for them, \
         so these members could not be upgraded to it"
    );
    let how = match found {
        JoiningRelease::Installed(_) => format!("install it on {name}"),
        JoiningRelease::Declared(_) => format!("set etcd.version to {forgets}"),
    };
    let fix = format!(
        "first {}; or grow with etcd {forgets}: {how}",
        releases::remedy()
    );
    Err(Refusal::new(RefusalId::PromotionsForgotten, what, fix))
}

/// A plan note, if the promotions will get in the way of a later upgrade.
pub(super) fn note(request: &Planning<AddRequest>, facts: &Facts) -> Option<String> {
    let mut running = releases(&facts.view);
    let new = joining(&request.spec, facts).into_iter();
    running.extend(new.map(|(_, joining)| joining.release().clone()));
    forgotten_promotions(&running)
}

/// Describes for a plan which releases were compared.
pub(super) fn checked(spec: &ClusterSpec, facts: &Facts) -> Option<String> {
    let running = releases(&facts.view).into_iter().next()?;
    let mut others = BTreeSet::new();
    for (host, joining) in joining(spec, facts) {
        if host.service.is_some() && matches!(joining, JoiningRelease::Declared(_)) {
            return Some(format!("etcd {running} on the members"));
        }
        others.extend((*joining.release() != running).then(|| joining.release().to_string()));
    }
    Some(if others.is_empty() {
        format!("etcd {running}")
    } else {
        format!(
            "etcd {running}, joined by {}",
            Vec::from_iter(others).join(" and ")
        )
    })
}

/// Applies the guards that need nothing from the new hosts.
pub(super) fn try_guards(
    request: &Planning<AddRequest>,
    view: &ClusterView,
) -> Result<(), Refusal> {
    check_cluster(view)?;
    let spec = &request.spec;
    for member in newcomers(request, spec, view)
        .into_iter()
        .filter(|member| spec.is_static_pod(member))
    {
        check_compatible(&member.name, &JoiningRelease::of(spec, member, None), view)?;
    }
    Ok(())
}
