//! Checks that each signing key of a backup belongs to the certificate or public key beside it.

use std::path::Path;

use etcdha_formats::snapshot::Survival;
use etcdha_pki::inspect::first_certificate;
use etcdha_pki::{KeyError, PrivateKey, pem_blocks};

use super::open::OpenedFiles;

/// The file names of the keys that all masters share, each after that of its public half.
const SHARED: [(&str, &str); 3] = [
    ("ca.crt", "ca.key"),
    ("front-proxy-ca.crt", "front-proxy-ca.key"),
    ("sa.pub", "sa.key"),
];

/// Returns a problem for each key that could not be used.
pub fn check_pairs(opened: &OpenedFiles) -> Survival {
    let mut found = Survival::default();
    for (&origin, host) in &opened.saved.hosts {
        let shared = host.files.iter().filter_map(|file| {
            let (public, _) = SHARED.iter().find(|(_, key)| file.path.ends_with(key))?;
            Some([file.path.with_file_name(public), file.path.clone()])
        });
        let mut pairs: Vec<_> = shared.chain(host.etcd_ca.clone()).collect();
        pairs.sort();
        pairs.dedup();
        for [public, key] in pairs {
            if let Some(contents) = opened.read(origin, &public).zip(opened.read(origin, &key)) {
                check([public.as_path(), key.as_path()], contents, &mut found);
            }
        }
    }
    found
}

fn check(paths: [&Path; 2], (public, key): (&[u8], &[u8]), found: &mut Survival) {
    let [public_name, key_name] = paths.map(Path::display);
    match PrivateKey::from_pem(key, None) {
        Ok(key)
            if public_keys(public)
                .iter()
                .any(|it| it == key.public_key_der()) => {}
        Ok(_) => {
            let problem = format!("its {key_name} does not belong to its {public_name}");
            found.problems.push(problem);
        }
        Err(KeyError::PassphraseNeeded) => {
            let unknown = format!("{key_name}, which needs a passphrase");
            found.unchecked.push(unknown);
        }
        Err(error) => {
            let problem = format!("its {key_name} can't be read: {error}");
            found.problems.push(problem);
        }
    }
}

/// Returns the SubjectPublicKeyInfo of each block. During a rotation, a file has several.
fn public_keys(file: &[u8]) -> Vec<Vec<u8>> {
    let blocks = pem_blocks(file).unwrap_or_default();
    let keys = blocks
        .iter()
        .filter_map(|block| match block.label.as_str() {
            "PUBLIC KEY" => Some(block.contents.to_vec()),
            _ => first_certificate(&block.contents).ok()?.public_key.spki_der,
        });
    keys.collect()
}

#[cfg(test)]
mod tests {
    use etcdha_model::KeyAlgorithm;
    use etcdha_pki::pem_encode;

    use super::*;

    #[test]
    fn a_key_must_belong_to_one_of_the_public_keys_beside_it() {
        let keys = [(); 3].map(|()| PrivateKey::generate(KeyAlgorithm::default()).unwrap());
        let public = |key: &PrivateKey| pem_encode("PUBLIC KEY", key.public_key_der()).to_string();
        let file = public(&keys[0]) + &public(&keys[1]);
        let problems = |key: &str| {
            let mut found = Survival::default();
            let paths = ["/sa.pub", "/sa.key"].map(Path::new);
            check(paths, (file.as_bytes(), key.as_bytes()), &mut found);
            found.problems.concat()
        };
        assert_eq!(problems(&keys[1].to_pem()), "");
        assert!(problems(&keys[2].to_pem()).contains("does not belong"));
        assert!(problems("nothing").contains("can't be read"));
    }
}
