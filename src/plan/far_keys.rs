//! Private keys are made on the hosts that use them, and opened there where they have a passphrase.

use std::path::Path;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::model::{KeyAlgorithm, RemoteKey};
use crate::pki::{Holder, PrivateKey, reach_remote_keys};
use crate::sys::far::keys::{self, held_by, hold, sign_there};
use crate::sys::far::{self, Ended, FarHost, Job, NoAnswer, decoded, encoded};

use super::step::StepError;
use super::steps::sha256;

/// The name of these jobs.
pub(super) const JOB: &str = "key";

/// What a host is told. A passphrase is nowhere but here.
#[derive(Serialize, Deserialize)]
enum Order {
    Make(KeyAlgorithm),
    Open(Box<RemoteKey>, String),
}

/// Makes a new key where its file will be.
pub(super) fn make(path: &Path, algorithm: KeyAlgorithm) -> Result<PrivateKey, StepError> {
    let made = match far::host_of(path) {
        None => PrivateKey::generate(algorithm),
        Some((host, _)) => {
            let key = ask(&host, &Order::Make(algorithm));
            let key = key.map_err(|why| StepError::Pki(why.into()))?;
            PrivateKey::from_pem(key.to_block().as_bytes(), None)
        }
    };
    made.map_err(|error| StepError::Pki(error.into()))
}

/// From now on keys of other hosts sign there.
pub fn use_remote_keys() {
    reach_remote_keys(Holder {
        sign: |key, scheme, message| {
            sign_there(key, scheme, message).map_err(|error| error.to_string())
        },
        open: |key, passphrase| {
            let root = keys::holder(key).map_err(|error| error.to_string())?;
            let (host, _) = far::host_of(&root).ok_or("it is not reached")?;
            ask(
                &host,
                &Order::Open(Box::new(key.clone()), passphrase.to_owned()),
            )
        },
    });
}

fn ask(host: &FarHost, order: &Order) -> Result<RemoteKey, String> {
    let told = host.ask(JOB, encoded(order), &[], &mut |_| true);
    let (told, _) = told.map_err(|error| match error {
        NoAnswer::Failed(why) => decoded(&why).unwrap_or(why),
        NoAnswer::Lost(why) => why,
    })?;
    let key = decoded(&told).map_err(|error| error.to_string())?;
    held_by(host.root(), &key);
    Ok(key)
}

/// Does such a job on this machine, for a run on another one.
pub(super) fn work(job: &Job<'_>) -> Ended {
    let order = decoded(&job.order).map_err(|error| encoded(&error.to_string()))?;
    done(order)
        .map(|key| encoded(&key))
        .map_err(|why| encoded(&why))
}

fn done(order: Order) -> Result<RemoteKey, String> {
    let key = match order {
        Order::Make(algorithm) => PrivateKey::generate(algorithm),
        Order::Open(key, passphrase) => {
            let passphrase = Zeroizing::new(passphrase);
            let found = keys::plain(&key).map_err(|error| error.to_string())?;
            PrivateKey::from_pem(&found, Some(&passphrase))
        }
    };
    let pem = key.map_err(|error| error.to_string())?.to_pem();
    // As its file will be.
    let file = sha256(pem.as_bytes());
    Ok(hold(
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

    use super::*;
    use crate::pki::inspect;
    use crate::plan::Desk;
    use crate::sys::far::Link;
    use crate::sys::files;
    use crate::sys::process::{find_in_path, run_connected};

    /// This machine as another host.
    fn join(name: &str) -> PathBuf {
        let (near, far) = UnixStream::pair().unwrap();
        let from = far.try_clone().unwrap();
        thread::spawn(move || {
            let desk = Desk::default();
            far::serve(from, far, "0.0.0", &|job| desk.work(job))
        });
        let link = Link::begin(near.try_clone().unwrap(), near, far::SILENCE).unwrap();
        let root = Path::new("/run/etcdha/hosts").join(name);
        far::join(root.clone(), Vec::new(), Ok(link), None);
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
    fn keys_of_every_kind_are_made_and_used_where_they_lie() {
        let root = join("test-born");
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.key");
        let there = root.join(path.strip_prefix("/").unwrap());
        for algorithm in KeyAlgorithm::ALL {
            let made = make(&there, algorithm).unwrap();
            signs(&made);
            let pem = made.to_pem();
            assert!(!pem.contains("BEGIN PRIVATE KEY"));
            files::write_atomic(&there, pem.as_bytes(), 0o600).unwrap();
            let own = fs::read(&path).unwrap();
            let plain = PrivateKey::from_pem(&own, None).unwrap();
            assert_eq!(plain.public_key(), made.public_key(), "{algorithm}");
            // What receipts say of the file is true wherever they are read.
            assert_eq!(sha256(pem.as_bytes()), sha256(&own));
            let read = files::read(&there).unwrap();
            assert_eq!(sha256(&read), sha256(&own));
            signs(&PrivateKey::from_pem(&read, None).unwrap());
            assert_eq!(inspect::read(&read).items.len(), 1);
            let told = |contents: &[u8]| {
                let contents = inspect::read(contents);
                let keys = contents.private_keys();
                keys.map(|key| format!("{key} {}", key.encoding))
                    .collect::<Vec<_>>()
            };
            assert_eq!(told(&read), told(&own));
        }
    }

    #[test]
    fn an_encrypted_key_is_opened_on_its_host() {
        let root = join("test-opened");
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ca.key");
        let openssl = find_in_path("openssl", std::env::var_os("PATH").as_deref()).unwrap();
        let words = "genpkey -algorithm ed25519 -aes-256-cbc -pass pass:secret -out";
        let words = words
            .split(' ')
            .map(OsString::from)
            .chain([path.clone().into()]);
        let words: Vec<_> = words.collect();
        run_connected(&openssl, &words, &[], Duration::from_secs(10)).unwrap();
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
