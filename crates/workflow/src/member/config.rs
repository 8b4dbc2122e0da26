//! What the running members will do at their next start, according to their manifests and units.
//!
//! Invariant: a configuration that can't be read is unknown, never safe.

use std::path::Path;

use etcdha_clients::etcd::{ClusterView, MemberView};
use etcdha_host::files::FileError;
use etcdha_host::parallel_map;
use etcdha_manifest::bootstrap::{
    Bootstrap, FORCE_VARIABLE, forces_new_cluster, joining_pod, joining_service,
};
use etcdha_manifest::lint::errors_of_running;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{ClusterSpec, MemberId, MemberSpec, NodeName, RefusalId};
use etcdha_plan::{FileExpectation, WriteFile};

use crate::Cluster;
use crate::cluster::matching::is_listed_as;
use crate::findings::{Danger, Finding, FindingId};
use crate::node::etcd_setup::EtcdSetup;
use crate::node::etcd_setup::pod::{self as etcd_pod, EtcdPod, FoundEtcd};
use crate::node::etcd_setup::unit::{self as etcd_unit, EtcdUnit};
use crate::rolling::FORCE_RULE;
use crate::{Refusal, node};

/// The configuration of a running member.
#[derive(Clone, Debug)]
pub struct MemberConfig {
    pub node: NodeName,
    pub id: MemberId,
    /// Whether its host is reachable from here.
    pub is_reachable: bool,
    /// What it does on an empty disk.
    pub bootstrap: Bootstrap,
    /// The edit that stops it from bootstrapping a cluster, or why there is none.
    pub join_edit: Result<WriteFile, String>,
    /// Its static pod, which restarts when its file changes. A service has none, and reads its files
    /// at the next start.
    pub(crate) pod: Option<EtcdSetup>,
    /// The errors that `manifest lint` finds.
    pub errors: Vec<ConfigError>,
}

/// An error in a member's configuration.
#[derive(Clone, Debug)]
pub struct ConfigError {
    /// The lint rule's ID.
    pub rule: &'static str,
    /// The file, and what is wrong there.
    pub message: String,
    /// What to do.
    pub fix: String,
}

/// Reads the configuration of every member that answers and is in the cluster file.
pub fn observe(spec: &Cluster, view: &ClusterView, backup_dir: &Path) -> Vec<MemberConfig> {
    let running = view.members.iter().filter(|it| it.status.is_ok());
    let declared = running.filter_map(|listed| {
        let mut nodes = spec.etcd_members();
        Some((nodes.find(|it| is_listed_as(spec, it, listed))?, listed))
    });
    parallel_map(declared, |(member, listed): (&MemberSpec, &MemberView)| {
        let mut config = MemberConfig::unknown(member, listed.info.id);
        if node::identity::ensure_running(spec, [member]).is_ok() {
            config.is_reachable = true;
            if let Err(why) = config.read(spec, member, backup_dir) {
                config.bootstrap = Bootstrap::Unknown(why);
            }
        }
        config
    })
}

impl MemberConfig {
    pub(crate) fn unknown(member: &MemberSpec, id: MemberId) -> Self {
        let node = &member.name;
        let why = format!("its host can't be reached; run `etcdha member add {node}` there");
        Self {
            node: member.name.clone(),
            id,
            is_reachable: false,
            bootstrap: Bootstrap::Unknown(why.clone()),
            join_edit: Err(why),
            pod: None,
            errors: Vec::new(),
        }
    }

    fn read(
        &mut self,
        spec: &Cluster,
        member: &MemberSpec,
        backup_dir: &Path,
    ) -> Result<(), String> {
        let node = spec.node(member);
        let unreadable = |error: FileError| format!("{error}: {}", error.source);
        if !spec.is_static_pod(member) {
            let unit = etcd_unit::find(&node, &spec.etcd.service.unit).map_err(unreadable)?;
            self.read_unit(&unit.ok_or("its unit was not found")?);
            return Ok(());
        }
        match etcd_pod::find(&node, backup_dir).map_err(unreadable)? {
            FoundEtcd::One(pod) if !pod.is_set_aside => self.read_pod(&pod),
            FoundEtcd::Unreadable(path, why) => return Err(format!("{}: {why}", path.display())),
            FoundEtcd::Several(paths) => {
                return Err(format!("{} manifests hold an etcd", paths.len()));
            }
            _ => return Err("it has no manifest".to_owned()),
        }
        Ok(())
    }

    pub(crate) fn read_pod(&mut self, pod: &EtcdPod) {
        self.bootstrap = Bootstrap::of_pod(&pod.text);
        self.join_edit =
            joining_pod(&pod.text).map(|new| edit(&pod.path, pod.mode, &pod.text, new));
        let file = pod.path.display().to_string();
        let Ok(parsed) = StaticPod::parse(pod.text.as_bytes()) else {
            return;
        };
        self.pod = EtcdSetup::of_pod(pod.path.clone(), &parsed);
        let findings = errors_of_running(&file, parsed).into_iter();
        let errors = findings.map(|finding| ConfigError {
            rule: finding.rule.id,
            message: format!("{file}:{}: {}", finding.location.line, finding.message),
            fix: finding.fix,
        });
        self.errors = errors.collect();
    }

