//! Says what is wrong with the contents of one file, and which keys it leads to. Pure.

use etcdha_inventory::needed_files::{Damage, FileKind};
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{Sha256, file_text, hex};
use etcdha_pki::inspect::{self, CertificateFacts, Contents, Material, PublicKeyFacts, signed_by};

/// Finds the damage that any text file may have.
pub(super) fn of_text(bytes: &[u8]) -> Option<Damage> {
    // Text in UTF-16 has null bytes too, but never this many in a row.
    if bytes.windows(8).any(|part| part == [0; 8])
        || (!bytes.is_empty() && bytes.iter().all(|byte| *byte == 0))
    {
        Some(Damage::Zeros)
    } else {
        bytes.trim_ascii().is_empty().then_some(Damage::Empty)
    }
}

/// Returns the damage of a text that can't be used. Programs and editors end a file with a line break.
pub(super) fn unusable(bytes: &[u8], why: impl std::fmt::Display) -> Damage {
    if bytes.ends_with(b"\n") {
        Damage::Invalid(why.to_string())
    } else {
        Damage::CutShort
    }
}

/// A manifest that a person has mistyped is left to the diagnosis of its pod, which names the line.
pub(super) fn of_manifest(bytes: &[u8]) -> Option<Damage> {
    StaticPod::is_cut_short(bytes).then_some(Damage::CutShort)
}

pub(super) fn of_kubelet_configuration(bytes: &[u8], needs_static_pods: bool) -> Option<Damage> {
    match KubeletConfiguration::parse(&file_text(bytes)) {
        Err(_) if !file_text(bytes).contains("KubeletConfiguration") => Some(Damage::CutShort),
        Err(why) => Some(unusable(bytes, why)),
        Ok(_) if !file_text(bytes).contains("KubeletConfiguration") => Some(Damage::CutShort),
        Ok(found) if needs_static_pods && found.text("staticPodPath").is_none() => {
            Some(unusable(bytes, "it has no staticPodPath"))
        }
        Ok(_) => None,
    }
}

/// Finds a file of variables that ends inside a quoted value.
pub(super) fn of_variables(bytes: &[u8]) -> Option<Damage> {
    let last_line = bytes
        .rsplit(|byte| *byte == b'\n')
        .next()
        .unwrap_or_default();
    let text = file_text(bytes);
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let quotes: usize = lines.map(|line| line.matches('"').count()).sum();
    (!last_line.is_empty() && !quotes.is_multiple_of(2)).then_some(Damage::CutShort)
}

/// This many bytes of a program have its table of segments.
pub(super) const PROGRAM_HEAD_BYTES: usize = 4096;

