//! Checks that each signing key of a backup belongs to the certificate or public key beside it.

use std::path::Path;

use etcdha_formats::snapshot::Survival;
use etcdha_formats::snapshot::saved_files::{FilePurpose, Origin};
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

/// Returns the keys that a rebuild would put back and that certainly can't sign, as something that
/// the backup lacks. Unlike [`check_pairs`], it accepts what only etcdha can't read.
pub(crate) fn unusable_keys(opened: &OpenedFiles) -> Vec<String> {
    let mut lacking = Vec::new();
    let shared = opened.of(Origin::Master);
    for file in shared.filter(|file| file.purpose == FilePurpose::Shared) {
        if let Some((public, _)) = SHARED.iter().find(|(_, key)| file.path.ends_with(key)) {
            let public = opened.read(Origin::Master, file.path.with_file_name(public));
            // An apiserver may take the public keys of service accounts from any other file.
            let public = public.filter(|_| !file.path.ends_with("sa.key"));
            if is_unusable(public, file.contents) {
                lacking.push(format!("a usable {}", file.path.display()));
            }
        }
    }
    if let Some([certificate, key]) = opened.etcd_ca()
        && is_unusable(Some(certificate), key)
    {
        lacking.push("a usable key of etcd's CA".to_owned());
    }
    lacking
}

/// Returns true if a key is damaged, or is not the one of this certificate.
pub(super) fn is_unusable(certificate: Option<&[u8]>, key: &[u8]) -> bool {
    match PrivateKey::from_pem(key, None) {
        Ok(key) => certificate.is_some_and(|file| {
            public_keys(file)
                .iter()
                .all(|it| it != key.public_key_der())
        }),
        Err(KeyError::Pem(_) | KeyError::NoKey { .. } | KeyError::Malformed { .. }) => true,
        Err(_) => false,
    }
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

        let is_refused = |key: &str| is_unusable(Some(file.as_bytes()), key.as_bytes());
        let [own, other] = [1, 2].map(|index| keys[index].to_pem());
        assert!(!is_refused(&own) && !is_refused(&own.repeat(2)));
        assert!(is_refused(&other) && is_refused(&own[..80]) && is_refused(""));
    }
}
