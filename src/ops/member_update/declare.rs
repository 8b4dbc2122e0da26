//! The cluster file with a member's new address. The old one stays beside it: apiserver and kubelet may still be there.

use std::net::IpAddr;
use std::path::Path;

use crate::manifest::member_lists::with_addresses;
use crate::model::{ClusterSpec, NodeName};
use crate::ops::ObserveError;
use crate::ops::Refusal;
use crate::plan::{FileExpectation, WriteFile};
use crate::sys::{files, look};

/// The cluster with the member at that address.
pub fn moved(mut spec: ClusterSpec, name: &NodeName, address: IpAddr) -> ClusterSpec {
    for member in spec
        .members
        .iter_mut()
        .filter(|member| member.name == *name)
    {
        member.extra_addresses = member.addresses().filter(|old| *old != address).collect();
        member.address = address;
    }
    spec
}

/// The same as a change of the file; none where it says so already.
///
/// # Errors
/// It can't be read, or not be edited so that it means just that.
pub fn declare(
    path: &Path,
    name: &NodeName,
    address: IpAddr,
) -> Result<Option<WriteFile>, ObserveError> {
    let bytes = files::read(path)?;
    let edit = || {
        let text = std::str::from_utf8(&bytes).ok()?;
        let before = ClusterSpec::parse(text).ok()?.spec;
        let wanted = moved(before.clone(), name, address);
        if wanted == before {
            return Some(None);
        }
        let edited = with_addresses(
            text,
            name.as_str(),
            address,
            &wanted.member(name)?.extra_addresses,
        )?;
        (ClusterSpec::parse(&edited).ok()?.spec == wanted).then_some(Some(edited))
    };
    let contents = edit().ok_or_else(|| {
        let what = format!("{} can't be edited: expected UTF-8, and no alias at {name}", path.display());
        let fix = format!("write address: {address} there, and the old one under extraAddresses:; then leave out --address");
        Refusal::new("update-by-hand", what, fix)
    })?;
    let mode = look::demand(path)?.mode;
    Ok(contents.map(|contents| WriteFile {
        what: "the cluster file".into(),
        path: path.to_owned(),
        mode,
        contents,
        expect: FileExpectation::of(&bytes),
        starts: None,
    }))
}