/// Checks the first bytes of a program. An ELF file of 64 bits says there where its segments and its table
/// of sections end (elf(5)). Most linkers put that table last, but Go's puts it first.
pub(super) fn of_program(head: &[u8], size: u64) -> Option<Damage> {
    if let Some(damage) = of_text(head).filter(|_| !head.starts_with(b"\x7fELF")) {
        return Some(damage);
    }
    if !head.starts_with(b"\x7fELF\x02\x01") {
        return None;
    }
    let number = |at: u64, length: usize| {
        let bytes = head
            .get(usize::try_from(at).ok()?..)?
            .get(..length)?
            .iter()
            .rev();
        Some(bytes.fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    };
    let sections = number(0x28, 8)?.saturating_add(number(0x3a, 2)? * number(0x3c, 2)?);
    let (table, entry_size) = (number(0x20, 8)?, number(0x36, 2)?);
    let segments = (0..number(0x38, 2)?).map_while(|index| {
        let entry = table.checked_add(index * entry_size)?;
        let (offset, length) = (number(entry.checked_add(8)?, 8)?, number(entry + 32, 8)?);
        Some(if length == 0 {
            0
        } else {
            offset.saturating_add(length)
        })
    });
    segments
        .chain([sections])
        .any(|end| end > size)
        .then_some(Damage::CutShort)
}

/// Returns the keys that a file of certificates or keys leads to. `authorities` are the host's CAs.
pub(super) fn keys_in(
    bytes: &[u8],
    kind: &FileKind,
    authorities: &[CertificateFacts],
) -> Result<Vec<String>, Damage> {
    let contents = inspect::read(bytes);
    let has_certificate = contents.certificates().next().is_some();
    let has_key = contents.private_keys().next().is_some();
    let is_usable = match kind {
        FileKind::PrivateKey(_) => has_key,
        FileKind::PublicKey => contents.readable().next().is_some(),
        FileKind::CertificateWithKey => has_certificate && has_key,
        _ => has_certificate,
    };
    if !is_usable {
        return Err(lacking(bytes, &contents));
    }
    let mut keys = Vec::new();
    for item in contents.readable() {
        match (&item.material, kind) {
            (Material::Certificate(_), FileKind::PrivateKey(_)) => {}
            (Material::Certificate(certificate), _) => {
                keys.extend(keys_of(certificate, authorities));
            }
            (Material::PublicKey(key), _) => keys.push(digest_of(key)),
            (Material::PrivateKey(key), _) => {
                keys.extend(
                    key.public_key
                        .iter()
                        .filter(|it| !it.key.is_empty())
                        .map(digest_of),
                );
            }
            _ => {}
        }
    }
    Ok(keys)
}

fn lacking(bytes: &[u8], contents: &Contents) -> Damage {
    let text = String::from_utf8_lossy(bytes);
    if !bytes.ends_with(b"\n")
        || text.matches("-----BEGIN").count() > text.matches("-----END").count()
    {
        return Damage::CutShort;
    }
    Damage::Invalid(format!("it holds {}", contents.nouns()))
}

/// A certificate names its CA by an identifier, which also works on a host that has lost that CA.
fn keys_of(certificate: &CertificateFacts, authorities: &[CertificateFacts]) -> Vec<String> {
    let extensions = &certificate.extensions;
    let identifiers = [&extensions.subject_key_id, &extensions.authority_key_id];
    let mut keys = vec![digest_of(&certificate.public_key)];
    keys.extend(identifiers.into_iter().flatten().map(ToString::to_string));
    let signers = authorities
        .iter()
        .filter(|ca| signed_by(certificate, ca).is_ok());
    keys.extend(signers.map(|ca| digest_of(&ca.public_key)));
    keys
}

/// Returns true if nothing shows which CA has signed the first certificate of a file.
pub(super) fn has_unknown_signer(bytes: &[u8], authorities: &[CertificateFacts]) -> bool {
    inspect::first_certificate(bytes).is_ok_and(|leaf| {
        leaf.extensions.authority_key_id.is_none()
            && authorities.iter().all(|ca| signed_by(&leaf, ca).is_err())
    })
}

fn digest_of(key: &PublicKeyFacts) -> String {
    hex(&Sha256::digest(&key.key)[..16])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MANIFEST: &str = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: etcd\nspec:\n  containers:\n  \
        - command:\n    - etcd\n    - --name=m1\n    image: etcd:3.5.30\n    name: etcd\n    volumeMounts:\n    \
        - mountPath: /data\n      name: data\n  hostNetwork: true\n  volumes:\n  - hostPath:\n      \
        path: /data\n    name: data\n";

    #[test]
    fn a_manifest_that_is_cut_before_its_volumes_is_told_from_one_that_is_mistyped() {
        assert_eq!(of_manifest(MANIFEST.as_bytes()), None);
        for end in 1..MANIFEST.find("hostNetwork").unwrap() {
            let cut = &MANIFEST[..end];
            assert_eq!(of_manifest(cut.as_bytes()), Some(Damage::CutShort), "{cut}");
        }
        let mistyped = MANIFEST.replace("    - --name", "\t- --name");
        assert_eq!(of_manifest(mistyped.as_bytes()), None);
    }

    #[test]
    fn a_program_that_ends_before_its_table_of_sections_is_cut_short() {
        let mut head = [0; 64];
        head[..6].copy_from_slice(b"\x7fELF\x02\x01");
        (head[0x29], head[0x3a], head[0x3c]) = (1, 64, 2);
        assert_eq!(of_program(&head, 256 + 128), None);
        assert_eq!(of_program(&head, 256 + 127), Some(Damage::CutShort));
        let mut of_go = [&head[..], &[0; 56]].concat();
        (
            of_go[0x20],
            of_go[0x36],
            of_go[0x38],
            of_go[64 + 9],
            of_go[64 + 33],
        ) = (64, 56, 1, 2, 2);
        assert_eq!(of_program(&of_go, 1024), None);
        assert_eq!(of_program(&of_go, 1023), Some(Damage::CutShort));
        assert_eq!(of_program(&[0; 64], 999), Some(Damage::Zeros));
        assert_eq!(of_program(b"#!/bin/sh\n", 10), None);
    }

    #[test]
    fn variables_are_cut_short_only_if_they_end_inside_a_value() {
        assert_eq!(of_variables(b"ARGS=\"--node-ip"), Some(Damage::CutShort));
        assert_eq!(
            of_variables(b"# a 5\" disk\nARGS=\"--node-ip=10.0.0.1\""),
            None
        );
    }

    proptest! {
        #[test]
        fn no_contents_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), size: u64) {
            let program = [b"\x7fELF\x02\x01", &bytes[..]].concat();
            let _ = (of_manifest(&bytes), of_variables(&bytes), of_program(&program, size));
            let _ = of_kubelet_configuration(&bytes, true);
            prop_assert!(keys_in(&bytes, &FileKind::Certificate, &[]).is_err());
        }
    }
}
