//! Determines what a member does when it starts without data, and edits its configuration so that
//! it exits instead of bootstrapping a new cluster.
//!
//! With `--initial-cluster-state=existing` etcd never bootstraps a cluster. With data it ignores
//! the flag. `--initial-cluster` stays as it is: with other members in it, an emptied member would
//! come back under its old ID, without the log that its votes have promised.

use super::flags::{Flags, Form, Program, parse_bool};
use super::patch::{Edit, patch};
use super::pod::StaticPod;

/// The flag that keeps etcd from bootstrapping a cluster.
pub const STATE_FLAG: &str = "initial-cluster-state";
/// The value that has this effect.
pub const EXISTING: &str = "existing";

const FORCE_FLAG: &str = "force-new-cluster";
const STATE_VARIABLE: &str = "ETCD_INITIAL_CLUSTER_STATE";

/// What a member does on an empty data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bootstrap {
    /// It can't serve without other members.
    NeedsOthers,
    /// It bootstraps a one-member cluster and accepts writes.
    Founds,
    /// It can't be determined from the configuration, for this reason.
    Unknown(String),
}

impl Bootstrap {
    /// Reads a static pod.
    pub fn of_pod(text: &str) -> Self {
        let read = with_flags(text, |_, flags| {
            let mut relevant = [STATE_FLAG, "initial-cluster"].into_iter();
            let is_unresolved = |name: &&str| flags.get(name).is_some_and(|it| it.value.is_none());
            match relevant.find(is_unresolved) {
                Some(name) => Err(format!("the value of --{name} is not in its manifest")),
                None => Ok(Self::of(
                    flags.value(STATE_FLAG),
                    flags.value("initial-cluster"),
                )),
            }
        });
        read.unwrap_or_else(Self::Unknown)
    }

    /// Reads a unit, including its drop-ins, and its environment file.
    pub fn of_unit(unit: &str, environment: &str) -> Self {
        match require_plain_variables(unit, environment) {
            Ok(()) => Self::of(
                variable(environment, STATE_VARIABLE),
                variable(environment, "ETCD_INITIAL_CLUSTER"),
            ),
            Err(why) => Self::Unknown(why),
        }
    }

    fn of(state: Option<&str>, members: Option<&str>) -> Self {
        let entries = members.unwrap_or_default().split(',');
        let mut names = entries.filter_map(|entry| Some(entry.split_once('=')?.0.trim()));
        let first = names.next();
        if state == Some(EXISTING) || names.any(|name| Some(name) != first) {
            Self::NeedsOthers
        } else {
            Self::Founds
        }
    }
}

/// Returns the static pod with the state `existing` and without `--force-new-cluster`.
///
/// # Errors
/// Why the manifest can't be edited.
pub fn joining_pod(text: &str) -> Result<String, String> {
    let edits = with_flags(text, |container, flags| {
        let (name, value) = (STATE_FLAG.to_owned(), EXISTING.to_owned());
        let mut edits = Vec::new();
        match flags.get(STATE_FLAG) {
            Some(flag) if flag.value.as_deref() == Some(EXISTING) => {}
            Some(flag) if flag.form == Form::Variable => {
                return Err(format!("its manifest sets {STATE_VARIABLE} under env:"));
            }
            Some(_) => edits.push(Edit::SetFlag {
                container: container.to_owned(),
                name,
                value,
            }),
            None => edits.push(Edit::AddFlag {
                container: container.to_owned(),
                name,
                value,
                after: Some("initial-cluster".to_owned()),
            }),
        }
        if flags.is_true(FORCE_FLAG) == Some(true) {
            edits.push(Edit::RemoveFlag {
                container: container.to_owned(),
                name: FORCE_FLAG.to_owned(),
            });
        }
        Ok(edits)
    })?;
    patch(text, &edits).map_err(|error| error.to_string())
}

