//! Runs the step [`VerifyKeys`].

use std::net::Ipv4Addr;
use std::time::Duration;

use etcdha_clients::apiserver::{
    ApiAccess, component_url, config_map_entry, key_id_of, request_token,
};
use etcdha_host::Hosts;
use etcdha_host::client_key::{ClientIdentity, KeyFile};
use etcdha_host::files;
use etcdha_host::http::request::{HttpRequest, HttpTls, send, send_unverified};
use etcdha_host::node::Node;
use etcdha_model::request::Key;
use etcdha_model::{EtcdUrl, Host};
use etcdha_steps::key_rotation::{RecordedAuthority, RecordedTokenKey};
use etcdha_steps::{Outcome, VerifyKeys};
use zeroize::Zeroizing;

use super::Operation;
use super::issuing::{missing_params, pki};
use super::record_rotation::read_record;
use super::wait_apiserver::REQUEST_TIMEOUT;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::engine::error_chain;
use crate::error::StepError;
use crate::poll::Poll;

const UNAUTHORIZED: u16 = 401;

/// Every server authenticates a request for this path, if the request has credentials.
const PATH: &str = "/healthz";

/// The other components of a master, with their default ports.
const COMPONENTS: [(&str, u16); 2] = [
    ("kube-controller-manager", 10257),
    ("kube-scheduler", 10259),
];

/// A certificate in PEM, and its key.
type Pair = (Vec<u8>, KeyFile);

/// Sends the requests from the step's node, because some servers listen only on its loopback address.
struct Prover<'a> {
    step: &'a VerifyKeys,
    node: &'a Node,
    master: &'a Node,
    access: ApiAccess,
    hosts: Hosts,
    poll: Poll<'a>,
    timeout: Duration,
}

impl Operation for VerifyKeys {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let prover = Prover {
            step: self,
            node,
            master: context.node(self.master.as_str())?,
            access: api_access(&self.api, context)?,
            hosts: Hosts::as_seen_from(&node.host)
                .ok_or_else(|| StepError::Message(format!("{on} has no ssh:")))?,
            poll: Poll::for_seconds(self.deadline_seconds, Duration::from_secs(1))
                .reporting(progress),
            timeout: context.request_timeout(REQUEST_TIMEOUT),
        };
        let record = read_record(prover.master, &self.directory)?;
        if let Some(ca) = record.authorities.get(&Key::Ca) {
            prover.verify_administrator(ca).await?;
        }
        if prover.is_on_master() {
            if let Some(ca) = record.authorities.get(&Key::FrontProxyCa) {
                prover.verify_front_proxy(ca).await?;
            }
            if let Some(key) = &record.service_accounts {
                prover.verify_tokens(key).await?;
            }
        }
        Ok(Outcome::Plain)
    }
}

