//! Formatting helpers for the steps' plan lines.

use std::path::Path;

/// `1 member`, `2 members`, `no member`.
pub fn counted(count: usize, noun: &str) -> String {
    match count {
        1 => format!("1 {noun}"),
        0 => format!("no {noun}"),
        _ => format!("{count} {noun}s"),
    }
}

/// Formats a duration in the largest whole unit.
pub fn duration(seconds: u64) -> String {
    if seconds >= 60 && seconds.is_multiple_of(60) {
        format!("{}m", seconds / 60)
    } else {
        format!("{seconds}s")
    }
}

/// The last part of a path.
pub fn file_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_are_printed_in_the_largest_whole_unit() {
        assert_eq!(
            (duration(600), duration(90), duration(45)),
            ("10m".into(), "90s".into(), "45s".into())
        );
    }
}