/// Returns the unit's environment file with the state `existing` and without
/// `ETCD_FORCE_NEW_CLUSTER`.
///
/// # Errors
/// Why the environment file does not control these settings.
pub fn joining_environment(unit: &str, environment: &str) -> Result<String, String> {
    require_plain_variables(unit, environment)?;
    let has_state = variable(environment, STATE_VARIABLE) == Some(EXISTING);
    let is_forced = forces_new_cluster(environment);
    let is_dropped = |line: &str| {
        (!has_state && variable(line, STATE_VARIABLE).is_some())
            || (is_forced && variable(line, FORCE_VARIABLE).is_some())
    };
    let lines = environment.split_inclusive('\n');
    let mut text: String = lines.filter(|line| !is_dropped(line)).collect();
    if !has_state {
        let separator = if text.ends_with('\n') { "" } else { "\n" };
        text.extend([separator, STATE_VARIABLE, "=", EXISTING, "\n"]);
    }
    Ok(text)
}

const FORCE_VARIABLE: &str = "ETCD_FORCE_NEW_CLUSTER";

/// True if a unit's environment file makes every start drop the other members.
pub fn forces_new_cluster(environment: &str) -> bool {
    variable(environment, FORCE_VARIABLE).and_then(parse_bool) == Some(true)
}

