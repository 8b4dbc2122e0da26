//! Writes a member's new address to the cluster file. The old one is kept as an extra address,
//! because apiserver and kubelet may still use it.

use std::net::IpAddr;
use std::path::Path;

use etcdha_host::{files, stat};
use etcdha_manifest::cluster_file_edit::{with_addresses, with_setting};
use etcdha_model::{ClusterSpec, FileText, Host, NodeName, RefusalId};
use etcdha_steps::{FileExpectation, WriteFile};

use crate::config::writable::ensure_writable;
use crate::{ObserveError, Refusal};

/// Returns `spec` with the member moved to `address`. With `keeps_old`, it has both.
pub fn moved(
    mut spec: ClusterSpec,
    name: &NodeName,
    address: IpAddr,
    keeps_old: bool,
) -> ClusterSpec {
    let gone = spec
        .member(name)
        .filter(|_| !keeps_old)
        .map(|it| Host::Ip(it.address));
    if let Some(endpoint) = &mut spec.apiserver.control_plane_endpoint
        && Some(&endpoint.host) == gone.as_ref()
    {
        endpoint.host = Host::Ip(address);
    }
    for member in spec
        .members
        .iter_mut()
        .filter(|member| member.name == *name)
    {
        member.extra_addresses = member
            .addresses()
            .skip(usize::from(!keeps_old))
            .filter(|old| *old != address)
            .collect();
        member.address = address;
    }
    spec
}

/// Returns the edit that moves the member in the cluster file, or `None` if it has that address
/// already.
///
/// # Errors
/// The file can't be read, or can't be edited without changing anything else.
pub fn declare(
    path: &Path,
    name: &NodeName,
    address: IpAddr,
    keeps_old: bool,
) -> Result<Option<WriteFile>, ObserveError> {
    let text = FileText::from(files::read(path)?);
    let edit = || {
        let before = ClusterSpec::parse(&text).ok()?.spec;
        let wanted = moved(before.clone(), name, address, keeps_old);
        if wanted == before {
            return Some(None);
        }
        let mut edited = with_addresses(
            &text,
            name.as_str(),
            address,
            &wanted.member(name)?.extra_addresses,
        )?;
        if wanted.apiserver != before.apiserver {
            let endpoint = wanted
                .apiserver
                .control_plane_endpoint
                .as_ref()?
                .to_string();
            edited = with_setting(&edited, "apiserver", "controlPlaneEndpoint", &endpoint)?;
        }
        (ClusterSpec::parse(&edited).ok()?.spec == wanted).then_some(Some(edited))
    };
    let contents = edit().ok_or_else(|| {
        let what = format!("{} can't be edited: expected at {name} neither an alias nor a comment within [ ]", path.display());
        let fix = format!("write address: {address} there, and the old one under extraAddresses:; then leave out --address");
        Refusal::new(RefusalId::UpdateByHand, what, fix)
    })?;
    if contents.is_some() {
        ensure_writable(path)?;
    }
    let mode = stat::require(path)?.mode;
    Ok(contents.map(|contents| WriteFile {
        what: "the cluster file".into(),
        path: path.to_owned(),
        mode,
        contents: text.edited(&contents),
        expect: FileExpectation::of_text(&text),
        starts: None,
    }))
}
