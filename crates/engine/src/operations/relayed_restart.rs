//! Replaces the pod of a member while the apiserver on its host, which has no other member, goes on
//! serving through a [`Relay`].
//!
//! Without that, the apiserver would have to be stopped: see `static_pod`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use etcdha_clients::etcd::{Connection, TlsMaterial};
use etcdha_host::client_key::KeyFile;
use etcdha_host::dial::{dial, over_tls};
use etcdha_host::node::Node;
use etcdha_host::remote::relay::{Relay, Route};
use etcdha_host::{Hosts, files, http};
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClientUrl, EtcdUrl, EtcdVersion, MemberId, Scheme};
use etcdha_steps::{EtcdUse, RestartMember};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::static_pod::{self, ETCD, has_exited};
use super::wait_apiserver::REQUEST_TIMEOUT;
use crate::apiserver::etcd_access;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

/// How long the relay stays for a member that is slow to start, in seconds.
const START_SECONDS: u64 = 120;

const INTERVAL: Duration = Duration::from_millis(150);

/// Returns the client URLs of the other healthy voters, the leader's first.
pub(super) fn other_members(view: &ClusterView, own: MemberId) -> Vec<ClientUrl> {
    let others = view.voters().filter(|it| it.info.id != own);
    let mut others = Vec::from_iter(others.filter(|it| it.is_healthy()));
    let leader = view.leader().map(|it| it.info.id);
    others.sort_by_key(|it| Some(it.info.id) != leader);
    Vec::from_iter(others.iter().flat_map(|it| it.info.client_urls.clone()))
}

/// Finds another member that the host's apiserver would accept in place of its own, and that accepts
/// the apiserver. The error says why there is none.
pub(super) async fn find_route(
    node: &Node,
    etcd: &EtcdUse,
    others: &[ClientUrl],
) -> Result<Route, String> {
    let (url, from) = etcd
        .loopback_server()
        .ok_or("it uses no loopback address")?;
    let mut why = "no other member is healthy".to_owned();
    for ClientUrl(other) in others {
        if other.host.is_loopback() || other.scheme != url.scheme {
            continue;
        }
        let trial = try_as_apiserver(node, etcd, from, other);
        match tokio::time::timeout(REQUEST_TIMEOUT, trial).await {
            Ok(Ok(())) => {
                let to = (other.host.bare(), other.port);
                return Ok(Route { from, to });
            }
            Ok(Err(error)) => why = format!("{other}: {}", error_chain(&*error)),
            Err(_) => why = format!("{other} does not answer"),
        }
    }
    Err(why)
}

/// Connects from the node to `other` with the apiserver's files, and takes it for the server at `own`.
async fn try_as_apiserver(
    node: &Node,
    etcd: &EtcdUse,
    own: SocketAddr,
    other: &EtcdUrl,
) -> Result<(), Box<dyn std::error::Error>> {
    let hosts = Hosts::as_seen_from(&node.host).ok_or("its host is not reached by ssh")?;
    let stream = dial(&hosts, &other.host, other.port).await?;
    if other.scheme == Scheme::Http {
        return Ok(());
    }
    let (Some(ca), Some(certificate), Some(key)) = (&etcd.ca_file, &etcd.cert_file, &etcd.key_file)
    else {
        return Err("the apiserver has no certificate for etcd".into());
    };
    let tls = TlsMaterial {
        ca: files::read(node.path(ca))?,
        identity: Some((
            files::read(node.path(certificate))?,
            KeyFile::read(node.path(key))?,
        )),
    };
    let config = Arc::new(http::request::config(&(&tls).into())?);
    let mut stream = over_tls(stream, own.ip().into(), config).await?;
    // In TLS 1.3, a server rejects a client's certificate only after the handshake.
    stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").await?;
    stream.read_u8().await?;
    Ok(())
}

/// Writes the member's new manifest, and returns when its new process serves or has failed. The
/// next step tells which.
pub(super) async fn replace(
    step: &RestartMember,
    context: &Context,
    node: &Node,
    (route, release): (Route, Option<&EtcdVersion>),
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let (hosts, file) = (&context.hosts, &step.file);
    let present = files::read(node.path(&file.path))?;
    let relay = Relay::start(&node.host, route)?;
    let replaced = async {
        let fallback = (&present[..], file.mode);
        static_pod::make_way(hosts, node, &file.path, fallback, release, progress).await?;
        relay.release_port()?;
        let text = file.contents.as_bytes();
        static_pod::write(hosts, node, &file.path, text, file.mode, progress).await?;
        await_member(step, context, node).await
    };
    let replaced = replaced.await;
    relay.close();
    replaced
}

/// Asks the member as the apiserver will, because its other addresses may have changed.
async fn await_member(
    step: &RestartMember,
    context: &Context,
    node: &Node,
) -> Result<(), StepError> {
    let (Some(hosts), Some(etcd)) = (Hosts::as_seen_from(&node.host), &step.relay) else {
        return Ok(());
    };
    let Some((url, _)) = etcd.loopback_server() else {
        return Ok(());
    };
    let access = etcd_access(etcd, &hosts, node, context.request_timeout(REQUEST_TIMEOUT))?;
    let url = ClientUrl(url);
    let is_decided = async || match Connection::open(&url, &access).await {
        Ok(connection) => connection.linearizable_read().await.is_ok(),
        Err(_) => has_exited(node, ETCD),
    };
    Poll::for_seconds(START_SECONDS, INTERVAL)
        .holds(is_decided)
        .await;
    Ok(())
}
