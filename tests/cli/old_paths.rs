//! Code that was written against the library's paths of 0.1.0 still compiles.

use etcdha::{bundle, datadir, frontend, manifest, model, pki, snapshot};

#[test]
fn old_names_are_the_same_items() {
    let error = model::ClusterSpec::parse("kind: [").unwrap_err();
    let mistake: &model::Mistake = &error.mistakes[0];
    assert_eq!(mistake.severity, model::LintSeverity::Error);
    assert!(snapshot::packing::Packing::default().is_plain());
    assert!(manifest::pod::StaticPod::parse(b"").is_err());
    assert!(bundle::Bundle::decode(b"").is_err());
    assert!(pki::parse_lifetime("soon").is_err());
    assert_eq!(datadir::TERM, etcdha_formats::datadir::TERM);
    assert_eq!(
        frontend::lint::document(),
        etcdha_manifest::frontend::lint::document()
    );
}
