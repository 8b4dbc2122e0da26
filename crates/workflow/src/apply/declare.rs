//! Puts the defaults that `apply` chooses into the cluster file: the other commands must know them,
//! too.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::accepts_credentials;
use etcdha_host::{files, stat};
use etcdha_manifest::member_lists::{with_accepted_codes, with_ca, with_scalar, with_setting};
use etcdha_model::{CaFiles, ClusterSpec, Endpoint, EtcdVersion, MemberSpec, RefusalId};
use etcdha_pki::ca_paths_of;
use etcdha_plan::{FileExpectation, WriteFile};
use etcdha_planner::commands::apply::endpoint::default_endpoint;

use super::endpoint::observe_name;
use super::observe::find_source;
use super::{ApplyRequest, preflight};
use crate::config::writable::ensure_writable;
use crate::frontend::files::CONFIG_DIR;
use crate::hosts::ca_location::ca_files;
use crate::{Cluster, ObserveError, Refusal};

/// What the file lacks.
#[derive(Default)]
pub(super) struct Defaults {
    /// The endpoint and its virtual address.
    pub(super) endpoint: Option<(Endpoint, IpAddr)>,
    /// Where etcd's CA is going to be, as the file names it.
    pub(super) ca: Option<CaFiles>,
    /// The status codes that the front ends' checks have to accept.
    pub(super) accept: Option<Vec<u16>>,
    /// The release of the program with which a new etcd starts.
    pub(super) release: Option<EtcdVersion>,
}

/// The answer of an apiserver that refuses anonymous requests.
pub(super) const UNAUTHORIZED: u16 = 401;

/// Returns true if the front ends' checks would be refused. They are anonymous, unless the operator
/// has given the nodes a client certificate for them.
pub(super) async fn are_checks_refused(request: &ApplyRequest) -> Result<bool, ObserveError> {
    let spec = &request.spec;
    let reachable = preflight::reachable(spec);
    let (node, _, mut access) = find_source(spec, &reachable, request.access.timeout).await?;
    access.credentials.identity = None;
    access.credentials.token = None;
    let certificate = node.path(CONFIG_DIR).join("client.crt");
    Ok(!accepts_credentials(&access).await && !stat::exists(certificate)?)
}

/// The warning that goes with [`Defaults::accept`].
pub(super) const BLIND_CHECKS: &str = "The apiservers refuse anonymous requests, so the front ends count any that answers as ready. \
     For better checks, see client.crt in docs/guides/endpoint.md.";

/// Gives `spec` the defaults that it needs, and returns the same edit of its file at `path`.
pub(super) fn defaults(
    spec: &mut Cluster,
    path: &Path,
    is_new: bool,
    are_checks_refused: bool,
) -> Result<Option<WriteFile>, ObserveError> {
    let endpoint = default_endpoint(spec, observe_name(spec)?);
    let has_frontend = endpoint.is_some() || spec.frontend.vip.is_some();
    let accepted = &spec.frontend.accept;
    let lacks_code = are_checks_refused && has_frontend && !accepted.contains(&UNAUTHORIZED);
    let defaults = Defaults {
        endpoint,
        accept: lacks_code.then(|| [accepted.as_slice(), &[UNAUTHORIZED]].concat()),
        ..Defaults::default()
    };
    declare(spec, path, is_new, defaults)
}

