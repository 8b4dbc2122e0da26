//! Generates private keys on the hosts that use them, and decrypts encrypted ones there.

use std::path::Path;

use etcdha_host::remote::keys::{self, record_host, register, sign_remote};
use etcdha_host::remote::{self, Job, JobResult, RemoteHost, RpcError, decode, encode};
use etcdha_model::{KeyAlgorithm, RemoteKey};
use etcdha_pki::{PrivateKey, RemoteKeyOps, register_remote_key_ops};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::step::StepError;
use super::steps::sha256;

/// Name of the agent job for keys.
pub(super) const JOB: &str = "key";

/// A request to the agent. This is the only message that carries a passphrase.
#[derive(Serialize, Deserialize)]
enum KeyRequest {
    Generate(KeyAlgorithm),
    Decrypt(Box<RemoteKey>, String),
}

/// Generates a key on the host of `path`.
pub(super) fn generate(path: &Path, algorithm: KeyAlgorithm) -> Result<PrivateKey, StepError> {
    let made = match remote::host_of(path) {
        None => PrivateKey::generate(algorithm),
        Some((host, _)) => {
            let key = call(&host, &KeyRequest::Generate(algorithm));
            let key = key.map_err(|why| StepError::Pki(why.into()))?;
            PrivateKey::from_pem(key.to_block().as_bytes(), None)
        }
    };
    made.map_err(|error| StepError::Pki(error.into()))
}

/// Enables signing with remote keys, on their hosts.
pub fn use_remote_keys() {
    register_remote_key_ops(RemoteKeyOps {
        sign: |key, scheme, message| {
            sign_remote(key, scheme, message).map_err(|error| error.to_string())
        },
        open: |key, passphrase| {
            let root = keys::root_of(key).map_err(|error| error.to_string())?;
            let (host, _) = remote::host_of(&root).ok_or("its host is not connected")?;
            call(
                &host,
                &KeyRequest::Decrypt(Box::new(key.clone()), passphrase.to_owned()),
            )
        },
    });
}

fn call(host: &RemoteHost, request: &KeyRequest) -> Result<RemoteKey, String> {
    let response = host.run_job(JOB, encode(request), &[], &mut |_| true);
    let (response, _) = response.map_err(|error| match error {
        RpcError::Failed(why) => decode(&why).unwrap_or(why),
        RpcError::Lost(why) => why,
    })?;
    let key = decode(&response).map_err(|error| error.to_string())?;
    record_host(host.root(), &key);
    Ok(key)
}

/// Agent side: handles a key job for a run on another machine.
pub(super) fn serve_job(job: &Job<'_>) -> JobResult {
    let request = decode(&job.request).map_err(|error| encode(&error.to_string()))?;
    handle(request)
        .map(|key| encode(&key))
        .map_err(|why| encode(&why))
}

fn handle(request: KeyRequest) -> Result<RemoteKey, String> {
    let key = match request {
        KeyRequest::Generate(algorithm) => PrivateKey::generate(algorithm),
        KeyRequest::Decrypt(key, passphrase) => {
            let passphrase = Zeroizing::new(passphrase);
            let found = keys::key_bytes(&key).map_err(|error| error.to_string())?;
            PrivateKey::from_pem(&found, Some(&passphrase))
        }
    };
    let pem = key.map_err(|error| error.to_string())?.to_pem();
    // The digest that its file will have.
    let file = sha256(pem.as_bytes());
    Ok(register(
        "PRIVATE KEY",
        pem.trim_end().as_bytes(),
        None,
        Some(file),
    ))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::os::unix::net::UnixStream;
    use std::path::PathBuf;
    use std::time::Duration;
    use std::{fs, thread};

    use etcdha_host::files;
    use etcdha_host::process::{find_in_path, run_interactive};
    use etcdha_host::remote::Link;
    use etcdha_pki::inspect;

    use super::*;
    use crate::AgentState;

    /// Registers this machine as a remote host.
    fn register_host(name: &str) -> PathBuf {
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
        let root = Path::new("/run/etcdha/hosts").join(name);
        remote::register(root.clone(), Vec::new(), Ok(link), None);
        use_remote_keys();
        root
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
        let root = register_host("test-born");
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.key");
        let there = root.join(path.strip_prefix("/").unwrap());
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
            signs(&PrivateKey::from_pem(&read, None).unwrap());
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
        let root = register_host("test-opened");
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
        let read = files::read(&root.join(path.strip_prefix("/").unwrap())).unwrap();
        let open = |passphrase| PrivateKey::from_pem(&read, passphrase).map(|key| signs(&key));
        open(Some("secret")).unwrap();
        assert_eq!(
            open(None).unwrap_err().to_string(),
            "the private key is encrypted: a passphrase is needed"
        );
        assert_eq!(
            open(Some("other")).unwrap_err().to_string(),
            "the passphrase does not open the private key"
        );
        assert!(inspect::read(&read).private_keys().all(|key| key.encrypted));
    }
}