    fn read_unit(&mut self, unit: &EtcdUnit) {
        self.bootstrap = Bootstrap::of_service(&unit.etcd);
        self.join_edit = joining_unit(unit);
        if forces_new_cluster(&unit.etcd) {
            let (path, setting) = match (&self.join_edit, unit.etcd.config_path()) {
                (_, Some(config)) => (config, "force-new-cluster"),
                (Ok(file), _) if unit.etcd.service.environment().contains_key(FORCE_VARIABLE) => {
                    (file.path.clone(), FORCE_VARIABLE)
                }
                (Ok(file), _) => (file.path.clone(), "--force-new-cluster"),
                _ => (unit.path.clone(), "--force-new-cluster"),
            };
            self.errors.push(ConfigError {
                rule: FORCE_RULE,
                message: format!(
                    "{}: with {setting}, each start removes all other members",
                    path.display()
                ),
                fix: format!("remove {setting}"),
            });
        }
    }

    /// The warning for a member that would bootstrap a second cluster.
    pub(crate) fn bootstrap_warning(&self, voters: usize) -> Finding {
        let node = &self.node;
        let fix = match &self.join_edit {
            Ok(_) if self.pod.is_some() && voters < 3 => {
                "add a third member with etcdha member add, which then restarts it".to_owned()
            }
            Ok(_) if self.pod.is_some() => format!("etcdha member add {node} (restarts its etcd)"),
            Ok(_) => format!("etcdha member add {node}"),
            Err(why) => format!("set --initial-cluster-state=existing by hand, because {why}"),
        };
        let message = format!("{node} would bootstrap a second cluster on an empty disk");
        Finding::new(FindingId::CouldBootstrap, message).with_fix_if("to prevent that", fix)
    }

    /// The note for a member whose bootstrap behaviour could not be checked.
    pub(crate) fn unchecked_note(&self) -> Option<String> {
        let Bootstrap::Unknown(why) = &self.bootstrap else {
            return None;
        };
        Some(format!(
            "{} was not checked for --initial-cluster-state=existing: {why}",
            self.node
        ))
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

/// Refuses a change while a running member has a lint error that is not in `ignored`.
///
/// # Errors
/// `lint-error`.
pub fn ensure_no_lint_errors(configs: &[MemberConfig], ignored: &[String]) -> Result<(), Refusal> {
    let errors = configs.iter().flat_map(|config| {
        let errors = config.errors.iter();
        errors.map(|error| (&config.node, error))
    });
    let errors: Vec<_> = errors
        .filter(|(_, error)| !ignored.iter().any(|rule| rule == error.rule))
        .collect();
    let Some((node, first)) = errors.first() else {
        return Ok(());
    };
    let lines = errors.iter();
    let lines = lines.map(|(node, error)| format!("{node}: {} [{}]", error.message, error.rule));
    let fix = format!(
        "on {node}: {}; or accept it with --ignore-lint {}",
        first.fix, first.rule
    );
    let what = lines.collect::<Vec<_>>().join("\n");
    Err(Refusal::new(RefusalId::LintError, what, fix))
}

/// Returns the problems and the notes for `status`. A single member can't cause a split, and one
/// that is being removed serves no apiserver.
pub(crate) fn warnings(
    spec: &ClusterSpec,
    view: &ClusterView,
    configs: &[MemberConfig],
) -> (Vec<Finding>, Vec<Finding>) {
    let (mut problems, mut notes) = (Vec::new(), Vec::new());
    let voters = view.voters().count();
    let has_peers = voters > 1;
    for config in configs.iter().filter(|config| config.is_reachable) {
        let errors = config.errors.iter();
        for error in errors.filter(|error| error.rule == FORCE_RULE) {
            let message = format!("{}: {}", config.node, error.message);
            let finding = Finding::new(FindingId::ForceNewCluster, message).with_fix(&error.fix);
            if has_peers {
                problems.push(finding);
            } else {
                notes.push(finding.with_danger(Danger::Notice));
            }
        }
        let is_leaving = spec.leaving_members().any(|it| it.name == config.node);
        if has_peers && !is_leaving {
            problems.extend(
                (config.bootstrap == Bootstrap::Founds).then(|| config.bootstrap_warning(voters)),
            );
            let unchecked = config.unchecked_note();
            notes.extend(unchecked.map(|note| Finding::new(FindingId::EtcdNotChecked, note)));
        }
    }
    (problems, notes)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::member::remove::tests::{spec_of, view};

    /// kubeadm's first member on m1, with one more flag.
    pub(crate) fn first_member(id: u64, flag: &str) -> MemberConfig {
        let text = include_str!("../../../../tests/data/manifests/etcd-kubeadm-1.20.yaml");
        let name = "    - --name=";
        let mut config = MemberConfig::unknown(&spec_of(3).members[0], MemberId(id));
        config.is_reachable = true;
        config.read_pod(&EtcdPod {
            path: "/etc/kubernetes/manifests/etcd.yaml".into(),
            text: text.replace(name, &format!("    - --{flag}\n{name}")),
            ..EtcdPod::default()
        });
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
            crate::findings::lines(&problems)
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
