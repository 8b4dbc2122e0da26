//! Configures and queries the real kubelet on a test host.
//!
//! It stands alone: without a kubeconfig it runs the static pods and nothing else.
//! The file is `KubeletConfiguration` (`k8s.io/kubelet/config/v1beta1`).
//!
//! Invariant: it writes only to the host's private directories and to what `host/isolation.rs`
//! mounts over the machine's.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::fd::AsFd;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::programs::Version;

/// The kubelet's unauthenticated, plain HTTP port. Each host has its own network namespace.
const READ_ONLY_PORT: u16 = 10255;
/// How long the kubelet may take to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the configuration.
pub(crate) fn configuration() -> String {
    format!(
        "apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
staticPodPath: /etc/kubernetes/manifests
authentication:
  anonymous: {{enabled: true}}
  webhook: {{enabled: false}}
authorization:
  mode: AlwaysAllow
readOnlyPort: {READ_ONLY_PORT}
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
# A full disk of the machine is not what is tested.
evictionHard:
  memory.available: 1%
  nodefs.available: 1%
  nodefs.inodesFree: 1%
  imagefs.available: 1%
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
resolvConf: /etc/resolv.conf
"
    )
}

/// Returns the kubelet's command line after its name.
pub(crate) fn arguments(
    version: Version,
    config: &str,
    node: &str,
    address: Ipv4Addr,
) -> Vec<String> {
    let mut arguments = vec![
        format!("--config={config}"),
        format!("--hostname-override={node}"),
        format!("--node-ip={address}"),
        "--container-runtime-endpoint=unix:///run/containerd/containerd.sock".to_owned(),
        // The default is below /usr.
        "--volume-plugin-dir=/var/lib/kubelet/volume-plugins".to_owned(),
    ];
    // Required until dockershim was removed in 1.24; the flag itself was removed in 1.27.
    if version.minor < 24 {
        arguments.push("--container-runtime=remote".to_owned());
    }
    arguments
}

/// Sends a GET to the kubelet of the host whose first process is `init`, from within the host, so
/// that it works while the host is cut off.
pub(crate) fn get(init: i32, path: &str) -> Result<String> {
    let path = path.to_owned();
    // Enter the namespace in a throwaway thread.
    thread::spawn(move || {
        let namespace =
            File::open(format!("/proc/{init}/ns/net")).context("open the host's network")?;
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
            .context("enter the host's network")?;
        http_get(&path)
    })
    .join()
    .map_err(|_| anyhow!("the asking thread panicked"))?
}

fn http_get(path: &str) -> Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, READ_ONLY_PORT))
        .context("connect to the kubelet")?;
    stream
        .set_read_timeout(Some(RESPONSE_TIMEOUT))
        .context("set the time for an answer")?;
    // With HTTP/1.0 the response ends with the connection and is not chunked.
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").context("ask the kubelet")?;
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .context("read the kubelet's answer")?;
    let (head, body) = response
        .split_once("\r\n\r\n")
        .context("the kubelet's answer has no end of its headers")?;
    let status = head.lines().next().unwrap_or_default();
    if !status.contains(" 200 ") {
        bail!("the kubelet answered {status} to GET {path}: {body}");
    }
    Ok(body.to_owned())
}
