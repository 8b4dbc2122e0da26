//! The calls of a continuous backup: a watch of all keys, and what such a watch does not report.
//!
//! The client library would decode each key and value, and a backup needs them byte for byte. So the
//! messages are written out here. Field numbers: etcd's `api/etcdserverpb/rpc.proto`.

use std::future::ready;

use etcd_client::GetOptions;
use etcdha_model::Revision;
use etcdha_model::etcd::ClusterError;
use http_body_util::{BodyExt as _, Full};
use prost::Message as _;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::Bytes;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{self, Version};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;
use tower::ServiceExt as _;

use super::channel::AuthChannel;
use super::connection::Connection;
use super::hash_kv::is_compacted;
use super::watch_stream::{Decoder, Watched};

const CALL: &str = "Watch";

/// How much of what has arrived is decoded before its events are returned.
const BATCH_BYTES: usize = 64 << 10;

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
    body: Body,
    decoder: Decoder,
}

/// Sends the only request of a watch, and returns the stream of its responses. A member goes on
/// after the end of the requests, and the watch ends when the stream is dropped.
async fn begin(channel: AuthChannel, from: Revision) -> Result<Body, Status> {
    let create = Some(CreateRequest {
        key: vec![0],
        range_end: vec![0],
        start_revision: from.0,
    });
    let message = WatchRequest { create }.encode_to_vec();
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
    let framed = [&[0], &length.to_be_bytes()[..], &message].concat();
    let request = http::Request::post("/etcdserverpb.Watch/Watch")
        .version(Version::HTTP_2)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        // Without this, a member that has lost its quorum stays silent.
        .header("hasleader", "true")
        .body(Body::new(Full::new(Bytes::from(framed))));
    let request = request.map_err(|error| Status::internal(error.to_string()))?;
    let response = channel.oneshot(request).await;
    let response = response.map_err(Status::from_error)?;
    match Status::from_header_map(response.headers()) {
        Some(status) => Err(status),
        None if response.status().is_success() => Ok(response.into_body()),
        None => Err(Status::unavailable(response.status().to_string())),
    }
}

impl Connection {
    /// Watches all keys from a revision on (`etcdctl watch --prefix '' --rev`). Events that are not
    /// read yet hold up the other calls of this connection.
    ///
    /// # Errors
    /// The call is refused or not answered in time.
    pub async fn watch_all(
        &self,
        from: Revision,
        max_revision_bytes: usize,
    ) -> Result<Watch<'_>, ClusterError> {
        let call = async { Ok::<_, etcd_client::Error>(begin(self.channel.clone(), from).await?) };
        Ok(Watch {
            connection: self,
            body: self.call(CALL, call).await?,
            decoder: Decoder::new(max_revision_bytes),
        })
    }

    /// Returns the revision up to which the member has compacted, without making it read its data.
    pub async fn compaction_revision(&self) -> Result<Option<i64>, ClusterError> {
        // Only a watch names that revision. It is refused at once if its start is compacted, and
        // would otherwise read the whole history.
        let mut client = self.client.kv_client();
        let options = GetOptions::new().with_revision(1).with_serializable();
        match self
            .call("Range", client.get("health", Some(options)))
            .await
        {
            Err(error) if is_compacted(&error) => {}
            answer => return answer.map(|_| None),
        }
        let mut watch = self.watch_all(Revision(1), 0).await?;
        match tokio::time::timeout(self.timeout, watch.receive()).await {
            Ok(Ok(Watched::Compacted(revision))) => Ok(Some(revision)),
            Ok(Ok(_)) => Err(self.incomplete(CALL, "the revision of the compaction")),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(self.timed_out(CALL, self.timeout)),
        }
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
            let mut grpc = Grpc::new(self.channel.clone());
            let ready = grpc.ready().await;
            ready.map_err(|error| Status::unavailable(error.to_string()))?;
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
        match self.next().await {
            Ok(watched) => Ok(watched),
            Err(status) => Err(self.connection.status_error(CALL, &status).await),
        }
    }

    async fn next(&mut self) -> Result<Watched, Status> {
        loop {
            if let Some(decoded) = self.decoder.decoded.pop_front() {
                return decoded;
            }
            // The events that came before an error may be the last writes of a dying cluster.
            if let Err(status) = self.decode_batch().await {
                self.decoder.decoded.push_back(Err(status));
            }
        }
    }

    /// Waits for one frame, and adds those that have arrived with it.
    async fn decode_batch(&mut self) -> Result<(), Status> {
        let ended = || Status::unavailable("the member has ended the watch");
        let mut count = 0;
        while count < BATCH_BYTES {
            let frame = tokio::select! {
                biased;
                frame = self.body.frame() => frame.ok_or_else(ended)??,
                () = ready(()), if count > 0 => break,
            };
            let Some(bytes) = frame.data_ref() else {
                let status = frame.trailers_ref().and_then(Status::from_header_map);
                let status = status.filter(|it| !it.message().is_empty());
                return Err(status.unwrap_or_else(ended));
            };
            self.decoder.feed(bytes)?;
            count += bytes.len();
        }
        Ok(())
    }
}
