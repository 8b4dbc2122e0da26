//! The endpoint that a cluster with several masters gets if its file names none.

use std::net::IpAddr;
use std::path::Path;

use etcdha_host::{files, stat};
use etcdha_manifest::member_lists::with_setting;
use etcdha_model::{ClusterSpec, DEFAULT_VIP, DEFAULT_VIP6, Endpoint, Host, NodeName};
use etcdha_plan::{FileExpectation, WriteFile};

use crate::control_plane::endpoint_owner;
use crate::{ObserveError, Refusal};

/// The cluster file's endpoint, unless it is a master's own address.
pub(super) fn shared_endpoint(spec: &ClusterSpec) -> Option<Endpoint> {
    let endpoint = spec.control_plane_endpoint();
    endpoint.filter(|it| endpoint_owner(spec, it).is_none())
}

/// Gives `spec` the default endpoint if it needs one, and returns the same edit of its file at
/// `path`: the other commands must know the endpoint, too.
///
/// # Errors
/// The file can't be read, or can't be edited without changing anything else.
pub fn declare_default_endpoint(
    spec: &mut ClusterSpec,
    path: &Path,
) -> Result<Option<WriteFile>, ObserveError> {
    let Some((endpoint, vip)) = default_endpoint(spec) else {
        return Ok(None);
    };
    let bytes = files::read(path)?;
    let text = std::str::from_utf8(&bytes).ok();
    let contents = text.and_then(|text| edited(text, &endpoint, vip));
    let contents = contents.ok_or_else(|| {
        let what = format!("the endpoint can't be added to {}", path.display());
        let fix = format!("set apiserver.controlPlaneEndpoint: {endpoint} and frontend.vip: {vip}");
        Refusal::new("endpoint-by-hand", what, fix)
    })?;
    let what = format!("the endpoint {endpoint} to the cluster file");
    set(spec, endpoint, vip);
    Ok(Some(WriteFile {
        what,
        path: path.to_owned(),
        mode: stat::require(path)?.mode,
        contents,
        expect: FileExpectation::of(&bytes),
        starts: None,
    }))
}

/// A name, so that each master can resolve it to itself. `.internal` is reserved for private use.
pub(super) fn default_endpoint(spec: &ClusterSpec) -> Option<(Endpoint, IpAddr)> {
    // The cluster's clients may use a master that is to leave.
    let absent = spec.absent.iter().filter(|it| !it.is_worker());
    let second = spec.control_planes().chain(absent).nth(1)?;
    if shared_endpoint(spec).is_some() {
        return None;
    }
    let vip = spec.frontend.vip.unwrap_or(match second.address {
        IpAddr::V4(_) => DEFAULT_VIP.into(),
        IpAddr::V6(_) => DEFAULT_VIP6.into(),
    });
    let name = format!("api.{}.internal", spec.name.to_ascii_lowercase());
    let is_valid = name.parse::<NodeName>().is_ok();
    let endpoint = Endpoint {
        host: Host::Dns(if is_valid {
            name
        } else {
            "api.kubernetes.internal".into()
        }),
        port: spec.frontend.port.unwrap_or(spec.apiserver.port),
    };
    Some((endpoint, vip))
}

pub(super) fn edited(text: &str, endpoint: &Endpoint, vip: IpAddr) -> Option<String> {
    let mut wanted = ClusterSpec::parse(text).ok()?.spec;
    set(&mut wanted, endpoint.clone(), vip);
    let endpoint = endpoint.to_string();
    let text = with_setting(text, "apiserver", "controlPlaneEndpoint", &endpoint)?;
    let text = with_setting(&text, "frontend", "vip", &vip.to_string())?;
    (ClusterSpec::parse(&text).ok()?.spec == wanted).then_some(text)
}

fn set(spec: &mut ClusterSpec, endpoint: Endpoint, vip: IpAddr) {
    spec.apiserver.control_plane_endpoint = Some(endpoint);
    spec.frontend.vip = Some(vip);
}
