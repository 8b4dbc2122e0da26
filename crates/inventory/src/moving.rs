//! The member that is to get another address. These facts depend on the request, and are never saved.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use etcdha_manifest::pod::StaticPod;
use etcdha_manifest::{AddressError, EtcdAddresses, dropped_client_urls, readdress};
use etcdha_model::{ClientUrl, ClusterSpec, FileText, Host, MemberSpec, NodeName};
use etcdha_steps::{FileExpectation, LeafIssue, WriteFile};

use crate::{EtcdSetup, RestartedBy};

/// What has to be known before a member moves.
#[derive(Clone, Debug)]
pub struct Moving {
    /// The files to restart it with, or why they can't be edited.
    pub restart: Result<MovedFiles, String>,
    /// The connection error, if no host responds at its address.
    pub address_error: Option<String>,
    /// The certificates that it needs.
    pub certificates: Vec<LeafIssue>,
    /// The certificate that the node's apiserver needs.
    pub apiserver_certificate: Option<LeafIssue>,
    /// Why no certificate can be issued.
    pub no_ca: Option<String>,
    /// The node whose copy of the CA signs, if the configured one is unavailable.
    pub ca_fallback_node: Option<NodeName>,
    /// Nodes whose apiservers use an address that the member will stop listening on.
    pub stranded: Vec<NodeName>,
}

/// A member's files, edited for its new addresses.
#[derive(Clone, Debug)]
pub struct MovedFiles {
    /// What the files say before the edit.
    pub setup: EtcdSetup,
    /// Its manifest or environment file, possibly unchanged.
    pub file: WriteFile,
    /// The client URLs that it will stop listening on.
    pub dropped_urls: Vec<ClientUrl>,
    pub restarted_by: RestartedBy,
}

impl MovedFiles {
    /// Edits the member's manifest, which is given by its path, its mode and its text.
    pub fn of_pod(
        spec: &ClusterSpec,
        member: &MemberSpec,
        (path, mode, text): (&Path, u32, &str),
    ) -> Result<Self, AddressError> {
        let to = addresses(spec, member);
        let pod = StaticPod::parse(text.as_bytes())?;
        Ok(Self {
            setup: EtcdSetup::of_pod(path.to_owned(), &pod).ok_or(AddressError::NoEtcd)?,
            file: rewrite(member, (path, mode, &text.into()), &readdress(text, &to)?),
            dropped_urls: dropped_client_urls(text, &to)?,
            restarted_by: RestartedBy::Kubelet,
        })
    }
}

/// Returns the edit of a file, which is given by its path, its mode and its text.
pub fn rewrite(
    member: &MemberSpec,
    (path, mode, text): (&Path, u32, &FileText),
    contents: &str,
) -> WriteFile {
    let name = path.file_name().unwrap_or_default().display();
    WriteFile {
        what: format!("{name} ({})", member.address),
        path: path.to_owned(),
        mode,
        contents: text.edited(contents),
        expect: FileExpectation::of_text(text),
        starts: None,
    }
}

/// Returns the URLs that a member has according to the cluster file.
pub fn addresses(spec: &ClusterSpec, member: &MemberSpec) -> EtcdAddresses {
    let client = |ip| spec.etcd.client_url(Host::Ip(ip));
    let peer = |ip| spec.etcd.peer_url(Host::Ip(ip));
    let loopback = match member.address {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::LOCALHOST),
    };
    EtcdAddresses {
        client: spec.client_url(member),
        peer: spec.peer_url(member),
        listen_client: std::iter::once(loopback)
            .chain(member.addresses())
            .map(client)
            .collect(),
        listen_peer: member.addresses().map(peer).collect(),
    }
}
