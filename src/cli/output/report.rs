//! The trait for printable command results.

use serde::Serialize;

use super::page::Page;

/// A result that can be rendered as text and as a JSON or YAML document.
///
/// Implemented next to the command for the type its workflow returns. The document types live
/// in `output/json/v1`, separate from the domain types, so that those can change.
pub trait Report {
    /// The document's `kind`, such as `CertificateList`.
    const KIND: &'static str;

    /// The document without `apiVersion` and `kind`; must serialize as a map.
    fn document(&self) -> impl Serialize;

    /// Renders the result as human-readable text.
    fn page(&self, page: &mut Page);
}
