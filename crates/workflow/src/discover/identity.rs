//! Determines which node a member runs on, and the address at which others reach it.
//!
//! Invariant: etcd's own manifest takes precedence, then the operator's overrides, then the rest of
//! the host. Anything that does not come from the manifest is reported in a note.

use std::net::IpAddr;

use etcdha_host::Host;
use etcdha_host::probe::resolve;
use etcdha_manifest::flags::Flags;
use etcdha_model::{EtcdVersion, NodeName};

use super::overrides::Overrides;
use super::urls::{addresses, in_initial_cluster, names};

/// What is known about a host apart from its etcd manifest.
#[derive(Clone, Debug, Default)]
pub(super) struct HostHints<'a> {
    pub(super) overrides: Option<&'a Overrides>,
    /// The node's name, from its apiserver certificate or its host name.
    pub(super) node: Option<NodeName>,
    /// True if the name is in its apiserver's certificate.
    pub(super) is_certified: bool,
    /// The address that its apiserver advertises.
    pub(super) address: Option<IpAddr>,
    /// The host, on which names are resolved.
    pub(super) host: Option<&'a Host>,
    /// True if the manifest stands for a systemd service.
    pub(super) is_service: bool,
    /// The release of the service's program.
    pub(super) version: Option<EtcdVersion>,
}

/// A setting that can't be determined from a manifest, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Undetermined {
    pub(super) what: String,
    pub(super) fixes: Vec<String>,
}

impl Undetermined {
    pub(super) fn new(what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            fixes: vec![fix.into()],
        }
    }

    pub(super) fn or(mut self, fix: impl Into<String>) -> Self {
        self.fixes.push(fix.into());
        self
    }
}

/// A member's node and its addresses, the one that it advertises to peers first.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) name: NodeName,
    /// The etcd member name, if it differs from the node name.
    pub(super) etcd_name: Option<String>,
    pub(super) address: IpAddr,
    pub(super) extra_addresses: Vec<IpAddr>,
}

/// etcd's default member name.
const UNNAMED: &str = "default";

pub(super) fn identity(
    flags: &Flags<'_>,
    hints: &HostHints<'_>,
    notes: &mut Vec<String>,
) -> Result<Identity, Undetermined> {
    let nothing = Overrides::default();
    let overrides = hints.overrides.unwrap_or(&nothing);
    let mut found = addresses(flags);
    // A member that advertises a DNS name is reachable by others, even if its only address is
    // loopback.
    if found.iter().all(IpAddr::is_loopback) && !names(flags).is_empty() {
        found.clear();
    }
    let name = name(flags, &found, hints, overrides, notes);
    if found.is_empty() {
        found = overrides.addresses(name.as_ref().ok());
        found.extend(hints.address.filter(|_| found.is_empty()));
    }
    if found.is_empty() {
        found.extend(
            names(flags)
                .iter()
                .find_map(|it| resolve(hints.host?, &it.parse().ok()?).ok()?),
        );
    }
    let name = name.map_err(|what| {
        let address = found
            .first()
            .map_or("10.0.0.11".to_owned(), IpAddr::to_string);
        let fix = format!("add --member m1={address} to this command, with the node's name for m1");
        Undetermined::new(what, fix)
    })?;
    let Some((address, extra)) = found.split_first() else {
        let what = "its URLs name no address";
        let fix =
            format!("add --member {name}=10.0.0.11 to this command, with this host's address");
        return Err(Undetermined::new(what, fix));
    };
    let stated = match flags.get("name") {
        None => Some(UNNAMED),
        Some(flag) => flag.value.as_deref(),
    };
    Ok(Identity {
        etcd_name: other_name(stated, &name),
        name,
        address: *address,
        extra_addresses: extra.to_vec(),
    })
}

/// Returns the etcd member name if it differs from the node name.
pub(super) fn other_name(stated: Option<&str>, node: &NodeName) -> Option<String> {
    let other = stated.filter(|stated| *stated != node.as_str());
    other.map(str::to_owned)
}

/// Returns the node's name, or why it can't be determined.
fn name(
    flags: &Flags<'_>,
    addresses: &[IpAddr],
    hints: &HostHints<'_>,
    overrides: &Overrides,
    notes: &mut Vec<String>,
) -> Result<NodeName, String> {
    // Installers number their members, and name the certificates after the hosts.
    if let Some(node) = hints
        .node
        .as_ref()
        .filter(|it| hints.is_service && !it.as_str().starts_with("localhost"))
    {
        let named = overrides.name(addresses).filter(|_| !addresses.is_empty());
        return Ok(named.unwrap_or(node).clone());
    }
    let Some(flag) = flags.get("name") else {
        if let Some(name) = overrides.name(addresses) {
            return Ok(name.clone());
        }
        notes.push(
            "--name is not set, so etcd calls this member default, and so does the cluster file: \
             --member NAME=ADDRESS names its node"
                .to_owned(),
        );
        return UNNAMED.parse().map_err(|error| format!("{error}"));
    };
    let Some(member) = &flag.value else {
        if let Some(name) = overrides.name(addresses) {
            return Ok(name.clone());
        }
        // etcd must find itself in the list, so its entry there also gives the name.
        if let Some(listed) = listed_at(flags, addresses) {
            return node_of(listed, addresses, overrides, notes);
        }
        let why = "--name comes from a variable whose value is not in the manifest";
        let node = hints.node.clone().ok_or(why)?;
        notes.push(format!("{why}: taken for {node}, the node's name"));
        return Ok(node);
    };
    node_of(member, addresses, overrides, notes).or_else(|error| {
        let node = hints.node.clone().ok_or(error)?;
        notes.push(renamed_note(member, &node));
        Ok(node)
    })
}

/// Returns the node of the etcd member `member`: the one that the operator names at its addresses,
/// or else the one with that name. etcd accepts any name, but Kubernetes does not.
pub(super) fn node_of(
    member: &str,
    addresses: &[IpAddr],
    overrides: &Overrides,
    notes: &mut Vec<String>,
) -> Result<NodeName, String> {
    if let Some(name) = overrides.name(addresses).filter(|_| !addresses.is_empty()) {
        return Ok(name.clone());
    }
    let error = match member.parse() {
        Ok(name) => return Ok(name),
        Err(error) => error,
    };
    let normalized = member.to_ascii_lowercase().replace('_', "-").parse();
    let node = normalized.map_err(|_| format!("--name: {error}"))?;
    notes.push(renamed_note(member, &node));
    Ok(node)
}

fn renamed_note(member: &str, node: &NodeName) -> String {
    format!(
        "etcd calls the member {member}, which is not a valid node name: the cluster file calls it {node}; \
         --member NAME=ADDRESS names it otherwise"
    )
}

/// The name that `--initial-cluster` gives the member at one of these addresses.
fn listed_at<'f>(flags: &'f Flags<'_>, addresses: &[IpAddr]) -> Option<&'f str> {
    let entries = flags.list("initial-cluster").into_iter();
    let mut entries = entries.filter_map(|entry| entry.split_once('='));
    let is_own = |url: &str| in_initial_cluster(url).is_some_and(|ip| addresses.contains(&ip));
    entries.find_map(|(name, url)| is_own(url).then_some(name))
}

/// True for this member's own entry in `--initial-cluster`. Once it has data, etcd may use a
/// different name from the one in the list.
pub(super) fn is_own_entry(flags: &Flags<'_>, own: &Identity, name: &str, url: &str) -> bool {
    let is_here = |ip| ip == own.address || own.extra_addresses.contains(&ip);
    flags.value("name") == Some(name) || in_initial_cluster(url).is_some_and(is_here)
}
