//! Tells the operator of an etcd without Kubernetes how to send it a request.

use std::path::{Path, PathBuf};

use etcdha_host::stat;
use etcdha_model::request::SetupRequest;
use etcdha_model::{ClusterSpec, MemberSpec, SshDestination, shell_word};
use etcdha_pki::CertificateKind;
use etcdha_planner::member_files::{ca_in, pair_in};

use crate::Cluster;
use crate::certs::client::{ClientFiles, etcdctl_command};

/// Returns the commands that ask each member whether it is healthy, to be run on this machine.
pub fn first_request(spec: &Cluster) -> Vec<String> {
    if spec.control_planes().next().is_some() {
        return Vec::new();
    }
    if let Some(command) = spec.etcd_members().find_map(|it| on_host(spec, it)) {
        return vec![command];
    }
    let files = ClientFiles::of(&spec.pki, "admin");
    let issue = spec
        .etcd
        .client_tls
        .then(|| SetupRequest::IssueForAdmin.to_string());
    let request = etcdctl_command(spec, Path::new("etcdctl"), &files);
    issue.into_iter().chain([request]).collect()
}

/// Returns a command that runs etcdctl on a member's host, if that has it and a client certificate.
fn on_host(spec: &Cluster, member: &MemberSpec) -> Option<String> {
    let node = spec.node(member);
    let exists = |path: &PathBuf| stat::is_file(node.path(path)).unwrap_or(false);
    let beside_etcd = spec.etcd.service.binary.with_file_name("etcdctl");
    let candidates = [
        beside_etcd,
        "/usr/local/bin/etcdctl".into(),
        "/usr/bin/etcdctl".into(),
    ];
    let program = candidates.into_iter().find(exists)?;
    let files = client_files(spec, member);
    if spec.etcd.client_tls && !exists(&files.key) {
        return None;
    }
    let destination = SshDestination::parse(member.ssh.as_deref()?)?;
    let port = destination.port.map(|port| format!("-p {port} "));
    let login = SshDestination {
        port: None,
        ..destination
    }
    .to_string();
    let sudo = if destination.user == Some("root") {
        ""
    } else {
        "sudo "
    };
    Some(format!(
        "ssh {}{} {sudo}{}",
        port.unwrap_or_default(),
        shell_word(&login),
        etcdctl_command(spec, &program, &files)
    ))
}

fn client_files(spec: &ClusterSpec, member: &MemberSpec) -> ClientFiles {
    let directory = &spec.pki.host_dir;
    let pair = pair_in(directory, spec, member, CertificateKind::HealthcheckClient);
    ClientFiles {
        ca: ca_in(directory, spec),
        cert: pair.cert,
        key: pair.key,
    }
}