impl Prover<'_> {
    fn is_on_master(&self) -> bool {
        self.node.name == self.master.name
    }

    fn old_client(&self, ca: &RecordedAuthority) -> Pair {
        let key = ca.old_client_key.0.as_bytes().to_vec();
        (
            ca.old_client.clone().into_bytes(),
            KeyFile::of(&self.master.path(&self.step.directory), key),
        )
    }

    async fn verify_administrator(&self, ca: &RecordedAuthority) -> Result<(), StepError> {
        let new = self
            .access
            .credentials
            .identity
            .as_ref()
            .ok_or_else(missing_params)?;
        let old = self.old_client(ca);
        let verify = async |program: &str, url: &EtcdUrl| {
            self.verify_pairs(program, url, &HttpRequest::get(PATH), new, &old)
                .await
        };
        if let Some(name) = &self.step.kubelet {
            let url = self.kubelet_url(name).await?;
            if !self.lacks_certificate(&url).await {
                verify("the kubelet", &url).await?;
            }
        }
        if !self.is_on_master() {
            return Ok(());
        }
        verify("the apiserver", &self.access.url.0).await?;
        for (program, port) in COMPONENTS {
            let runs = async || {
                Ok(self
                    .node
                    .processes(program)?
                    .pop()
                    .ok_or_else(|| "it does not run".to_owned()))
            };
            let process = self.poll.until(program, runs).await?;
            if let Some(url) = component_url(&process.argv, port) {
                verify(program, &url).await?;
            }
        }
        let is_published = async || {
            Ok(
                match config_map_entry(&self.access, "kube-system", "kube-root-ca.crt", "ca.crt")
                    .await
                {
                    Ok(Some(text)) if text.contains(ca.new.trim()) => Ok(()),
                    Ok(_) => Err(
                        "the controller manager has not written it to kube-root-ca.crt".to_owned(),
                    ),
                    Err(error) => Err(error_chain(&error)),
                },
            )
        };
        self.poll.until("the new CA for pods", is_published).await
    }

    /// Until its request for a serving certificate is approved, a kubelet accepts no client at all.
    async fn lacks_certificate(&self, kubelet: &EtcdUrl) -> bool {
        let request = HttpRequest::get(PATH);
        let response = send_unverified(&self.hosts, kubelet, &request, None, self.timeout).await;
        response.is_err_and(|error| error.to_string().contains("alert: InternalError"))
    }

    /// Returns the address at which the apiservers reach a kubelet.
    async fn kubelet_url(&self, name: &str) -> Result<EtcdUrl, StepError> {
        let node = self
            .access
            .object(&format!("/api/v1/nodes/{name}"))
            .await?
            .unwrap_or_default();
        let port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_u64();
        let port = port.and_then(|port| port.try_into().ok()).unwrap_or(10250);
        let mut addresses = node["status"]["addresses"].as_array().into_iter().flatten();
        let address = addresses.find_map(|entry| {
            entry["address"]
                .as_str()
                .filter(|_| entry["type"] == "InternalIP")?
                .parse()
                .ok()
        });
        Ok(EtcdUrl::new(
            true,
            Host::Ip(address.unwrap_or(Ipv4Addr::LOCALHOST.into())),
            port,
        ))
    }

    async fn verify_front_proxy(&self, ca: &RecordedAuthority) -> Result<(), StepError> {
        let VerifyKeys {
            directory, moved, ..
        } = self.step;
        let path = |name: &str| self.master.path(moved.place_of(directory.join(name)));
        let new = (
            files::read(path("front-proxy-client.crt"))?,
            KeyFile::read(path("front-proxy-client.key"))?,
        );
        let request = HttpRequest {
            remote_user: Some("etcdha-probe"),
            ..HttpRequest::get(PATH)
        };
        self.verify_pairs(
            "the apiserver",
            &self.access.url.0,
            &request,
            &new,
            &self.old_client(ca),
        )
        .await
    }

    /// The new certificate shows that a refusal is about the old one, and not about the request.
    async fn verify_pairs(
        &self,
        program: &str,
        url: &EtcdUrl,
        request: &HttpRequest<'_>,
        new: &Pair,
        old: &Pair,
    ) -> Result<(), StepError> {
        for ((certificate, key), is_new) in [(new, true), (old, false)] {
            let check = async || {
                let identity = ClientIdentity::from_pem(certificate, key).map_err(pki)?;
                let response =
                    send_unverified(&self.hosts, url, request, Some(identity), self.timeout).await;
                Ok(response
                    .map_err(|error| error.to_string())
                    .and_then(|response| judge(response.status, is_new)))
            };
            self.poll
                .until(self.goal(program, is_new, "certificate"), check)
                .await?;
        }
        Ok(())
    }

    async fn verify_tokens(&self, key: &RecordedTokenKey) -> Result<(), StepError> {
        let new = request_token(&self.access, 600).await?;
        if key_id_of(new.as_bytes()).as_ref() != Some(&key.id) {
            return Err(StepError::Message(format!(
                "the apiserver of {} does not sign tokens with the new key",
                self.node.name
            )));
        }
        self.verify_token(&new, true).await?;
        self.verify_token(&key.old_token.0, false).await
    }

    async fn verify_token(&self, token: &Zeroizing<String>, is_new: bool) -> Result<(), StepError> {
        let tls = HttpTls {
            ca: &self.access.credentials.ca,
            identity: None,
        };
        let request = HttpRequest {
            token: Some(token),
            ..HttpRequest::get(PATH)
        };
        let check = async || {
            let response = send(
                &self.hosts,
                &self.access.url.0,
                &request,
                Some(&tls),
                self.timeout,
            )
            .await;
            Ok(response
                .map_err(|error| error.to_string())
                .and_then(|response| judge(response.status, is_new)))
        };
        self.poll
            .until(self.goal("the apiserver", is_new, "token"), check)
            .await
    }

    fn goal(&self, program: &str, is_new: bool, credential: &str) -> String {
        let verb = if is_new {
            "accept the new"
        } else {
            "refuse the old"
        };
        format!("{program} of {} to {verb} {credential}", self.node.name)
    }
}

/// A server that answers 403 has recognized the user, who merely lacks a right.
fn judge(status: u16, is_new: bool) -> Result<(), String> {
    match (status, is_new) {
        (200 | 403, true) | (UNAUTHORIZED, false) => Ok(()),
        _ => Err(format!("it answers {status}")),
    }
}
