//! Fuzzes the duration parsers. A lifetime in whole seconds must round-trip through cfssl's format.

use etcdha_model as model;
use etcdha_pki as pki;

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    let _ = model::parse_duration(text);
    let Ok(parsed) = pki::parse_lifetime(text) else {
        return;
    };
    let written = pki::format_lifetime(parsed.length);
    let again = pki::parse_lifetime(&written).map(|again| again.length);
    assert_eq!(again, Ok(parsed.length), "{written}");
}
