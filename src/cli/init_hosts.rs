//! `etcdha init HOST...`: describes a new cluster by reading its hosts.

use etcdha_host::parallel_map;
use etcdha_model::{ClusterSpec, EtcdSpec, MemberSpec, NodeName, Topology};
use etcdha_workflow::discover::empty_host::{EmptyHost, USUAL_PROGRAMS, read_empty_host};

use super::cluster_args::ClusterArgs;
use super::cluster_source::connect_hosts;
use super::error::CliError;
use super::output::Output;
use super::session::Session;

/// Where the certificates go on a host that has nothing to do with Kubernetes.
const PKI_DIRECTORY: &str = "/etc/etcd/pki";

/// Where the hosts of a new etcd without Kubernetes lack its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MissingProgram {
    /// All have it, it is not needed, or no host was read.
    Nowhere,
    OnSome,
    Everywhere,
}

/// Returns the cluster of these ssh destinations, to which the flags have yet to be applied.
pub(super) fn read(
    destinations: &[String],
    flags: &ClusterArgs,
    session: &Session,
    output: &Output,
) -> Result<(ClusterSpec, MissingProgram), CliError> {
    let hosts = connect_hosts(destinations, session)?;
    let found = parallel_map(hosts.iter().zip(destinations), |(host, destination)| {
        read_empty_host(host, destination)
    });
    let found = found.into_iter().collect::<Result<Vec<_>, _>>()?;
    let is_stacked = flags.nodes.topology.as_deref() == Some(Topology::Stacked.as_str());
    let (mut spec, programs) = if is_stacked {
        let spec = ClusterArgs::default().to_spec().map_err(CliError::usage)?;
        (spec, MissingProgram::Nowhere)
    } else {
        etcd_only(destinations, &found, output)
    };
    for ((destination, host), name) in destinations.iter().zip(&found).zip(names(&found)?) {
        let named = flags.nodes.member.iter().find(|flag| flag.name == name);
        let address = named
            .map(|flag| flag.address)
            .or(host.address)
            .ok_or_else(|| {
                CliError::usage(format!(
                    "it is unknown which address of {destination} the others reach"
                ))
                .fix(format!("name it: --member {name}=ADDRESS"))
            })?;
        spec.members.push(MemberSpec {
            ssh: Some(destination.clone()),
            ..MemberSpec::new(name, address, spec.topology)
        });
    }
    Ok((spec, programs))
}

fn etcd_only(
    destinations: &[String],
    found: &[EmptyHost],
    output: &Output,
) -> (ClusterSpec, MissingProgram) {
    let program = found.iter().find_map(|host| host.program.clone());
    let (path, mut etcd) = match program {
        Some((path, release)) => (path, EtcdSpec::for_version(release)),
        None => (USUAL_PROGRAMS[0].into(), EtcdSpec::default()),
    };
    let lacking = destinations
        .iter()
        .zip(found)
        .filter(|(_, host)| host.program.as_ref().is_none_or(|(own, _)| *own != path));
    let lacking = Vec::from_iter(lacking.map(|(destination, _)| destination.as_str()));
    if !lacking.is_empty() {
        output.note(format!(
            "There is no {} on {}. Download a release from https://github.com/etcd-io/etcd/releases, \
             and unpack it. ./etcd stands for its program below.",
            path.display(),
            lacking.join(", ")
        ));
    }
    let programs = match lacking.len() {
        0 => MissingProgram::Nowhere,
        count if count < found.len() => MissingProgram::OnSome,
        _ => MissingProgram::Everywhere,
    };
    etcd.service.binary = path;
    let mut spec = ClusterSpec::new("etcd", Topology::External, etcd);
    spec.pki.host_dir = PKI_DIRECTORY.into();
    (spec, programs)
}

/// Returns the host names, or numbered names if those don't tell the hosts apart.
fn names(found: &[EmptyHost]) -> Result<Vec<NodeName>, CliError> {
    let own: Vec<_> = found.iter().filter_map(|host| host.name.clone()).collect();
    if std::collections::BTreeSet::from_iter(&own).len() == found.len() {
        return Ok(own);
    }
    let numbered = (1..=found.len()).map(|number| format!("m{number}").parse::<NodeName>());
    let numbered = numbered.collect::<Result<_, _>>();
    numbered.map_err(|error| CliError::usage(error.to_string()))
}
