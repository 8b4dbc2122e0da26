//! Decides how the front end runs on a node: as the flags say, or else as it already does.

use etcdha_inventory::node_setup::FrontEndHost;
use etcdha_manifest::frontend_job;

use super::InstallRequest;
use crate::frontend_files::{FrontendKind, IMAGE, pod_path, unit_path};

/// The images of `scripts/image`, which follow etcdha's release.
const OWN_IMAGES: &str = "localhost/etcdha:";

/// How the front end is deployed on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Deployment {
    pub(super) kind: FrontendKind,
    pub(super) image: String,
    /// True if it is a pod only because no flag or node names a kind, and etcdha can't start units.
    is_pod_by_default: bool,
}

impl Deployment {
    /// A node without a front end follows the other nodes, so that a cluster that uses units does
    /// not get a pod whose image nobody has built.
    pub(super) fn of(request: &InstallRequest, node: &FrontEndHost, all: &[FrontEndHost]) -> Self {
        let nodes = || std::iter::once(node).chain(all);
        let kind = request.kind.or_else(|| installed_kind(node));
        let kind = kind.or(request.default_kind);
        let kind = kind.or_else(|| all.iter().find_map(installed_kind));
        let installed = nodes().find_map(installed_pod).map(|(image, _)| image);
        let installed = installed.filter(|image| !image.starts_with(OWN_IMAGES));
        let image = request.image.clone().or(installed);
        // A unit needs no image, so it is the default wherever etcdha can start it.
        let can_start_units = all.iter().all(|node| node.unit.is_some());
        let kind = kind.or((image.is_none() && can_start_units).then_some(FrontendKind::Unit));
        Self {
            is_pod_by_default: kind.is_none() && image.is_none(),
            kind: kind.unwrap_or(FrontendKind::Pod),
            image: image.unwrap_or_else(|| IMAGE.to_owned()),
        }
    }

    /// Returns the warning for an operator who may not know that a pod needs an image.
    pub(super) fn default_note(&self) -> Option<String> {
        let note = "the front end will be a static pod, whose image you must build and import on \
                    each node; --as systemd needs no image";
        self.is_pod_by_default.then(|| note.to_owned())
    }
}

/// A node has both only in the middle of a change; the unit works without an image.
fn installed_kind(node: &FrontEndHost) -> Option<FrontendKind> {
    let unit = node.files.get(&unit_path());
    if unit.is_some_and(|unit| frontend_job::is_ours(&unit.bytes)) {
        return Some(FrontendKind::Unit);
    }
    installed_pod(node).map(|(_, kind)| kind)
}

fn installed_pod(node: &FrontEndHost) -> Option<(String, FrontendKind)> {
    let (image, is_privileged) = frontend_job::image_in(&node.files.get(&pod_path())?.bytes)?;
    if is_privileged {
        return Some((image, FrontendKind::PrivilegedPod));
    }
    Some((image, FrontendKind::Pod))
}

/// Returns how the controller is going to run on a node.
pub fn kind_on(
    request: &InstallRequest,
    node: &FrontEndHost,
    all: &[FrontEndHost],
) -> FrontendKind {
    Deployment::of(request, node, all).kind
}
