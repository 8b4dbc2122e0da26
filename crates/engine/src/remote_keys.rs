//! Generates private keys on the hosts that use them, and encrypts and decrypts them there.

use std::sync::Arc;

use etcdha_host::HostPath;
use etcdha_host::client_key::KeyFile;
use etcdha_host::remote::keys::{self, KeyStore, register, sign_remote};
use etcdha_host::remote::{Job, JobResult, RemoteHost, RpcError, decode, encode};
use etcdha_model::{KeyAlgorithm, RemoteKey};
use etcdha_pki::{KeyError, PrivateKey, RemoteKeyOps};
use etcdha_steps::sha256;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::error::StepError;

/// Name of the agent job for keys.
pub(super) const JOB: &str = "key";

/// A request to the agent. This is the only message that carries a passphrase.
#[derive(Serialize, Deserialize)]
enum KeyRequest {
    Generate(KeyAlgorithm),
    Decrypt(Box<RemoteKey>, String),
    Encrypt(Box<RemoteKey>, String),
}

/// Generates a key on the host of `path`.
///
/// # Errors
/// The host can't be reached.
pub fn generate(path: &HostPath, algorithm: KeyAlgorithm) -> Result<PrivateKey, StepError> {
    let made = match path.remote() {
        None => PrivateKey::generate(algorithm),
        Some((host, _)) => {
            let key = call(host, &KeyRequest::Generate(algorithm));
            let key = key.map_err(|why| StepError::Pki(why.into()))?;
            parse_key(&KeyFile::of(path, key.to_block().into_bytes()), None)
        }
    };
    made.map_err(|error| StepError::Pki(error.into()))
}

/// Parses a key file of any host. The key of a remote host signs there.
///
/// # Errors
/// As [`PrivateKey::from_pem`].
pub fn parse_key(file: &KeyFile, passphrase: Option<&str>) -> Result<PrivateKey, KeyError> {
    let holder = |host| -> Box<dyn RemoteKeyOps> { Box::new(KeyHolder(host)) };
    PrivateKey::from_pem_on(&file.pem, passphrase, file.holder.clone().map(holder))
}

struct KeyHolder(Arc<RemoteHost>);

impl RemoteKeyOps for KeyHolder {
    fn sign(&self, key: &RemoteKey, scheme: u16, message: &[u8]) -> Result<Vec<u8>, String> {
        sign_remote(&self.0, key, scheme, message).map_err(|error| error.to_string())
    }

    fn open(&self, key: &RemoteKey, passphrase: &str) -> Result<RemoteKey, String> {
        call(
            &self.0,
            &KeyRequest::Decrypt(Box::new(key.clone()), passphrase.to_owned()),
        )
    }

    fn encrypt(&self, key: &RemoteKey, passphrase: &str) -> Result<RemoteKey, String> {
        call(
            &self.0,
            &KeyRequest::Encrypt(Box::new(key.clone()), passphrase.to_owned()),
        )
    }
}

fn call(host: &RemoteHost, request: &KeyRequest) -> Result<RemoteKey, String> {
    // The request may have a passphrase, so only its kind is logged.
    let what = match request {
        KeyRequest::Generate(_) => "make",
        KeyRequest::Decrypt(..) => "decrypt",
        KeyRequest::Encrypt(..) => "encrypt",
    };
    tracing::info!("{}: {what} a key", host.name());
    let response = host.run_job(JOB, encode(request), &[], &mut |_| true);
    let (response, _) = response.map_err(|error| match error {
        RpcError::Failed(why) => decode(&why).unwrap_or(why),
        RpcError::Lost(why) => why,
    })?;
    decode(&response).map_err(|error| error.to_string())
}

/// Agent side: handles a key job for a run on another machine.
pub(super) fn serve_job(job: &Job<'_>) -> JobResult {
    let request = decode(&job.request).map_err(|error| encode(&error.to_string()))?;
    handle(job.keys, request)
        .map(|key| encode(&key))
        .map_err(|why| encode(&why))
}

