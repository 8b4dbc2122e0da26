//! M000–M010: the file, the pod around the program, and how the program is started.

use std::collections::HashSet;

use etcdha_model::shell_word;

use crate::flags::Program;
use crate::lint::check::{Check, Sink};
use crate::lint::evidence::Sibling;
use crate::lint::file_set::{FileSet, other_files};
use crate::lint::rule::Rule;
use crate::lint::subject::{LintFile, Workload};

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (Rule::NeitherEtcdNorApiserver, Check::File(neither)),
    (Rule::HiddenFile, Check::File(hidden)),
    (Rule::TwoFilesOnePod, Check::CrossFile(two_files_one_pod)),
    (Rule::WritableByOthers, Check::File(writable)),
    (Rule::ReadableByOthers, Check::File(readable)),
    (Rule::Namespace, Check::Program(namespace)),
    (Rule::HostNetworkOff, Check::Program(host_network)),
    (Rule::PriorityClass, Check::Program(priority_class)),
    (Rule::ImageTag, Check::Program(image_tag)),
    (Rule::FlagsInShell, Check::Program(in_shell)),
];

fn neither(file: &LintFile, sink: &mut Sink) {
    let known = [Program::Etcd, Program::Apiserver];
    if known
        .iter()
        .all(|program| program.container(&file.pod).is_none())
    {
        let at = file
            .pod
            .containers
            .first()
            .map_or(file.top(), |container| container.name.at);
        let message = format!(
            "pod {:?} runs neither etcd nor kube-apiserver",
            file.pod.name()
        );
        sink.report(at, message, "leave this file out");
    }
}

fn hidden(file: &LintFile, sink: &mut Sink) {
    if file.file_name().starts_with('.') {
        let message = format!(
            "the kubelet ignores {}: its name starts with a dot",
            file.file_name()
        );
        sink.report(file.top(), message, "rename it");
    }
}

fn two_files_one_pod(file_set: &FileSet<'_>, sink: &mut Sink) {
    for group in file_set.same_pods() {
        let [first, second, ..] = group.as_slice() else {
            continue;
        };
        let (first, file) = (&file_set.files[*first], &file_set.files[*second]);
        let at = file.pod.name.as_ref().map_or(file.top(), |name| name.at);
        let (count, are) = match group.len() {
            2 => ("two".to_owned(), "is"),
            more => (more.to_string(), "are"),
        };
        let message = format!(
            "{} {are} pod {:?} as well: the kubelet runs one of the {count}",
            other_files(&first.file, group.len()),
            file.pod.name()
        );
        let fix = "move all but one out of the manifest directory";
        sink.report_in(*second, at, message, fix);
    }
    let given: HashSet<(&str, &str)> = file_set
        .files
        .iter()
        .map(|file| (file.directory.as_str(), file.file_name()))
        .collect();
    for (index, file) in file_set.files.iter().enumerate() {
        let name = file.pod.name();
        let is_absent =
            |sibling: &Sibling| !given.contains(&(file.directory.as_str(), sibling.file.as_str()));
        let others = file.evidence.siblings.iter();
        for sibling in others.filter(|sibling| sibling.pod == name && is_absent(sibling)) {
            let at = file.pod.name.as_ref().map_or(file.top(), |name| name.at);
            let message = format!(
                "{} beside it is pod {name:?} as well: the kubelet runs one of the two",
                sibling.file
            );
            let fix = format!("move {} out of the manifest directory", sibling.file);
            sink.report_in(index, at, message, fix);
        }
    }
}

fn writable(file: &LintFile, sink: &mut Sink) {
    match file.evidence.mode {
        Some(mode) if mode & 0o022 != 0 => {
            let message = format!("mode {mode:04o} lets others change what runs as root here");
            sink.report(
                file.top(),
                message,
                format!("chmod 600 {}", shell_word(&file.file)),
            );
        }
        Some(_) => {}
        None => sink.unknown(),
    }
}

fn readable(file: &LintFile, sink: &mut Sink) {
    match file.evidence.mode {
        Some(mode) if mode & 0o022 == 0 && mode & 0o044 != 0 => {
            let message = format!("mode {mode:04o}; kubeadm writes 0600");
            sink.report(
                file.top(),
                message,
                format!("chmod 600 {}", shell_word(&file.file)),
            );
        }
        Some(_) => {}
        None => sink.unknown(),
    }
}

fn namespace(workload: &Workload<'_>, sink: &mut Sink) {
    let pod = &workload.file.pod;
    let found = pod
        .namespace
        .as_ref()
        .map(|namespace| namespace.value.as_str());
    if found != Some("kube-system") {
        let at = pod
            .namespace
            .as_ref()
            .map_or(workload.file.top(), |namespace| namespace.at);
        let shown = found.unwrap_or("default");
        let message = format!("the pod is in namespace {shown}; kubeadm looks in kube-system");
        sink.report(at, message, "set namespace: kube-system");
    }
}

fn host_network(workload: &Workload<'_>, sink: &mut Sink) {
    let pod = &workload.file.pod;
    if pod.host_network.as_ref().is_none_or(|on| !on.value) {
        let at = pod.host_network.as_ref().map_or(pod.spec_at, |on| on.at);
        let message = "hostNetwork is not true: the pod waits for a pod network and can't listen on \
                       the host's addresses";
        sink.report(at, message.into(), "set hostNetwork: true");
    }
}

fn priority_class(workload: &Workload<'_>, sink: &mut Sink) {
    let pod = &workload.file.pod;
    let class = pod.priority_class_name.as_ref();
    let critical = ["system-node-critical", "system-cluster-critical"];
    if class.is_none_or(|class| !critical.contains(&class.value.as_str())) {
        let at = class.map_or(pod.spec_at, |class| class.at);
        let message =
            "without priorityClassName system-node-critical the kubelet may evict this pod";
        sink.report(
            at,
            message.into(),
            "set priorityClassName: system-node-critical",
        );
    }
}

fn image_tag(workload: &Workload<'_>, sink: &mut Sink) {
    let image = workload.container.image.as_ref();
    let shown = image.map_or("", |image| image.value.as_str());
    let untagged = shown.split('@').next().unwrap_or_default();
    let last = untagged.rsplit('/').next().unwrap_or_default();
    let tag = last.split_once(':').map(|(_, tag)| tag);
    if tag.is_none_or(|tag| tag == "latest") {
        let at = image.map_or(workload.container.at, |image| image.at);
        let message = format!("image {shown:?} names no release");
        sink.report(at, message, "give the image the tag of a release");
    }
}

fn in_shell(workload: &Workload<'_>, sink: &mut Sink) {
    if workload.flags.is_script() {
        let at = workload
            .flags
            .program()
            .map_or(workload.container.at, |program| program.at);
        let message = if workload.flags.in_shell() {
            "a shell starts the program: its flags were not checked"
        } else {
            "a shell starts the program: tools that edit manifests can't change its flags"
        };
        sink.report(
            at,
            message.into(),
            "make the program the command and its flags the args",
        );
    }
}