fn with_flags<T>(
    text: &str,
    read: impl FnOnce(&str, &Flags<'_>) -> Result<T, String>,
) -> Result<T, String> {
    let pod = StaticPod::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    let container = Program::Etcd.container(&pod);
    let container = container.ok_or("no container of its manifest runs etcd")?;
    let flags = Flags::of(container, Program::Etcd.dialect());
    if flags.in_shell() {
        return Err("a shell starts its etcd".to_owned());
    }
    if flags.get("config-file").is_some() {
        return Err("its etcd reads --config-file".to_owned());
    }
    read(&container.name.value, &flags)
}

/// etcd exits if a flag is set both on the command line and by a variable, so the environment file
/// may only be trusted, and edited, if the unit leaves these settings to it.
fn require_plain_variables(unit: &str, environment: &str) -> Result<(), String> {
    let settings = unit
        .lines()
        .filter(|line| !line.trim_start().starts_with(['#', ';']));
    let mut settings = settings.map(|line| line.to_ascii_lowercase().replace('_', "-"));
    if settings.any(|line| line.contains("initial-cluster") || line.contains("config-file")) {
        return Err("its unit sets the initial cluster or a configuration file".to_owned());
    }
    let continues = |line: &str| line.trim_end_matches('\r').ends_with('\\');
    let mut lines = environment
        .lines()
        .filter(|line| !line.starts_with('#') || continues(line));
    // Debian's unit passes `DAEMON_ARGS` on as arguments.
    let has_flag = |line: &str| line.contains("-initial-cluster") || line.contains("-config-file");
    let is_plain = !lines.any(|line| continues(line) || has_flag(line));
    let has = |name| variable(environment, name).is_some();
    if is_plain && has("ETCD_NAME") && !has("ETCD_CONFIG_FILE") {
        return Ok(());
    }
    Err("its environment file does not configure etcd, one variable per line".to_owned())
}

/// The value of a variable. If it is assigned several times, systemd uses the last value.
fn variable<'a>(environment: &'a str, name: &str) -> Option<&'a str> {
    environment.lines().rev().find_map(|line| {
        let (key, value) = line.split_once('=')?;
        (key.trim() == name).then(|| value.trim().trim_matches(['"', '\'']))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const KUBEADM: &str = include_str!("../../../tests/data/manifests/etcd-kubeadm-1.20.yaml");

    fn with(flags: &[&str]) -> String {
        let lines = flags.iter().map(|flag| format!("    - --{flag}\n"));
        let name = "    - --name=";
        KUBEADM.replace(name, &(lines.collect::<String>() + name))
    }

    #[test]
    fn kubeadms_first_member_bootstraps_a_cluster_until_one_line_is_added() {
        assert_eq!(Bootstrap::of_pod(KUBEADM), Bootstrap::Founds);
        let edited = joining_pod(KUBEADM).unwrap();
        assert_eq!(Bootstrap::of_pod(&edited), Bootstrap::NeedsOthers);
        let line = "    - --initial-cluster-state=existing\n";
        assert_eq!(edited.replace(line, ""), KUBEADM);
        assert_eq!(joining_pod(&edited).unwrap(), edited);
    }

    #[test]
    fn lint_finds_no_error_in_the_edited_manifest_without_seeing_its_data() {
        use crate::lint::{LintFile, Severity, lint};
        let newer = include_str!("../../../tests/data/manifests/etcd-kubeadm-1.34.yaml");
        for text in [KUBEADM, newer] {
            let pod = StaticPod::parse(joining_pod(text).unwrap().as_bytes()).unwrap();
            let mut found = lint(&[LintFile::new("etcd.yaml", pod)]).findings;
            found.retain(|finding| finding.severity == Severity::Error);
            assert!(found.is_empty(), "{found:?}");
        }
    }

    #[test]
    fn a_rescue_by_hand_is_cleaned_up() {
        let forced = with(&["initial-cluster-state=new", "force-new-cluster"]);
        let expected = with(&["initial-cluster-state=existing"]);
        assert_eq!(joining_pod(&forced).unwrap(), expected);
    }

    #[test]
    fn a_member_of_a_static_cluster_needs_the_others() {
        let three = with(&["initial-cluster=a=https://a:2380,b=https://b:2380"]);
        assert_eq!(Bootstrap::of_pod(&three), Bootstrap::NeedsOthers);
        let two_urls = with(&["initial-cluster=a=https://a:2380,a=https://b:2380"]);
        assert_eq!(Bootstrap::of_pod(&two_urls), Bootstrap::Founds);
        let hidden = with(&["config-file=/etc/etcd.yaml"]);
        assert!(matches!(Bootstrap::of_pod(&hidden), Bootstrap::Unknown(_)));
        joining_pod(&hidden).unwrap_err();
    }

    #[test]
    fn an_environment_file_is_edited_only_if_the_unit_has_no_such_flag() {
        let file =
            "ETCD_NAME=e1\nETCD_INITIAL_CLUSTER_STATE=\"new\"\nETCD_FORCE_NEW_CLUSTER=1\n# x";
        assert_eq!(Bootstrap::of_unit("", file), Bootstrap::Founds);
        assert_eq!(
            joining_environment("# --initial-cluster", file).unwrap(),
            "ETCD_NAME=e1\n# x\nETCD_INITIAL_CLUSTER_STATE=existing\n"
        );
        let unit = "ExecStart=/usr/bin/etcd --initial-cluster-state=new";
        joining_environment(unit, file).unwrap_err();
        joining_environment("", "DAEMON_ARGS=--name=e1\n").unwrap_err();
        joining_environment("", "ETCD_NAME=e1\nETCD_INITIAL_CLUSTER=\\\r").unwrap_err();
        joining_environment(
            "",
            "ETCD_NAME=e1\nDAEMON_ARGS=--initial-cluster-state=new\n",
        )
        .unwrap_err();
    }

    proptest! {
        #[test]
        fn an_edited_environment_file_never_bootstraps(
            rest in "((ETCD_INITIAL_CLUSTER(_STATE)?|ETCD_FORCE_NEW_CLUSTER|#) ?=(new|existing|true|\\PC{0,4})\r?\n?){0,5}",
        ) {
            if let Ok(edited) = joining_environment("", &format!("ETCD_NAME=e1\n{rest}")) {
                prop_assert_eq!(Bootstrap::of_unit("", &edited), Bootstrap::NeedsOthers);
                prop_assert!(!forces_new_cluster(&edited));
                prop_assert_eq!(joining_environment("", &edited), Ok(edited));
            }
        }
    }
}