fn handle(store: &KeyStore, request: KeyRequest) -> Result<RemoteKey, String> {
    let load = |key: &RemoteKey, passphrase: Option<&str>| {
        let found = keys::key_bytes(store, key).map_err(|error| error.to_string())?;
        PrivateKey::from_pem(&found, passphrase).map_err(|error| error.to_string())
    };
    let (label, pem) = match request {
        KeyRequest::Generate(algorithm) => {
            let key = PrivateKey::generate(algorithm).map_err(|error| error.to_string())?;
            ("PRIVATE KEY", key.to_pem())
        }
        KeyRequest::Decrypt(key, passphrase) => {
            let passphrase = Zeroizing::new(passphrase);
            ("PRIVATE KEY", load(&key, Some(&passphrase))?.to_pem())
        }
        KeyRequest::Encrypt(key, passphrase) => {
            let passphrase = Zeroizing::new(passphrase);
            let pem = load(&key, None)?.to_encrypted_pem(&passphrase);
            (
                "ENCRYPTED PRIVATE KEY",
                pem.map_err(|error| error.to_string())?,
            )
        }
    };
    // The digest that its file will have.
    let file = sha256(pem.as_bytes());
    Ok(register(
        store,
        label,
        pem.trim_end().as_bytes(),
        None,
        Some(file),
    ))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::ffi::OsString;
    use std::os::unix::net::UnixStream;
    use std::time::Duration;
    use std::{fs, thread};

    use etcdha_host::process::{find_in_path, run_interactive};
    use etcdha_host::remote::{self, Link, Target};
    use etcdha_host::{Host, files};
    use etcdha_pki::inspect;

    use super::*;
    use crate::AgentState;

    /// This machine as a remote host.
    pub(crate) fn remote_host() -> Host {
        let (client_end, agent_end) = UnixStream::pair().unwrap();
        let from = agent_end.try_clone().unwrap();
        thread::spawn(move || {
            let agent = AgentState::default();
            remote::serve(from, agent_end, "0.0.0", &|job| agent.serve_job(job))
        });
        let link = Link::begin(
            client_end.try_clone().unwrap(),
            client_end,
            remote::IDLE_TIMEOUT,
        )
        .unwrap();
        let target = Target {
            name: "m1".into(),
            ..Target::default()
        };
        Host::Ssh(RemoteHost::new(target, Ok(link), None))
    }

    fn signs(key: &PrivateKey) {
        let signature = key.sign_message(b"text").unwrap();
        assert!(
            key.public_key()
                .verify(key.signature_scheme(), b"text", &signature)
        );
    }

    #[test]
    fn keys_of_every_kind_are_generated_and_used_on_their_host() {
        let host = remote_host();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.key");
        let there = host.path(&path);
        for algorithm in KeyAlgorithm::ALL {
            let made = generate(&there, algorithm).unwrap();
            signs(&made);
            let pem = made.to_pem();
            assert!(!pem.contains("BEGIN PRIVATE KEY"));
            files::write_atomic(&there, pem.as_bytes(), 0o600).unwrap();
            let own = fs::read(&path).unwrap();
            let plain = PrivateKey::from_pem(&own, None).unwrap();
            assert_eq!(plain.public_key(), made.public_key(), "{algorithm}");
            // The file's digest in a receipt is the same wherever it is computed.
            assert_eq!(sha256(pem.as_bytes()), sha256(&own));
            let read = files::read(&there).unwrap();
            assert_eq!(sha256(&read), sha256(&own));
            signs(&parse_key(&KeyFile::read(&there).unwrap(), None).unwrap());
            assert_eq!(inspect::read(&read).items.len(), 1);
            let response = |contents: &[u8]| {
                let contents = inspect::read(contents);
                let keys = contents.private_keys();
                keys.map(|key| format!("{key} {}", key.encoding))
                    .collect::<Vec<_>>()
            };
            assert_eq!(response(&read), response(&own));
        }
    }

    #[test]
    fn an_encrypted_key_is_decrypted_on_its_host() {
        let host = remote_host();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ca.key");
        let openssl = find_in_path("openssl", std::env::var_os("PATH").as_deref()).unwrap();
        let words = "genpkey -algorithm ed25519 -aes-256-cbc -pass pass:secret -out";
        let words = words
            .split(' ')
            .map(OsString::from)
            .chain([path.clone().into()]);
        let words: Vec<_> = words.collect();
        run_interactive(&openssl, &words, &[], Duration::from_secs(10)).unwrap();
        let read = KeyFile::read(host.path(&path)).unwrap();
        let open = |passphrase| parse_key(&read, passphrase).map(|key| signs(&key));
        open(Some("secret")).unwrap();
        assert_eq!(
            open(None).unwrap_err().to_string(),
            "the private key is encrypted: a passphrase is needed"
        );
        assert_eq!(
            open(Some("other")).unwrap_err().to_string(),
            "the passphrase does not open the private key"
        );
        assert!(
            inspect::read(&read.pem)
                .private_keys()
                .all(|key| key.encrypted)
        );
    }
}
