//! The calls of a continuous backup: a watch of all keys, and what such a watch does not report.
//!
//! The client library would decode each key and value, and a backup needs them byte for byte. So the
//! messages are written out here. Field numbers: etcd's `api/etcdserverpb/rpc.proto`.

use etcdha_model::Revision;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream::{self, StreamExt as _};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::channel::AuthChannel;
use super::connection::Connection;
use super::error::ClusterError;

const CALL: &str = "Watch";

/// This is etcd's own limit. A member that catches up sends a thousand revisions in one message.
const MAX_MESSAGE_BYTES: usize = i32::MAX as usize;

#[derive(Clone, PartialEq, prost::Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<CreateRequest>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CreateRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    range_end: Vec<u8>,
    #[prost(int64, tag = "3")]
    start_revision: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WatchResponse {
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(int64, tag = "5")]
    compact_revision: i64,
    #[prost(string, tag = "6")]
    cancel_reason: String,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Event {
    /// This is an enum of two values: 0 for a put, and 1 for a delete.
    #[prost(bool, tag = "1")]
    is_delete: bool,
    #[prost(bytes = "vec", tag = "2")]
    key_value: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AuthStatusRequest {}

#[derive(Clone, PartialEq, prost::Message)]
struct AuthStatusResponse {
    #[prost(bool, tag = "2")]
    enabled: bool,
    #[prost(uint64, tag = "3")]
    revision: u64,
}

/// A watch of all keys.
pub struct Watch<'a> {
    connection: &'a Connection,
    stream: Streaming<WatchResponse>,
}

/// What a watch delivers.
pub enum Watched {
    /// The events of whole revisions. Each is an `mvccpb.KeyValue`, with `true` for a delete.
    Events(Vec<(bool, Vec<u8>)>),
    /// The next revision is gone: the member has compacted up to this one.
    Compacted(i64),
}

async fn ready(channel: AuthChannel) -> Result<Grpc<AuthChannel>, Status> {
    let mut grpc = Grpc::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let ready = grpc.ready().await;
    ready.map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(grpc)
}

impl Connection {
    /// Watches all keys from a revision on (`etcdctl watch --prefix '' --rev`). Events that are not
    /// read yet hold up the other calls of this connection.
    ///
    /// # Errors
    /// The call is refused or not answered in time.
    pub async fn watch_all(&self, from: Revision) -> Result<Watch<'_>, ClusterError> {
        let create = Some(CreateRequest {
            key: vec![0],
            range_end: vec![0],
            start_revision: from.0,
        });
        let requests = tokio_stream::once(WatchRequest { create }).chain(tokio_stream::pending());
        let mut request = Request::new(requests);
        // Without this, a member that has lost its quorum stays silent.
        let required = MetadataValue::from_static("true");
        request.metadata_mut().insert("hasleader", required);
        let call = async {
            let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
            let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
            let mut grpc = ready(self.channel.clone()).await?;
            Ok::<_, etcd_client::Error>(grpc.streaming(request, path, codec).await?)
        };
        Ok(Watch {
            connection: self,
            stream: self.call(CALL, call).await?.into_inner(),
        })
    }

    /// Returns the TTL that a lease was granted with, or 0 if it is gone
    /// (`etcdctl lease timetolive`).
    pub async fn granted_ttl(&self, lease: i64) -> Result<i64, ClusterError> {
        let mut client = self.client.lease_client();
        let call = client.time_to_live(lease, None);
        let answer = self.call("LeaseTimeToLive", call).await?;
        Ok(answer.granted_ttl())
    }

    /// Returns whether authentication is on, and the revision of the users and roles
    /// (`etcdctl auth status`). Each call writes a raft entry, which crashes a member of etcd 3.4.
    /// So the cluster's version must be at least 3.5.
    pub async fn auth_status(&self) -> Result<(bool, u64), ClusterError> {
        let call = async {
            let path = PathAndQuery::from_static("/etcdserverpb.Auth/AuthStatus");
            let codec = ProstCodec::<AuthStatusRequest, AuthStatusResponse>::default();
            let mut grpc = ready(self.channel.clone()).await?;
            let request = Request::new(AuthStatusRequest {});
            Ok::<_, etcd_client::Error>(grpc.unary(request, path, codec).await?)
        };
        let answer = self.call("AuthStatus", call).await?.into_inner();
        Ok((answer.enabled, answer.revision))
    }
}

impl Watch<'_> {
    /// Waits for the next events, however long that takes.
    ///
    /// # Errors
    /// The connection broke, or the member ended the watch.
    pub async fn receive(&mut self) -> Result<Watched, ClusterError> {
        loop {
            let status = match self.stream.message().await {
                Ok(Some(response)) if response.compact_revision > 0 => {
                    return Ok(Watched::Compacted(response.compact_revision));
                }
                Ok(Some(response)) if response.canceled => {
                    Status::new(Code::Aborted, response.cancel_reason)
                }
                Ok(Some(response)) if response.events.is_empty() => continue,
                Ok(Some(response)) => {
                    let events = response.events.into_iter();
                    let events = events.map(|event| (event.is_delete, event.key_value));
                    return Ok(Watched::Events(events.collect()));
                }
                Ok(None) => Status::unavailable("the member has ended the watch"),
                Err(status) => status,
            };
            return Err(self.connection.status_error(CALL, &status).await);
        }
    }
}
