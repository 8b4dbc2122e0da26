//! Reads the names in the encryption configuration of a master's apiserver.

use std::path::PathBuf;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_inventory::restoring::FoundEncryption;
use etcdha_manifest::encryption_config::EncryptionConfig;
use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::pod::{PathInPod, StaticPod};
use zeroize::Zeroizing;

const FLAG: &str = FoundEncryption::FLAG;

/// Reads the encryption configuration that an apiserver's manifest names.
pub(crate) fn find(node: &Node, manifest: &str) -> Result<FoundEncryption, FileError> {
    let Ok(pod) = StaticPod::parse(manifest.as_bytes()) else {
        return Ok(FoundEncryption::None);
    };
    let Some(container) = Program::Apiserver.container(&pod) else {
        return Ok(FoundEncryption::None);
    };
    let flags = Flags::of(container, Program::Apiserver.dialect());
    let file = match (flags.get(FLAG), flags.value(FLAG)) {
        (None, _) | (_, Some("")) => return Ok(FoundEncryption::None),
        (_, Some(file)) => file,
        (_, None) => {
            let why = format!("the value of --{FLAG} is not in its manifest");
            return Ok(FoundEncryption::Unknown(why));
        }
    };
    let PathInPod::Host { path, .. } = pod.locate(container, file) else {
        let why = format!("{file} is not mounted from the host");
        return Ok(FoundEncryption::Unknown(why));
    };
    let path = PathBuf::from(path);
    let Some(bytes) = node.read(&path)?.map(Zeroizing::new) else {
        return Ok(FoundEncryption::Missing(path));
    };
    Ok(
        match EncryptionConfig::parse(&String::from_utf8_lossy(&bytes)) {
            Ok(config) => FoundEncryption::Config(path, config),
            Err(error) => FoundEncryption::Unknown(format!("{}: {error}", path.display())),
        },
    )
}
