//! The ssh destinations of a cluster's members.

use etcdha_host::remote::Target;
use etcdha_model::{ClusterSpec, Host, MemberSpec, SshDestination};

/// How to log in to a member; `None` if it has no `ssh:`.
pub(crate) fn target_of(spec: &ClusterSpec, member: &MemberSpec) -> Option<Target> {
    let written = member.ssh.as_deref()?;
    let destination = SshDestination::parse(written).map(|it| SshDestination {
        user: it.user.or(spec.ssh.user.as_deref()),
        ..it
    });
    Some(Target {
        name: member.name.to_string(),
        destination: destination.map_or_else(|| written.to_owned(), |it| it.to_string()),
        servers: servers_of(member),
    })
}

/// How to log in to a host that was named on the command line.
pub fn named_target(name: &str) -> Target {
    let destination = SshDestination::parse(name);
    Target {
        name: name.to_owned(),
        destination: destination.map_or_else(|| name.to_owned(), |it| it.to_string()),
        servers: Vec::new(),
    }
}

/// The hosts that may appear in the URLs of a member's servers.
pub(crate) fn servers_of(member: &MemberSpec) -> Vec<Host> {
    let addresses = member.addresses().map(Host::Ip);
    addresses
        .chain([Host::Dns(member.name.to_string())])
        .chain(member.client_host.clone())
        .chain(member.peer_host.clone())
        .collect()
}

/// Gives the members that have neither `ssh:` nor `root:` a destination like that of the first
/// member with one: the same user and port, with their name or their address.
pub fn complete_destinations(spec: &mut ClusterSpec) {
    let Some(known) = spec.members.iter().find(|it| it.ssh.is_some()).cloned() else {
        return;
    };
    for member in spec.members.iter_mut().filter(|it| !it.is_elsewhere()) {
        member.ssh = derive_destination(&known, member, true);
    }
}

/// With `by_name`, the member's name is used if `known` is reached by its own.
pub fn derive_destination(
    known: &MemberSpec,
    member: &MemberSpec,
    by_name: bool,
) -> Option<String> {
    let destination = SshDestination::parse(known.ssh.as_deref()?)?;
    let host = if by_name && destination.host == known.name.as_str() {
        member.name.to_string()
    } else {
        member.address.to_string()
    };
    Some(
        SshDestination {
            host: &host,
            ..destination
        }
        .to_string(),
    )
}

#[cfg(test)]
mod tests {
    use etcdha_model::Topology;

    use super::*;

    fn member(name: &str, address: &str, ssh: Option<&str>) -> MemberSpec {
        let (name, address) = (name.parse().unwrap(), address.parse().unwrap());
        MemberSpec {
            ssh: ssh.map(str::to_owned),
            ..MemberSpec::new(name, address, Topology::Stacked)
        }
    }

    #[test]
    fn a_destination_is_modelled_on_a_known_one() {
        for (known, address, expected) in [
            ("m1", "10.0.0.12", "m2"),
            ("gate", "10.0.0.12", "10.0.0.12"),
            ("ada@m1", "10.0.0.12", "ada@m2"),
            ("root@10.0.0.11", "10.0.0.12", "root@10.0.0.12"),
            ("root@fd00::11", "fd00::12", "root@fd00::12"),
            (
                "ssh://root@10.0.0.11:2222",
                "fd00::12",
                "ssh://root@[fd00::12]:2222",
            ),
        ] {
            let known = member("m1", "10.0.0.11", Some(known));
            let derived = derive_destination(&known, &member("m2", address, None), true);
            assert_eq!(derived.unwrap(), expected);
        }
    }

    #[test]
    fn the_default_user_applies_where_none_is_named() {
        let text = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                    etcd: {version: 3.5.16}\nssh: {user: ada}\n\
                    members: [{name: m1, address: 10.0.0.11}]\n";
        let spec = ClusterSpec::parse(text).unwrap().spec;
        for (written, expected) in [
            ("m1", "ada@m1"),
            ("root@m1", "root@m1"),
            ("[fd00::11]", "ada@fd00::11"),
            ("ssh://m1:2222", "ssh://ada@m1:2222"),
        ] {
            let target = target_of(&spec, &member("m1", "10.0.0.11", Some(written)));
            assert_eq!(target.unwrap().destination, expected);
        }
    }
}
