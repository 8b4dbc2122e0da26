//! What the running members will do at their next start, according to their manifests and units.
//!
//! Invariant: a configuration that can't be read is unknown, never safe.

use std::path::Path;

use etcdha_clients::etcd::ClusterView;
use etcdha_host::files::FileError;
use etcdha_host::parallel_map;
use etcdha_inventory::matching::node_of_member;
use etcdha_inventory::{ConfigError, EtcdSetup, MemberConfig};
use etcdha_manifest::bootstrap::{
    Bootstrap, FORCE_VARIABLE, forces_new_cluster, joining_pod, joining_service,
};
use etcdha_manifest::lint::errors_of_running;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{MemberId, MemberSpec};
use etcdha_plan::{FileExpectation, WriteFile};
use etcdha_planner::guards::next_start::FORCE_RULE;

use crate::node::etcd_setup::pod::{self as etcd_pod, EtcdPod, FoundEtcd};
use crate::node::etcd_setup::unit::{self as etcd_unit, EtcdUnit};
use crate::{Cluster, node};

/// Reads the configuration of every member that answers and is in the cluster file.
pub(crate) fn observe_next_starts(
    spec: &Cluster,
    view: &ClusterView,
    backup_dir: &Path,
) -> Vec<MemberConfig> {
    let running = view.members.iter().filter(|it| it.status.is_ok());
    let declared = running.filter_map(|listed| Some((node_of_member(spec, listed)?, listed)));
    parallel_map(
        declared,
        |(member, listed)| match node::identity::ensure_running(spec, [member]) {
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
        FoundEtcd::One(pod) if !pod.is_set_aside => read_pod(config, &pod),
        FoundEtcd::Unreadable(path, why) => return Err(format!("{}: {why}", path.display())),
        FoundEtcd::Several(paths) => {
            return Err(format!("{} manifests hold an etcd", paths.len()));
        }
        _ => return Err("it has no manifest".to_owned()),
    }
    Ok(())
}

pub(crate) fn read_pod(config: &mut MemberConfig, pod: &EtcdPod) {
    config.bootstrap = Bootstrap::of_pod(&pod.text);
    config.join_edit = joining_pod(&pod.text).map(|new| edit(&pod.path, pod.mode, &pod.text, new));
    let file = pod.path.display().to_string();
    let Ok(parsed) = StaticPod::parse(pod.text.as_bytes()) else {
        return;
    };
    config.pod = EtcdSetup::of_pod(pod.path.clone(), &parsed);
    let findings = errors_of_running(&file, parsed).into_iter();
    let errors = findings.map(|finding| ConfigError {
        rule: finding.rule.id.to_owned(),
        message: format!("{file}:{}: {}", finding.location.line, finding.message),
        fix: finding.fix,
    });
    config.errors = errors.collect();
}

fn read_unit(config: &mut MemberConfig, unit: &EtcdUnit) {
    config.bootstrap = Bootstrap::of_service(&unit.etcd);
    config.join_edit = joining_unit(unit);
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

/// Returns the edit that stops a member's unit from bootstrapping a cluster, or why there is none.
pub(crate) fn joining_unit(unit: &EtcdUnit) -> Result<WriteFile, String> {
    let (file, new) = joining_service(&unit.etcd)?;
    Ok(edit(&file.path, file.mode, &file.text, new))
}

fn edit(path: &Path, mode: u32, old: &str, contents: String) -> WriteFile {
    let name = path.file_name().unwrap_or_default().display();
    WriteFile {
        what: format!("{name} (state: existing)"),
        path: path.to_owned(),
        mode,
        contents,
        expect: FileExpectation::of_text(old),
        starts: None,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use etcdha_examples::{spec_of, view};
    use etcdha_planner::examine::next_start::warnings;
    use etcdha_planner::guards::next_start::ensure_no_lint_errors;

    /// kubeadm's first member on m1, with one more flag.
    pub(crate) fn first_member(id: u64, flag: &str) -> MemberConfig {
        let text = include_str!("../../../../tests/data/manifests/etcd-kubeadm-1.20.yaml");
        let name = "    - --name=";
        let mut config = MemberConfig::unknown(&spec_of(3).members[0], MemberId(id));
        config.is_reachable = true;
        read_pod(
            &mut config,
            &EtcdPod {
                path: "/etc/kubernetes/manifests/etcd.yaml".into(),
                text: text.replace(name, &format!("    - --{flag}\n{name}")),
                ..EtcdPod::default()
            },
        );
        config
    }

    #[test]
    fn a_leftover_force_new_cluster_is_refused_unless_ignored() {
        ensure_no_lint_errors(&[first_member(1, "initial-cluster-state=existing")], &[]).unwrap();
        let forced = [first_member(1, "force-new-cluster")];
        let refusal = ensure_no_lint_errors(&forced, &["M069".into()]).unwrap_err();
        assert!(refusal.fix.contains("force-new-cluster"), "{refusal:?}");
        assert!(refusal.fix.ends_with("--ignore-lint M068"), "{refusal:?}");
        ensure_no_lint_errors(&forced, &["M068".into()]).unwrap();
    }

    #[test]
    fn status_warns_only_if_there_are_other_members() {
        let problems = |members: &[(u64, bool)], flag| {
            let (problems, _) = warnings(&spec_of(3), &view(members), &[first_member(1, flag)]);
            etcdha_planner::findings::lines(&problems)
        };
        let three = [(1, true), (2, true), (3, true)];
        assert_eq!(problems(&three[..1], "force-new-cluster"), [""; 0]);
        assert_eq!(problems(&three, "initial-cluster-state=existing"), [""; 0]);
        let found = problems(&three, "force-new-cluster");
        assert!(found[0].contains("force-new-cluster"), "{found:?}");
        assert!(found[1].contains("etcdha member add m1"), "{found:?}");
        let found = problems(&three[..2], "initial-cluster-state=new");
        assert!(found[0].contains("add a third member"), "{found:?}");
    }
}
