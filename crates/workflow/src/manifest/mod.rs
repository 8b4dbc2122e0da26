//! Workflows that render and lint manifests and units.

pub mod lint;
pub mod render;
