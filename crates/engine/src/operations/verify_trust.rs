//! Runs the step [`VerifyTrust`].

use etcdha_clients::etcd::{ClusterAccess, Connection, TlsMaterial};
use etcdha_host::client_key::{ClientIdentity, KeyFile};
use etcdha_host::{Hosts, http, tls_probe};
use etcdha_model::{ClientUrl, EtcdUrl};
use etcdha_steps::{Outcome, VerifyTrust};

use super::Operation;
use super::issuing::{missing_params, pki};
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

const TIMEOUT_SECONDS: u64 = 20;

impl Operation for VerifyTrust {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (node, mut access) = (context.node(on)?, context.access()?.clone());
        access.hosts = Hosts::as_seen_from(&node.host)
            .ok_or_else(|| StepError::Message(format!("{on} has no ssh:")))?;
        let ca = access.tls.take().map(|it| it.ca).unwrap_or_default();
        for probe in self.probes.get().ok_or_else(missing_params)? {
            let (url, key) = (&probe.url, KeyFile::read(node.path(&probe.key))?);
            let poll = Poll::for_seconds(TIMEOUT_SECONDS, INTERVAL).reporting(progress);
            access.tls = Some(TlsMaterial {
                ca: ca.clone(),
                identity: Some((probe.accepted.clone().into(), key.clone())),
            });
            poll.until(format!("{url} to accept a valid certificate"), async || {
                Ok(answers(&access, url).await)
            })
            .await?;
            let Some(old) = &probe.refused else { continue };
            access.tls = Some(TlsMaterial {
                ca: ca.clone(),
                identity: Some((old.clone().into(), key.clone())),
            });
            let refuses = async || {
                let identity = ClientIdentity::from_pem(old.as_bytes(), &key).map_err(pki)?;
                Ok(
                    match tls_probe::probe_as(
                        &access.hosts,
                        &url.host,
                        url.port,
                        Some(identity),
                        access.timeout,
                    )
                    .await
                    {
                        Ok(found) if !found.asks_for_certificate => Ok(()),
                        // A port that speaks only gRPC may hang up on any bare handshake.
                        Ok(found)
                            if found.refusal.is_some() && answers(&access, url).await.is_err() =>
                        {
                            Ok(())
                        }
                        Ok(_) => Err("it accepts it".to_owned()),
                        Err(error) => Err(error_chain(&error)),
                    },
                )
            };
            poll.until(format!("{url} to refuse a withdrawn certificate"), refuses)
                .await?;
        }
        Ok(Outcome::Plain)
    }
}

async fn answers(access: &ClusterAccess, url: &EtcdUrl) -> Result<(), String> {
    let tls = access.tls.as_ref().map(Into::into);
    let Err(error) =
        http::request::get(&access.hosts, url, "/version", tls.as_ref(), access.timeout).await
    else {
        return Ok(());
    };
    // With `--listen-client-http-urls`, the client port speaks only gRPC.
    let status = async {
        Connection::open(&ClientUrl(url.clone()), access)
            .await?
            .status()
            .await
    };
    status.await.map(drop).map_err(|_| error_chain(&error))
}
