//! Reads what a restore takes from the snapshot because no event reports it.

use std::collections::BTreeSet;

use etcdha_clients::etcd::{self, ClusterAccess, Connection, Versions};
use etcdha_formats::snapshot::segments::Settings;
use etcdha_model::EtcdVersion;
use etcdha_model::etcd::ClusterError;

use crate::save::{SaveRequest, run_blocking};

pub(super) async fn read(
    access: &ClusterAccess,
    save: &SaveRequest,
) -> Result<Settings, ClusterError> {
    let view = etcd::observe(access).await?;
    let mut settings = Settings::new();
    let mut add = |name: &str, value: String| settings.insert(name.to_owned(), value);
    let voters = view.voters().map(|it| (it.info.id, &it.info.peer_urls));
    let voters = voters.map(|(id, urls)| {
        let urls = Vec::from_iter(urls.iter().map(ToString::to_string));
        format!("{id}={}", urls.join("+"))
    });
    add(
        "members",
        Vec::from_iter(BTreeSet::from_iter(voters)).join(","),
    );
    // A downgrade leaves its mark in the database until the last member runs the older release.
    let releases = view.voters().map(|member| {
        let status = member.status.as_ref().ok()?;
        let release = status.version.parse::<EtcdVersion>().ok()?;
        Some((release.minor(), status.downgrade.is_some()))
    });
    if let Some(releases) = releases.collect::<Option<BTreeSet<_>>>() {
        add("members' releases", format!("{releases:?}"));
    }
    if let Some(member) = view.voters().find(|member| member.status.is_ok())
        && let Ok(Versions { cluster, .. }) = Versions::of(&member.info, access).await
    {
        add("cluster version", format!("{}.{}", cluster.0, cluster.1));
        if cluster >= (3, 5) {
            let connection = Connection::to_any(&access.endpoints, access).await?;
            let (is_on, revision) = connection.auth_status().await?;
            add("users and roles", format!("{is_on} {revision}"));
        }
    }
    let recipients = &save.encoding.recipients;
    add("recipients", format!("{recipients:?}"));
    if !recipients.is_empty() {
        let hosts = save.hosts.clone();
        settings.extend(run_blocking(move || hosts.files_in_use()).await);
    }
    Ok(settings)
}

/// Returns the names of the settings that a snapshot may lack. `before` was read before it was
/// saved. A setting that was unknown then may have changed, and one that is unknown now has to wait.
pub(super) fn changed<'a>(before: &Settings, now: &'a Settings) -> Vec<&'a str> {
    let differs = |(name, value): &(&String, &String)| before.get(*name) != Some(*value);
    let changed = now.iter().filter(differs);
    changed.map(|(name, _)| name.as_str()).collect()
}
