//! Runs the step [`KubeadmInit`].

use std::path::Path;

use etcdha_formats::datadir::wal::{SEGMENT_BYTES, SEGMENT_NAME};
use etcdha_host::node::Node;
use etcdha_host::{files, space, stat};
use etcdha_model::RefusalId;
use etcdha_model::request::WorkflowRequest;
use etcdha_steps::{FirstMember, InitFiles, InitPart, KubeadmInit, KubeadmJoin, Outcome};

use super::kubeadm_reset::ETCD_MANIFEST;
use super::static_pod::{APISERVER, explain};
use super::tool::{self, KUBEADM_CONFIG, KUBEADM_TIMEOUT};
use super::{Operation, kubeadm_files};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

const SUPER_ADMIN_CONF: &str = "/etc/kubernetes/super-admin.conf";

const QUIET: [&str; 2] = ["--skip-token-print", "--skip-certificate-key-print"];

/// Keeps the data of a run that was interrupted.
fn install_first_member(first: &FirstMember, node: &Node) -> Result<(), StepError> {
    let member = first.data_dir.join("member");
    let Some(segment) = &first.segment else {
        // The nodes trust this master, and would stop their pods if its etcd were empty.
        stat::require(node.path(member.join("snap/db")))?;
        return write(node, ETCD_MANIFEST, &first.manifest);
    };
    let wal = member.join("wal");
    for directory in [&first.data_dir, &member, &wal] {
        files::ensure_dir(node.path(directory), 0o700)?;
    }
    let names = files::list(node.path(&wal))?;
    let is_segment = |name| Path::new(name).extension().is_some_and(|it| it == "wal");
    let path = node.path(wal.join(SEGMENT_NAME));
    if !names.iter().any(is_segment) {
        files::write_new(&path, segment, 0o600)?;
    }
    // etcd allocates its own segments in full, so `recover` would take a shorter one for truncated.
    if stat::exists(&path)? {
        space::allocate(&path, SEGMENT_BYTES)?;
    }
    write(node, ETCD_MANIFEST, &first.manifest)
}

/// Runs `kubeadm init` with these arguments, while the host has the configuration and patches.
pub(super) fn call_kubeadm(
    files: &InitFiles,
    node: &Node,
    args: &[&str],
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    call_with_config(files, &files.config, node, args, progress)
}

fn call_with_config(
    files: &InitFiles,
    config: &str,
    node: &Node,
    args: &[&str],
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let path_of = |(name, _): &(String, String)| format!("{}/{name}", KubeadmJoin::PATCHES);
    let paths: Vec<_> = files.patches.iter().map(path_of).collect();
    let patches = paths.iter().zip(&files.patches);
    let patches = patches.map(|(path, (_, text))| (path.as_str(), text.as_bytes()));
    let config = (KUBEADM_CONFIG, config.as_bytes());
    let contents: Vec<_> = patches.chain([config]).collect();
    let command = [&["kubeadm", "init"], args, &["--config", KUBEADM_CONFIG]].concat();
    let call = || tool::run(node, &command, KUBEADM_TIMEOUT, None, progress);
    tool::with_files(node, &contents, call)
}

impl Operation for KubeadmInit {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let missing = || StepError::Message("this step has no configuration".into());
        let input = self.files.get().ok_or_else(missing)?;
        let ignored = self.ignored_checks.join(",");
        let ignored = format!("--ignore-preflight-errors={ignored}");
        let kubeadm = |args: &[&str]| {
            let mut args = args.to_vec();
            args.extend((!self.ignored_checks.is_empty()).then_some(ignored.as_str()));
            call_kubeadm(input, node, &args, progress)
        };
        let write_with = |args: &[&str]| {
            kubeadm_files::repeatable(node, &self.certificates_dir, || kubeadm(args))
        };
        let marker = input.joint.as_ref().map_or("", |joint| &joint.marker);
        match self.part {
            InitPart::Preflight => {
                kubeadm(&["phase", "preflight"]).map_err(|error| refusal(on, error))?;
            }
            InitPart::Ca => write_with(&["phase", "certs", "ca"])?,
            InitPart::Keys => {
                write(node, Self::UNFINISHED, marker)?;
                write_with(&["phase", "certs", "all"])?;
            }
            InitPart::Cluster | InitPart::OtherMaster | InitPart::Restored => {
                write(node, Self::UNFINISHED, marker)?;
                input
                    .etcd
                    .iter()
                    .try_for_each(|it| install_first_member(it, node))?;
                let created = write_with(&QUIET).and_then(|()| match &input.joint {
                    Some(joint) => {
                        call_with_config(input, &joint.api_config, node, &QUIET, progress)
                    }
                    None => Ok(()),
                });
                created.map_err(|error| explain(context, [on], APISERVER, error))?;
                if self.part == InitPart::OtherMaster {
                    // These credentials can't be revoked, and a master that joins has none either.
                    files::remove(node.path(SUPER_ADMIN_CONF))?;
                }
                if self.part == InitPart::OtherMaster || input.joint.is_none() {
                    files::remove(node.path(Self::UNFINISHED))?;
                }
            }
            InitPart::Finish => files::remove(node.path(Self::UNFINISHED))?,
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, _: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        match self.part {
            InitPart::Preflight | InitPart::Ca | InitPart::Keys => Ok(()),
            InitPart::Restored => Err(StepError::Message(format!(
                "the nodes may be using the control plane of {on} by now"
            ))),
            InitPart::Cluster | InitPart::OtherMaster | InitPart::Finish => {
                Err(StepError::Message(format!(
                    "{on} may have a control plane by now; {} removes it",
                    WorkflowRequest::Reset
                )))
            }
        }
    }
}

/// kubeadm reports a failed check as `[ERROR NAME]`. Any other error is not its verdict.
fn refusal(on: &str, error: StepError) -> StepError {
    let what = error.to_string();
    let (id, fix) = if what.contains("[ERROR ImagePull]") {
        let fix = format!(
            "correct etcd.version or the image repository, let {on} reach the registry, or bring \
             the images with --packages"
        );
        (RefusalId::ImageMissing, fix)
    } else if what.contains("[ERROR ") {
        let fix = format!("correct that on {on}, or accept it: --ignore-preflight-errors NAME");
        (RefusalId::HostUnfit, fix)
    } else {
        return error;
    };
    StepError::Refused { id, what, fix }
}

fn write(node: &Node, path: &str, text: &str) -> Result<(), StepError> {
    if let Some(directory) = Path::new(path).parent() {
        files::ensure_dir(node.path(directory), 0o755)?;
    }
    Ok(files::write_atomic(
        node.path(path),
        text.as_bytes(),
        0o600,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_log_is_as_long_as_etcds_own_also_after_a_killed_run() {
        let root = tempfile::tempdir().unwrap();
        let node = Node {
            name: "m1".parse().unwrap(),
            host: etcdha_host::Host::at(root.path()),
        };
        let first = FirstMember {
            manifest: "pod".into(),
            data_dir: "/etcd".into(),
            segment: Some(b"log".to_vec()),
        };
        let path = node.path("/etcd/member/wal").join(SEGMENT_NAME);
        for head in [b"log\0", b"old\0"] {
            install_first_member(&first, &node).unwrap();
            assert_eq!(files::read_part(&path, 0, 4).unwrap(), head);
            assert_eq!(stat::require(&path).unwrap().size, SEGMENT_BYTES);
            files::write_atomic(&path, b"old", 0o600).unwrap();
        }
    }
}
