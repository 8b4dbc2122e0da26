//! Fuzzes the parsers of cfssl's JSON files. Strict mode must accept only what lenient mode does.

use etcdha_pki::{CsrTemplate, SigningConfig, Strictness, TemplateUse};

pub(crate) fn run(contents: &[u8]) {
    for purpose in [TemplateUse::Ca, TemplateUse::Leaf] {
        let lenient = CsrTemplate::parse("x", contents, purpose, Strictness::Lenient);
        let strict = CsrTemplate::parse("x", contents, purpose, Strictness::Strict);
        match (lenient, strict) {
            (Ok(lenient), Ok(strict)) => assert_eq!(lenient.value, strict.value),
            (Ok(lenient), Err(_)) => assert!(!lenient.warnings.is_empty()),
            (Err(_), Ok(_)) => panic!("only a strict reading accepts it"),
            (Err(_), Err(_)) => {}
        }
    }
    let Ok(config) = SigningConfig::parse("x", contents, Strictness::Lenient) else {
        return;
    };
    for name in config.value.names().chain(["default"]) {
        let _ = config.value.profile(name);
    }
}
