//! What a running member will do at its next start, according to its manifest or unit.

use etcdha_manifest::bootstrap::{Bootstrap, joining_pod};
use etcdha_manifest::lint::errors_of_running;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::request::Request;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{MemberId, MemberSpec, NodeName};
use etcdha_steps::{FileExpectation, WriteFile};
use serde::{Deserialize, Serialize};

use crate::EtcdSetup;

/// The configuration of a running member.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberConfig {
    pub node: NodeName,
    pub id: MemberId,
    /// Whether its host is reachable from here.
    pub is_reachable: bool,
    /// What it does on an empty disk.
    pub bootstrap: Bootstrap,
    /// The edit that stops it from bootstrapping a cluster, or why there is none.
    #[serde(serialize_with = "crate::saved::edit_without_text")]
    pub join_edit: Result<WriteFile, String>,
    /// Its static pod, which restarts when its file changes. A service has none, and reads its files
    /// at the next start.
    pub pod: Option<EtcdSetup>,
    /// The errors that `lint` finds.
    pub errors: Vec<ConfigError>,
}

/// An error in a member's configuration.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConfigError {
    /// The lint rule's ID.
    pub rule: String,
    /// The file, and what is wrong there.
    pub message: String,
    /// What to do.
    pub fix: String,
}

impl MemberConfig {
    /// Returns the facts about a member whose host can't be reached.
    pub fn unknown(member: &MemberSpec, id: MemberId) -> Self {
        let node = &member.name;
        let why = format!(
            "its host can't be reached; run `{}` there",
            Request::add(vec![node.clone()])
        );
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

    /// The note for a member whose bootstrap behaviour could not be checked.
    pub fn unchecked_note(&self) -> Option<String> {
        let Bootstrap::Unknown(why) = &self.bootstrap else {
            return None;
        };
        Some(format!(
            "{} was not checked for --initial-cluster-state=existing: {why}",
            self.node
        ))
    }
}

/// Fills in what a member's manifest says.
pub fn read_pod(config: &mut MemberConfig, pod: &ServiceFile) {
    config.bootstrap = Bootstrap::of_pod(&pod.text);
    config.join_edit = joining_pod(&pod.text).map(|new| joining_edit(pod, &new));
    let file = pod.path.display().to_string();
    let Ok(parsed) = StaticPod::parse(pod.text.as_bytes()) else {
        return;
    };
    config.pod = EtcdSetup::of_pod(pod.path.clone(), &parsed);
    let findings = errors_of_running(&file, parsed).into_iter();
    let errors = findings.map(|finding| ConfigError {
        rule: finding.rule.id().to_owned(),
        message: format!("{file}:{}: {}", finding.location.line, finding.message),
        fix: finding.fix,
    });
    config.errors = errors.collect();
}

/// Returns the step that gives a member's file the contents with which it bootstraps no cluster.
pub fn joining_edit(old: &ServiceFile, contents: &str) -> WriteFile {
    let name = old.path.file_name().unwrap_or_default().display();
    WriteFile {
        what: format!("{name} (state: existing)"),
        path: old.path.clone(),
        mode: old.mode,
        contents: old.text.edited(contents),
        expect: FileExpectation::of_text(&old.text),
        starts: None,
    }
}
