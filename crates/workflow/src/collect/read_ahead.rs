//! Makes the reads of a collection in a host's agent, ahead of the collector.
//!
//! It calls the collector's own functions, and discards their results. The collector then finds the
//! answers to its reads at hand. A function that is missing here is slower, and never wrong.

use std::path::Path;
use std::thread;

use etcdha_host::parallel_map;
use etcdha_inventory::{HostFacts, Part};
use etcdha_model::{MemberId, MemberSpec, Role};

use super::operator::Kubeconfig;
use super::{
    apiservers, certificates, control_plane, health, hosts, installed, next_start, remains,
};
use crate::Cluster;
use crate::certs::rotation_file::rotation_fact;
use crate::hosts::survey::Survey;
use crate::hosts::{applied, etcd_access};
use crate::node::check::{SlowProbes, check_with};
use crate::snapshot::known_keys;
use crate::snapshot::schedule::find_installed;

pub(crate) fn read_ahead(spec: &Cluster, member: &MemberSpec, survey: &Survey) {
    let parts = &survey.parts;
    thread::scope(|scope| {
        scope.spawn(|| parallel_map(parts, |part| read_part(spec, member, *part)));
        if hosts::is_visited(member, parts) {
            let host = hosts::observe(spec, member, parts, survey.drill_metrics.as_deref());
            if parts.contains(&Part::Remains) && !member.is_worker() {
                drop(remains::observe(spec, member, &host, Path::new("")));
            }
        }
    });
}

fn read_part(spec: &Cluster, member: &MemberSpec, part: Part) {
    let node = spec.node(member);
    let backups = node.backups(Path::new(""));
    let is_member = member.roles.contains(&Role::Etcd);
    let is_master = member.roles.contains(&Role::ControlPlane);
    match part {
        Part::Etcd if is_member => etcd_access::read_ahead(spec),
        Part::FrontEnds => hosts::add_front_end(spec, member, &mut HostFacts::new(node.name)),
        Part::NextStarts if is_member => {
            drop(next_start::of_member(spec, member, MemberId(0), backups));
        }
        Part::InstalledMembers if is_member => drop(installed::observe(spec, member, backups)),
        Part::Apiservers if is_master => apiservers::read_ahead(spec, member),
        Part::OwnKubeconfigs if is_master => drop(Kubeconfig::on_master(&node)),
        Part::ControlPlane => control_plane::read_ahead(spec, &node),
        Part::Health => drop(health::read_ahead(spec, member)),
        Part::Lint => health::lint_ahead(spec, member),
        Part::Certificates => drop(certificates::read_ahead(spec, member)),
        Part::Schedules if !member.is_worker() => {
            drop(find_installed(&node));
            known_keys::read_ahead(spec);
        }
        Part::Rotation => drop(rotation_fact(spec)),
        Part::Runs => drop(applied::read(spec)),
        Part::HostCheck => {
            let only = std::slice::from_ref(&member.name);
            drop(check_with(spec, only, SlowProbes::None));
        }
        _ => {}
    }
}
