//! Counts and lists for messages.

use std::fmt::Display;

/// Formats a count with a noun that has a regular plural: `1 member`, `3 members`, `2 entries`.
pub fn counted<N: Copy + Display + PartialEq + From<u8>>(count: N, noun: &str) -> String {
    let is_one = count == N::from(1);
    match noun.strip_suffix('y') {
        _ if is_one => format!("{count} {noun}"),
        // A `y` after a vowel stays: `2 days`.
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{count} {stem}ies"),
        _ => format!("{count} {noun}s"),
    }
}

/// The most names that a message lists.
const MAX_NAMES: usize = 8;

/// Lists the first few names, and counts the others.
pub fn some_of<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut names = names.into_iter();
    let first: Vec<_> = names.by_ref().take(MAX_NAMES).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_of_nodes_are_cut() {
        assert_eq!(some_of(["w"; 10]), "w, w, w, w, w, w, w, w and 2 more");
    }

    #[test]
    fn one_is_singular_and_all_else_is_not() {
        for (count, noun, expected) in [
            (0, "member", "0 members"),
            (1, "member", "1 member"),
            (2, "voting member", "2 voting members"),
            (1, "entry", "1 entry"),
            (3, "entry", "3 entries"),
            (3, "day", "3 days"),
        ] {
            assert_eq!(counted(count, noun), expected);
        }
    }
}
