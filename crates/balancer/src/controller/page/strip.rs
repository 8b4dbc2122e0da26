//! Draws a server's last hour as a strip of bars; the worse the state, the lower the bar.

use jiff::{SignedDuration, Timestamp};

use etcdha_model::Html;

/// Seconds per cell.
const CELL_SECONDS: i64 = 30;

/// Draws the history up to `now`. `letters` has one letter per 30 seconds, oldest first.
pub(super) fn strip(html: &mut Html, letters: &str, now: Timestamp) {
    let count = letters.chars().count();
    html.raw(r#"<svg class="strip" role="img" preserveAspectRatio="none" viewBox="0 0 "#);
    html.text(count.max(1)).raw(r#" 24"><title>"#);
    html.text(summary(letters)).raw("</title>");
    for run in runs(letters) {
        let (class, word, top) = appearance(run.letter);
        // Only the start and end times of a run are shown.
        let from = before(now, count - run.start);
        let to = before(now, count - run.end);
        html.raw(r#"<g class=""#)
            .raw(class)
            .raw(r#""><title>"#)
            .text(word);
        html.text(format_args!(", {from} to {to}")).raw("</title>");
        for (kind, y) in [(r#"<rect class="pale" x=""#, 0), (r#"<rect x=""#, top)] {
            html.raw(kind).text(run.start).raw(r#"" y=""#).text(y);
            html.raw(r#"" width=""#).text(run.end - run.start);
            html.raw(r#"" height=""#).text(24 - y).raw(r#""/>"#);
        }
        html.raw("</g>");
    }
    html.raw("</svg>");
}

/// CSS class, label and top offset of a cell.
fn appearance(letter: char) -> (&'static str, &'static str, u8) {
    match letter {
        'r' => ("ready", "ready", 0),
        'h' => ("drained", "drained by hand", 8),
        'u' => ("unready", "not ready", 13),
        'd' => ("dead", "dead", 18),
        '?' => ("unknown", "unknown", 21),
        _ => ("unseen", "not recorded", 24),
    }
}

/// Adjacent cells with the same state.
struct Run {
    letter: char,
    start: usize,
    end: usize,
}

fn runs(letters: &str) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    for (index, letter) in letters.chars().enumerate() {
        match runs.last_mut() {
            Some(run) if run.letter == letter => run.end = index + 1,
            _ => runs.push(Run {
                letter,
                start: index,
                end: index + 1,
            }),
        }
    }
    runs
}

/// A text alternative for screen readers.
fn summary(letters: &str) -> String {
    let minutes = |wanted: char| {
        letters
            .chars()
            .filter(|it| *it == wanted)
            .count()
            .div_ceil(2)
    };
    let parts = ['d', 'u', 'h', 'r'].map(|letter| (appearance(letter).1, minutes(letter)));
    let parts = parts.iter().filter(|(_, minutes)| *minutes > 0);
    let parts: Vec<_> = parts
        .map(|(word, minutes)| format!("{word} {minutes} min"))
        .collect();
    if parts.is_empty() {
        "The last hour: nothing known".to_owned()
    } else {
        format!("The last hour: {}", parts.join(", "))
    }
}

/// The time of day `cells` cells ago.
fn before(now: Timestamp, cells: usize) -> String {
    let ago = i64::try_from(cells)
        .unwrap_or(0)
        .saturating_mul(CELL_SECONDS);
    let time = now.checked_sub(SignedDuration::from_secs(ago));
    time.unwrap_or(now).strftime("%H:%M:%S").to_string()
}
