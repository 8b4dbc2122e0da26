//! Fuzzes the parser of an apiserver's encryption configuration.

use etcdha_manifest::encryption_config::EncryptionConfig;

const KEY: &str = "aescbc:v1:key1";

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(config) = EncryptionConfig::parse(crate::text(bytes)) {
        assert!(config.has_key(KEY) || !config.can_read("secrets", "", Some(KEY)));
    }
}