/// Like [`defaults`], for these ones and for the CA of a cluster that `is_new`.
pub(super) fn declare(
    spec: &mut Cluster,
    path: &Path,
    is_new: bool,
    mut defaults: Defaults,
) -> Result<Option<WriteFile>, ObserveError> {
    // A CA from `certs gen` stays where it is.
    let needs_ca = is_new && spec.pki.ca.is_none() && !stat::exists(ca_files(&spec.pki).cert)?;
    let holder = spec.etcd_members().next().filter(|_| needs_ca).cloned();
    defaults.ca = holder.as_ref().map(|holder| {
        ca_on_host(spec, |file| {
            format!("{}:{}", holder.name, file.display()).into()
        })
    });
    let (mut names, mut fixes) = (Vec::new(), Vec::new());
    if let Some((endpoint, vip)) = &defaults.endpoint {
        names.push(format!("the endpoint {endpoint}"));
        fixes.push(format!(
            "apiserver.controlPlaneEndpoint: {endpoint}, frontend.vip: {vip}"
        ));
    }
    if let Some(CaFiles { cert, key }) = &defaults.ca {
        names.push("pki.ca".to_owned());
        fixes.push(format!(
            "pki.ca: {{cert: {}, key: {}}}",
            cert.display(),
            key.display()
        ));
    }
    if let Some(codes) = &defaults.accept {
        names.push("frontend.accept".to_owned());
        fixes.push(format!("frontend.accept: {codes:?}"));
    }
    if let Some(release) = &defaults.release {
        names.push(format!("etcd.version {release}"));
        fixes.push(format!("etcd.version: {release}"));
    }
    if names.is_empty() {
        return Ok(None);
    }
    let (bytes, names) = (files::read(path)?, names.join(" and "));
    let text = std::str::from_utf8(&bytes).ok();
    let contents = text.and_then(|text| defaults.edited(text)).ok_or_else(|| {
        let what = format!("{names} can't be added to {}", path.display());
        Refusal::new(
            RefusalId::EndpointByHand,
            what,
            format!("set {}", fixes.join(", ")),
        )
    })?;
    ensure_writable(path)?;
    defaults.set(spec);
    if let Some(holder) = holder {
        spec.pki.ca = Some(ca_of(spec, &holder));
    }
    Ok(Some(WriteFile {
        what: format!("{names} to the cluster file"),
        path: path.to_owned(),
        mode: stat::require(path)?.mode,
        contents,
        expect: FileExpectation::of(&bytes),
        starts: None,
    }))
}

/// The files of etcd's CA among a member's certificates, as a connected cluster names them.
pub(super) fn ca_of(spec: &Cluster, member: &MemberSpec) -> CaFiles {
    ca_on_host(spec, |file| spec.node(member).path(file).shown())
}

fn ca_on_host(spec: &ClusterSpec, name: impl Fn(PathBuf) -> PathBuf) -> CaFiles {
    let names = ca_paths_of(&spec.pki);
    CaFiles {
        cert: name(spec.pki.host_dir.join(names.cert)),
        key: name(spec.pki.host_dir.join(names.key)),
    }
}

impl Defaults {
    /// Returns `None` if the text can't be edited without changing anything else.
    pub(super) fn edited(&self, text: &str) -> Option<String> {
        let (mut wanted, mut text) = (ClusterSpec::parse(text).ok()?.spec, text.to_owned());
        self.set(&mut wanted);
        if let Some((endpoint, vip)) = &self.endpoint {
            text = with_setting(
                &text,
                "apiserver",
                "controlPlaneEndpoint",
                &endpoint.to_string(),
            )?;
            text = with_setting(&text, "frontend", "vip", &vip.to_string())?;
        }
        if let Some(ca) = &self.ca {
            text = with_ca(&text, ca.cert.to_str()?, ca.key.to_str()?)?;
        }
        if let Some(codes) = &self.accept {
            text = with_accepted_codes(&text, codes)?;
        }
        if let Some(release) = &self.release {
            text = with_scalar(&text, Some("etcd"), "version", Some(&release.to_string()))?;
        }
        (ClusterSpec::parse(&text).ok()?.spec == wanted).then_some(text)
    }

    pub(super) fn set(&self, spec: &mut ClusterSpec) {
        if let Some((endpoint, vip)) = &self.endpoint {
            spec.apiserver.control_plane_endpoint = Some(endpoint.clone());
            spec.frontend.vip = Some(*vip);
        }
        if let Some(ca) = &self.ca {
            spec.pki.ca = Some(ca.clone());
        }
        if let Some(codes) = &self.accept {
            spec.frontend.accept.clone_from(codes);
        }
        if let Some(release) = &self.release {
            let has_default_image = spec.etcd.image == spec.default_etcd_image();
            spec.etcd.version = release.clone();
            if has_default_image {
                spec.etcd.image = spec.default_etcd_image();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use etcdha_inventory::nodes::NameUse;

    use super::*;

    #[test]
    fn the_defaults_can_be_added_to_a_generated_file() {
        let generated = ClusterSpec::parse(etcdha_examples::MASTERS_AND_WORKER)
            .unwrap()
            .spec;
        let defaults = Defaults {
            endpoint: default_endpoint(&generated, NameUse::Shared),
            ca: Some(CaFiles {
                cert: "m1:/a,b/ca.crt".into(),
                key: "m1:/ca.key".into(),
            }),
            accept: Some(vec![401]),
            release: Some(EtcdVersion::new(3, 6, 4)),
        };
        let before = generated.render();
        let after = defaults.edited(&before).unwrap();
        assert_eq!(after.lines().count(), before.lines().count() + 4);
        // The file of `discover` lacks the sections, too.
        assert!(defaults.edited(&generated.render_short()).is_some());
    }
}
