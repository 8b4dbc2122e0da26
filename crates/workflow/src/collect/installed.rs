//! Finds what a removal would stop and set aside on a host.

use std::path::Path;

use etcdha_host::stat;
use etcdha_inventory::{Fact, InstalledMember};
use etcdha_model::MemberSpec;
use etcdha_steps::{FileExpectation, Supervisor};

use crate::Cluster;
use crate::hosts::installed::locate_member;

pub(super) fn observe(
    spec: &Cluster,
    member: &MemberSpec,
    backups: &Path,
) -> Fact<InstalledMember> {
    let files = match locate_member(spec, member, backups) {
        Ok(Ok(files)) => files,
        Ok(Err(why)) => return Fact::Unreadable(why),
        Err(error) => return Fact::read(Err(error)),
    };
    let pod = files.pod.filter(|pod| !pod.is_set_aside);
    let (supervisor, unmanaged_unit) = match (pod, files.unit) {
        (Some(pod), _) => {
            let expect = FileExpectation::of_text(&pod.text);
            let path = pod.path;
            (Supervisor::Manifest { path, expect }, None)
        }
        (None, Some((name, true))) => (Supervisor::Unit { name }, None),
        (None, unit) => (Supervisor::Nothing, unit.map(|(name, _)| name)),
    };
    let has_data = stat::exists(spec.host(member).path(files.data_dir.join("member")));
    Fact::read(has_data.map(|has_data| {
        Some(InstalledMember {
            supervisor,
            unmanaged_unit,
            has_data,
            data_dir: files.data_dir,
            wal_dir: files.wal_dir,
            data_identity: files.data_identity,
        })
    }))
}
