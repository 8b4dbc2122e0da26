//! Lints the manifests and services that the hosts of a cluster have now.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::parallel_map;
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::programs::LintViolation;
use etcdha_manifest::flags::Program;
use etcdha_manifest::lint::{
    Finding, LintFile, LintReport, Rule, lint, lint_service, required_evidence,
};
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{MemberSpec, Role};
use jiff::Timestamp;

use super::host::{HostRoot, gather};
use crate::Cluster;
use crate::hosts::etcd_service::{self, FoundEtcdService};

/// These rules would take a member whose manifest was not read for one that does not exist.
const NEED_ALL_MEMBERS: [Rule; 2] = [Rule::EtcdServersUnknown, Rule::EvenMembers];

/// The name of a file is `NODE:PATH`, so that the directories of two hosts differ.
pub(crate) fn lint_hosts(
    spec: &Cluster,
    members: &[&MemberSpec],
    are_all_reached: bool,
    now: Timestamp,
) -> Result<Vec<LintViolation>, FileError> {
    let (mut files, mut owners, mut findings) = (Vec::new(), Vec::new(), Vec::new());
    for (member, read) in members
        .iter()
        .zip(parallel_map(members, |member| read(spec, member)))
    {
        let (pods, of_other_files) = read?;
        owners.extend(std::iter::repeat_n(*member, pods.len()));
        files.extend(pods);
        findings.extend(of_other_files);
    }
    let wanted = required_evidence(&files);
    parallel_map(
        files.iter_mut().zip(owners).zip(&wanted),
        |((file, owner), wanted)| {
            file.evidence.now = Some(now);
            gather(&HostRoot::of(spec.host(owner)), wanted, &mut file.evidence);
        },
    );
    let pods_of_etcd = files
        .iter()
        .filter(|it| Program::Etcd.container(&it.pod).is_some());
    let is_whole = are_all_reached && pods_of_etcd.count() == spec.etcd_members().count();
    findings.extend(lint(&files).findings);
    findings.retain(|finding| is_whole || !NEED_ALL_MEMBERS.contains(&finding.rule));
    Ok(findings.into_iter().map(violation).collect())
}

/// Returns a host's pods of etcd and the apiserver, and the findings about its other files.
fn read(spec: &Cluster, member: &MemberSpec) -> Result<(Vec<LintFile>, Vec<Finding>), FileError> {
    let node = spec.node(member);
    let (mut pods, mut report) = (Vec::new(), LintReport::default());
    for name in node.manifests(Path::new(MANIFEST_DIR))? {
        let path = Path::new(MANIFEST_DIR).join(name);
        let shown = format!("{}:{}", member.name, path.display());
        match StaticPod::parse(&node.read(&path)?.unwrap_or_default()) {
            Ok(pod)
                if [Program::Etcd, Program::Apiserver]
                    .iter()
                    .any(|it| it.container(&pod).is_some()) =>
            {
                let mut file = LintFile::new(shown, pod);
                file.evidence.mode = node.mode(&path)?;
                pods.push(file);
            }
            Ok(_) => {}
            Err(error) => report.push_unreadable(&shown, &error),
        }
    }
    let mut findings = report.findings;
    if member.roles.contains(&Role::Etcd)
        && !spec.is_static_pod(member)
        && let Some(found) = etcd_service::find(&node, &spec.etcd.service.unit)?
            .filter(FoundEtcdService::is_configured)
    {
        for mut finding in lint_service(&found.etcd).unwrap_or_default() {
            finding.location.file = format!("{}:{}", member.name, finding.location.file);
            findings.push(finding);
        }
    }
    Ok((pods, findings))
}

fn violation(finding: Finding) -> LintViolation {
    LintViolation::new(
        finding.rule.id(),
        &finding.location.file,
        finding.location.line,
        finding.message,
        finding.fix,
    )
}
