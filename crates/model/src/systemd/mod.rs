//! Parses systemd's unit files and environment files, and resolves what a service runs.
//!
//! Invariant: the result is what systemd makes of a file, also where its author meant something
//! else. `tests/e2e/unit_files.rs` compares the two.

mod environment;
mod service;
mod unit;
mod words;

pub use environment::{ServiceFile, quoted_value, variables};
pub use service::{Service, Specifiers};
pub use unit::Unit;
pub use words::split_words;

/// systemd knows no other whitespace.
fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t') || is_line_break(character)
}

fn is_line_break(character: char) -> bool {
    matches!(character, '\n' | '\r')
}

fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
