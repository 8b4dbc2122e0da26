//! Tests of the status page with untrusted input.

use proptest::prelude::*;

use super::*;
use crate::controller::report::{ConfigReport, RepairReport, ServerReport};

/// A report with `text` in every field that holds external text.
fn report(text: &str) -> ControllerReport {
    let now: Timestamp = "2026-11-21T12:00:00Z".parse().unwrap();
    let since: Timestamp = "2026-11-18T08:00:00Z".parse().unwrap();
    let text = text.to_owned();
    let server = |state: &str, by_hand, history: &str| ServerReport {
        address: text.clone(),
        name: (state == "ready").then(|| text.clone()),
        state: state.to_owned(),
        by_hand,
        since,
        weight: Some(1),
        active: Some(18),
        connections: Some(1_234_567),
        bytes_out: Some(1 << 20),
        probe_seconds: Some(0.009),
        last_error: Some(text.clone()),
        last_error_time: Some(since),
        history: history.to_owned(),
        ..ServerReport::default()
    };
    ControllerReport {
        node: text.clone(),
        version: text.clone(),
        plane: text.clone(),
        time: now,
        since,
        kernel_error: Some(text.clone()),
        repaired: 3,
        last_repair: Some(RepairReport {
            time: since,
            what: text.clone(),
            culprit: text.clone(),
        }),
        config: ConfigReport {
            hash: text.clone(),
            loaded: since,
            error: Some(text.clone()),
        },
        services: vec![ServiceReport {
            address: text.clone(),
            scheduler: text.clone(),
            ready: 1,
            failed_open: Some(since),
            blocked: Some(text.clone()),
            blocked_since: Some(since),
            servers: vec![
                server("ready", false, &"r".repeat(120)),
                server("draining", true, "rrrrhhhh"),
                server(&text, false, &text),
            ],
        }],
        ..ControllerReport::default()
    }
}

/// What a browser treats as markup: everything from `<` to `>`, without quoted values.
fn markup(page: &str) -> Vec<String> {
    let tags = page.split('<').skip(1).map(|tag| {
        let tag = tag.split_once('>').map_or(tag, |(tag, _)| tag);
        let parts = tag.split('"').step_by(2);
        parts.collect::<Vec<_>>().join("\"")
    });
    // The number of elements in a strip depends on its text.
    let tags = tags.filter(|tag| !tag.starts_with("rect") && !tag.starts_with("g "));
    let tags = tags.filter(|tag| !["title", "/title", "/g"].contains(&tag.as_str()));
    tags.collect()
}

proptest! {
    #[test]
    fn external_text_never_becomes_markup(text in "([<>&\"'=/a-z ]|\\PC|[\\n\\t\\x00])*") {
        prop_assert_eq!(markup(&page(&report(&text))), markup(&page(&report("harmless"))));
    }
}

#[test]
fn the_page_is_self_contained_and_its_style_matches_the_csp() {
    let page = page(&report("10.0.0.11:6443"));
    for elsewhere in [
        "http:", "https:", "src=", "url(", "@import", "<script", "style=\"",
    ] {
        assert!(!page.contains(elsewhere), "{elsewhere}");
    }
    let (_, style) = page.split_once("<style>").unwrap();
    let (style, _) = style.split_once("</style>").unwrap();
    let hash = STANDARD.encode(Sha256::digest(style));
    assert!(content_security_policy().contains(&format!("style-src 'sha256-{hash}'")));
    for text in [
        "No apiserver is ready",
        "Failed open.",
        "drained, and in use",
        "for 3 d 4 h",
        "9.0 ms",
        "1\u{202f}234\u{202f}567",
    ] {
        let kernel = "The kernel is out of sync";
        assert!(
            page.contains(text) || (text.starts_with("No ") && page.contains(kernel)),
            "{text}"
        );
    }
}
