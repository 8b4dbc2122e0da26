//! Makes the XML documents of any store look like Amazon's, which the parsers expect.

/// The XML namespace of S3's documents.
pub(super) const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// Gives the root element Amazon's namespace. Google's store has another one, and some have none.
pub(super) fn with_usual_namespace(document: &str) -> String {
    let document = document.trim_start_matches('\u{feff}').trim();
    let body = match document.split_once("?>") {
        Some((declaration, body)) if declaration.starts_with("<?") => body.trim_start(),
        _ => document,
    };
    let Some((tag, rest)) = body.strip_prefix('<').and_then(|it| it.split_once('>')) else {
        return document.to_owned();
    };
    let (tag, end) = tag.strip_suffix('/').map_or((tag, ">"), |tag| (tag, "/>"));
    let name = tag.split_whitespace().next().unwrap_or_default();
    format!("<{name} xmlns=\"{NAMESPACE}\"{end}{rest}")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn any_namespace_or_none_becomes_the_usual_one() {
        for root in [
            "<A>",
            "<?xml version='1.0'?>\n<A xmlns='http://doc.s3.amazonaws.com/2006-03-01'>",
            " <A\nxmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">",
        ] {
            let found = with_usual_namespace(&format!("{root}<B>x</B></A>"));
            assert_eq!(found, format!("<A xmlns=\"{NAMESPACE}\"><B>x</B></A>"));
        }
        assert!(with_usual_namespace("<A xmlns='x'/>").ends_with("\"/>"));
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "[<>?/ a\u{feff}]{0,20}") {
            let _ = with_usual_namespace(&text);
        }
    }
}
