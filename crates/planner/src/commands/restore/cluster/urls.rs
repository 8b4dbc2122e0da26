//! The URLs of a restored member, taken from the manifest or unit that will start it.
//!
//! The cluster file has only one address per member and always assumes TLS. Peer URLs are written
//! into the restored data, so with any other URLs the members would not find each other.

use std::net::IpAddr;
use std::path::Path;

use etcdha_inventory::restoring::ObservedMember;
use etcdha_inventory::supervisor::{FoundEtcd, MemberSupervisor};
use etcdha_model::ClusterSpec;
use etcdha_model::{ClientUrl, EtcdUrl, Host, MemberSpec, PeerUrl, Refusal, RefusalId, Scheme};

use super::ClusterRestore;

/// What etcd advertises without the flag.
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// The settings in a manifest or unit.
struct UrlSettings<'a> {
    file: &'a Path,
    peer_urls: &'a [String],
    client_urls: &'a [String],
    cert_file: Option<&'a Path>,
}

fn settings(supervisor: Option<&MemberSupervisor>) -> Option<UrlSettings<'_>> {
    match supervisor? {
        MemberSupervisor::Pod(FoundEtcd::One(pod)) => Some(UrlSettings {
            file: &pod.path,
            peer_urls: &pod.peer_urls,
            client_urls: &pod.client_urls,
            cert_file: pod.cert_file.as_deref(),
        }),
        MemberSupervisor::Service {
            found: Some(unit), ..
        } => Some(UrlSettings {
            file: &unit.path,
            peer_urls: &unit.peer_urls,
            client_urls: &unit.client_urls,
            cert_file: unit.cert_file.as_deref(),
        }),
        _ => None,
    }
}

fn parsed(urls: &[String]) -> impl Iterator<Item = EtcdUrl> {
    urls.iter().filter_map(|url| url.parse().ok())
}

/// The client URLs that a member advertises.
pub(super) fn advertised(member: &ObservedMember) -> Vec<EtcdUrl> {
    let settings = settings(member.supervisor.as_ref());
    settings.map_or_else(Vec::new, |settings| parsed(settings.client_urls).collect())
}

/// Returns the path of the certificate that a member serves to its clients.
pub fn certificate_file(supervisor: &MemberSupervisor) -> Option<&Path> {
    settings(Some(supervisor))?.cert_file
}

/// Returns the URL at which the member will serve clients, or `None` if its files don't say.
/// `certified` are the addresses in its certificate.
pub fn client_url(
    member: &MemberSpec,
    supervisor: &MemberSupervisor,
    certified: &[IpAddr],
) -> Option<ClientUrl> {
    let settings = settings(Some(supervisor))?;
    let own = Host::Ip(member.address);
    let urls = parsed(settings.client_urls).filter(|url| !url.host.is_loopback());
    let mut url = urls.min_by_key(|url| (url.host != own, url.scheme != Scheme::Https))?;
    // A name may resolve only inside the cluster, so the address is used wherever TLS allows it.
    let is_other = matches!(url.host, Host::Ip(ip) if !ip.is_unspecified());
    if !is_other && (url.scheme == Scheme::Http || certified.contains(&member.address)) {
        url.host = own;
    }
    Some(ClientUrl(url))
}

/// The peer URLs that the member will advertise; never empty.
///
/// # Errors
/// Its files name URLs that are invalid, or that its peers could not reach.
pub fn peer_urls(
    request: &ClusterRestore,
    spec: &MemberSpec,
    member: &ObservedMember,
) -> Result<Vec<PeerUrl>, Refusal> {
    let is_pod = matches!(member.supervisor, Some(MemberSupervisor::Pod(_)));
    // A unit may set them in a way that can't be resolved here.
    let settings =
        settings(member.supervisor.as_ref()).filter(|it| is_pod || !it.peer_urls.is_empty());
    let Some(settings) = settings else {
        return Ok(vec![request.spec.peer_url(spec)]);
    };
    let default = [DEFAULT_PEER_URL.to_owned()];
    let texts = match settings.peer_urls {
        [] => &default[..],
        texts => texts,
    };
    let refusal = |problem: String, fix: &str| {
        let what = format!("{} on {} {problem}", settings.file.display(), member.name);
        Refusal::new(RefusalId::EtcdManifestDiffers, what, fix)
    };
    let correct = "correct --initial-advertise-peer-urls there";
    let urls: Result<Vec<PeerUrl>, _> = texts.iter().map(|text| text.parse()).collect();
    let urls = urls.map_err(|error| refusal(format!("has a bad peer URL: {error}"), correct))?;
    let shown = texts.join(",");
    if urls.iter().all(|url| url.0.host.is_loopback()) {
        if request.members().count() == 1 {
            return Ok(urls);
        }
        let problem = format!("advertises {shown}, where its peers can't reach it");
        return Err(refusal(problem, correct));
    }
    // Peers may have a network of their own, but a file copied from another host has none of
    // this one's addresses.
    let peers = urls.iter().map(|url| url.0.clone());
    let is_own = peers
        .chain(parsed(settings.client_urls))
        .any(|url| match url.host {
            Host::Ip(ip) => spec.addresses().any(|own| own == ip),
            Host::Dns(_) => !url.host.is_loopback(),
        });
    if !is_own {
        let problem = format!(
            "advertises {shown} to its peers, and the cluster file says that the host is {}",
            spec.address
        );
        let fix = "correct that file, or the member's address in the cluster file";
        return Err(refusal(problem, fix));
    }
    Ok(urls)
}

/// Returns a member's client URL. A left-out member is assumed to use the scheme and port of the
/// others, if they agree: the cluster file can't say that there is no TLS.
pub fn url_to_ask(
    spec: &ClusterSpec,
    members: &[ObservedMember],
    member: &MemberSpec,
) -> ClientUrl {
    if let Some(seen) = members.iter().find(|seen| seen.name == member.name) {
        return seen.client_url.clone();
    }
    let mut url = spec.client_url(member);
    let others = members.iter().map(|seen| &seen.client_url.0);
    let mut others = others.map(|url| (url.scheme, url.port));
    if let Some(first) = others.next()
        && others.all(|other| other == first)
    {
        (url.0.scheme, url.0.port) = first;
    }
    url
}
