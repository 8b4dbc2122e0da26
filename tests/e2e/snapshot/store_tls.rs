//! A store behind TLS is used only if its certificate can be verified, also through a proxy.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;

use etcdha_testbed::{EtcdRelease, Output, capture};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::store_server::StoreServer;
use crate::cluster::Cluster;

const SNAPSHOT: &str = "s3://etcd/prod/a.db";

/// Terminates TLS with the certificate of the cluster's own member, and forwards to `to`.
async fn behind_tls(cluster: &Cluster, to: SocketAddr) -> SocketAddr {
    let pki = cluster.host("m1").path("/etc/kubernetes/pki/etcd");
    let chain = CertificateDer::pem_file_iter(pki.join("server.crt")).unwrap();
    let key = PrivateKeyDer::from_pem_file(pki.join("server.key")).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(
        rustls::crypto::aws_lc_rs::default_provider(),
    ))
    .with_safe_default_protocol_versions()
    .unwrap()
    .with_no_client_auth()
    .with_single_cert(chain.map(Result::unwrap).collect(), key)
    .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((outside, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                // A client that does not trust the certificate disconnects.
                if let Ok(mut outside) = acceptor.accept(outside).await
                    && let Ok(mut inside) = TcpStream::connect(to).await
                {
                    let _ = copy_bidirectional(&mut outside, &mut inside).await;
                }
            });
        }
    });
    address
}

/// Starts a proxy that lets the user `ada` with the password `hush` reach `m1:443`, which is `to`.
async fn proxy(to: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(client.read_u8().await?.into());
                }
                let is_allowed = head.starts_with("CONNECT m1:443 HTTP/1.1\r\n")
                    && head.contains("Proxy-Authorization: Basic YWRhOmh1c2g=\r\n");
                if !is_allowed {
                    return client.write_all(b"HTTP/1.1 407 Denied\r\n\r\n").await;
                }
                let mut store = TcpStream::connect(to).await?;
                client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
                copy_bidirectional(&mut client, &mut store).await.map(drop)
            });
        }
    });
    address
}

/// Only the proxy knows where the store is, and only a profile has its credentials.
async fn a_proxy_and_a_profile_are_used(cluster: &Cluster, store: &StoreServer, tls: SocketAddr) {
    let proxy = proxy(tls).await;
    let [_, (_, key_id), (_, secret)] = store.variables();
    let profiles = format!(
        "[default]\naws_access_key_id = other\naws_secret_access_key = other\n\
         [backups]\naws_access_key_id = {key_id}\naws_secret_access_key = {secret}\n"
    );
    fs::create_dir(cluster.dir.join(".aws")).unwrap();
    let file = cluster.dir.join(".aws/credentials");
    etcdha_host::files::write_new(file, profiles.as_bytes(), 0o600).unwrap();
    let verify = |password: &str, profile: &str| {
        let ca = format!("--s3-ca={}", cluster.tls.ca.display());
        let arguments = [
            "snapshot",
            "verify",
            SNAPSHOT,
            "--s3-endpoint=https://m1",
            &ca,
        ];
        let mut command = cluster.etcdha(&arguments);
        command
            .env("HTTPS_PROXY", format!("http://ada:{password}@{proxy}"))
            .env("HOME", &cluster.dir)
            .env("AWS_PROFILE", profile);
        let output = tokio::task::block_in_place(|| capture(&mut command)).unwrap();
        (output.status.code(), output.stderr)
    };
    let (code, error) = verify("hush", "backups");
    assert_eq!(code, Some(0), "{error}");
    let (code, error) = verify("mistyped", "backups");
    assert_eq!(code, Some(1), "{error}");
    assert!(
        error.contains("proxy authorization required") && !error.contains("mistyped"),
        "{error}"
    );
    let (code, error) = verify("hush", "absent");
    assert_eq!(code, Some(2), "{error}");
    assert!(error.contains("in the section [absent]"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_behind_tls_is_verified_against_its_ca() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await;
    let store = StoreServer::start(&cluster.dir);
    let address = behind_tls(&cluster, store.address()).await;
    let endpoint = format!("https://localhost:{}", address.port());
    let snapshot = |args: &[&str]| -> Output {
        let common = ["--s3-endpoint", &endpoint];
        let mut command = cluster.etcdha(&[&["snapshot"], args, &common].concat());
        command.envs(store.variables());
        // Block in place, because the proxy task has to keep running.
        tokio::task::block_in_place(|| capture(&mut command)).unwrap()
    };
    let ca = cluster.host("m1").path("/etc/kubernetes/pki/etcd/ca.crt");
    let ca = ca.to_str().unwrap();
    let stranger = cluster.dir.join("stranger.crt");
    let other = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    fs::write(&stranger, other.cert.pem()).unwrap();

    let refused = snapshot(&[
        "save",
        SNAPSHOT,
        "--unencrypted",
        "--s3-ca",
        stranger.to_str().unwrap(),
    ]);
    let shown = format!("{}{}", refused.stdout, refused.stderr);
    assert!(!refused.status.success(), "{shown}");
    assert!(shown.to_lowercase().contains("certificate"), "{shown}");
    assert!(store.keys("prod").is_empty());

    let saved = snapshot(&["save", SNAPSHOT, "--unencrypted", "--s3-ca", ca]);
    assert!(saved.status.success(), "{}{}", saved.stdout, saved.stderr);
    assert_eq!(store.keys("prod"), ["a.db", "a.db.json"]);
    let verified = snapshot(&["verify", SNAPSHOT, "--s3-ca", ca]);
    assert!(
        verified.stdout.contains("Can be restored"),
        "{}{}",
        verified.stdout,
        verified.stderr
    );
    a_proxy_and_a_profile_are_used(&cluster, &store, address).await;
}
