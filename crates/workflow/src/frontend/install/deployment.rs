//! Decides how the front end runs on a node: as the flags say, or else as it already does. Pure.

use etcdha_manifest::frontend_job;

use super::InstallRequest;
use super::observe::ObservedNode;
use crate::frontend::files::{FrontendKind, IMAGE, pod_path, unit_path};

/// The images of `scripts/image`, which follow etcdha's release.
const OWN_IMAGES: &str = "localhost/etcdha:";

/// How the front end is deployed on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Deployment {
    pub(super) kind: FrontendKind,
    pub(super) image: String,
}

impl Deployment {
    /// A node without a front end follows the other nodes, so that a cluster that uses units does
    /// not get a pod whose image nobody has built.
    pub(super) fn of(request: &InstallRequest, node: &ObservedNode, all: &[ObservedNode]) -> Self {
        let nodes = || std::iter::once(node).chain(all);
        let kind = request.kind.or_else(|| installed_kind(node));
        let kind = kind.or(request.default_kind);
        let kind = kind.or_else(|| all.iter().find_map(installed_kind));
        let installed = nodes().find_map(installed_pod).map(|(image, _)| image);
        let installed = installed.filter(|image| !image.starts_with(OWN_IMAGES));
        let image = request.image.clone().or(installed);
        Self {
            kind: kind.unwrap_or(FrontendKind::Pod),
            image: image.unwrap_or_else(|| IMAGE.to_owned()),
        }
    }
}

/// A node has both only in the middle of a change; the unit works without an image.
fn installed_kind(node: &ObservedNode) -> Option<FrontendKind> {
    let unit = node.files.get(&unit_path());
    if unit.is_some_and(|unit| frontend_job::is_ours(&unit.bytes)) {
        return Some(FrontendKind::Unit);
    }
    installed_pod(node).map(|(_, kind)| kind)
}

fn installed_pod(node: &ObservedNode) -> Option<(String, FrontendKind)> {
    let (image, is_privileged) = frontend_job::image_in(&node.files.get(&pod_path())?.bytes)?;
    if is_privileged {
        return Some((image, FrontendKind::PrivilegedPod));
    }
    Some((image, FrontendKind::Pod))
}
