//! Has this machine's container runtime pull an image, through the interface that the kubelet uses.
//!
//! That works with every runtime and with all of its settings for registries, and needs no other
//! program. The messages are those of `k8s.io/cri-api/pkg/apis/runtime/v1/api.proto`.

use std::path::Path;

use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tonic::client::Grpc;
use tonic::codegen::http::Uri;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

/// containerd before 1.6 has only the second one.
const VERSIONS: [&str; 2] = ["v1", "v1alpha2"];

/// `ImageStatusRequest` and `PullImageRequest` both begin with an `ImageSpec`.
#[derive(Clone, PartialEq, prost::Message)]
struct ImageRequest {
    #[prost(message, optional, tag = "1")]
    image: Option<ImageSpec>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ImageSpec {
    #[prost(string, tag = "1")]
    image: String,
}

/// Both responses have their first field only if the runtime has the image.
#[derive(Clone, PartialEq, prost::Message)]
struct ImageResponse {
    #[prost(bytes = "vec", optional, tag = "1")]
    image: Option<Vec<u8>>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Pulled {
    /// The runtime has the image now.
    Present,
    /// The runtime can't get it, for this reason.
    Failed(String),
    /// Nothing at that socket serves a kubelet. That is so for the containerd which Docker installs.
    NoRuntime,
}

/// Pulls an image, unless the runtime at this socket has it.
pub async fn ensure_image(socket: &Path, image: &str) -> Pulled {
    let socket = socket.to_owned();
    let connector = tower::service_fn(move |_: Uri| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_static("http://localhost");
    let Ok(channel) = endpoint.connect_with_connector(connector).await else {
        return Pulled::NoRuntime;
    };
    for version in VERSIONS {
        let response = match call(&channel, version, "ImageStatus", image).await {
            Err(status) if status.code() == Code::Unimplemented => continue,
            Ok(ImageResponse { image: None }) => call(&channel, version, "PullImage", image).await,
            response => response,
        };
        return match response {
            Ok(_) => Pulled::Present,
            Err(status) => Pulled::Failed(status.message().to_owned()),
        };
    }
    Pulled::NoRuntime
}

async fn call(
    channel: &Channel,
    version: &str,
    method: &str,
    image: &str,
) -> Result<ImageResponse, Status> {
    let path = PathAndQuery::try_from(format!("/runtime.{version}.ImageService/{method}"));
    let path = path.map_err(|error| Status::internal(error.to_string()))?;
    let image = image.to_owned();
    let request = Request::new(ImageRequest {
        image: Some(ImageSpec { image }),
    });
    let mut client = Grpc::new(channel.clone());
    let ready = client.ready().await;
    ready.map_err(|error| Status::unavailable(error.to_string()))?;
    let response = client.unary(request, path, ProstCodec::default()).await?;
    Ok(response.into_inner())
}
