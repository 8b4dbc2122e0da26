//! What the running members will do at their next start, according to their manifests and units.
//!
//! Invariant: a configuration that can't be read is unknown, never safe.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::parallel_map;
use etcdha_inventory::matching::node_of_member;
use etcdha_inventory::{ConfigError, MemberConfig, read_pod};
use etcdha_manifest::bootstrap::{Bootstrap, FORCE_VARIABLE, forces_new_cluster};
use etcdha_model::etcd::ClusterView;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{MemberId, MemberSpec};
use etcdha_planner::guards::next_start::FORCE_RULE;

use crate::Cluster;
use crate::hosts::etcd_setup::pod::{self as etcd_pod, FoundEtcd};
use crate::hosts::etcd_setup::unit::{self as etcd_unit, EtcdUnit};
use crate::hosts::identity;

/// Reads the configuration of every member that answers and is in the cluster file.
pub(crate) fn observe_next_starts(
    spec: &Cluster,
    view: &ClusterView,
    backup_dir: &Path,
) -> Vec<MemberConfig> {
    let running = view.members.iter().filter(|listed| listed.status.is_ok());
    let declared = running.filter_map(|listed| Some((node_of_member(spec, listed)?, listed)));
    parallel_map(
        declared,
        |(member, listed)| match identity::ensure_running(spec, [member]) {
            Ok(()) => of_member(spec, member, listed.info.id, backup_dir),
            Err(_) => MemberConfig::unknown(member, listed.info.id),
        },
    )
}

/// Reads the configuration on a host that is known to be the member's.
pub(super) fn of_member(
    spec: &Cluster,
    member: &MemberSpec,
    id: MemberId,
    backup_dir: &Path,
) -> MemberConfig {
    let mut config = MemberConfig::unknown(member, id);
    config.is_reachable = true;
    if let Err(why) = read(&mut config, spec, member, backup_dir) {
        config.bootstrap = Bootstrap::Unknown(why);
    }
    config
}

fn read(
    config: &mut MemberConfig,
    spec: &Cluster,
    member: &MemberSpec,
    backup_dir: &Path,
) -> Result<(), String> {
    let node = spec.node(member);
    let unreadable = |error: FileError| format!("{error}: {}", error.source);
    if !spec.is_static_pod(member) {
        let unit = etcd_unit::find(&node, &spec.etcd.service.unit).map_err(unreadable)?;
        read_unit(config, &unit.ok_or("its unit was not found")?);
        return Ok(());
    }
    match etcd_pod::find(&node, backup_dir).map_err(unreadable)? {
        FoundEtcd::One(pod) if !pod.is_set_aside => {
            let file = ServiceFile {
                path: pod.path,
                mode: pod.mode,
                text: pod.text.into(),
            };
            read_pod(config, &file);
        }
        FoundEtcd::Unreadable(path, why) => return Err(format!("{}: {why}", path.display())),
        FoundEtcd::Several(paths) => {
            return Err(format!("{} manifests hold an etcd", paths.len()));
        }
        _ => return Err("it has no manifest".to_owned()),
    }
    Ok(())
}

fn read_unit(config: &mut MemberConfig, unit: &EtcdUnit) {
    config.bootstrap = Bootstrap::of_service(&unit.etcd);
    config.join_edit = unit.joining_edit();
    if forces_new_cluster(&unit.etcd) {
        let (path, setting) = match (&config.join_edit, unit.etcd.config_path()) {
            (_, Some(path)) => (path, "force-new-cluster"),
            (Ok(file), _) if unit.etcd.service.environment().contains_key(FORCE_VARIABLE) => {
                (file.path.clone(), FORCE_VARIABLE)
            }
            (Ok(file), _) => (file.path.clone(), "--force-new-cluster"),
            _ => (unit.path.clone(), "--force-new-cluster"),
        };
        config.errors.push(ConfigError {
            rule: FORCE_RULE.to_owned(),
            message: format!(
                "{}: with {setting}, each start removes all other members",
                path.display()
            ),
            fix: format!("remove {setting}"),
        });
    }
}
