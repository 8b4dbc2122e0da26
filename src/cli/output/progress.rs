//! Progress output: a spinner or bar on a terminal, otherwise one line at the start and one at the
//! end, without control characters.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use super::style::{Style, sanitize};
use super::units::elapsed;
use super::writer::Output;

/// The tick interval of the spinner.
const TICK: Duration = Duration::from_millis(120);

/// The progress of one task. Dropping it unfinished clears it from the terminal.
#[derive(Debug)]
pub struct Progress {
    output: Output,
    label: String,
    since: Instant,
    bar: Option<ProgressBar>,
}

impl Progress {
    pub(super) fn start(output: Output, label: &str) -> Self {
        let on_terminal = io::stderr().is_terminal() && !output.quiet;
        let label = sanitize(label).into_owned();
        let bar = on_terminal.then(|| spinner(&label));
        if bar.is_none() {
            output.note(format!("{label} …"));
        }
        Self {
            output,
            label,
            since: Instant::now(),
            bar,
        }
    }

    /// Starts a concurrent task that is finished after this one. On a terminal both share a
    /// spinner.
    pub fn concurrent(&self, label: &str) -> Self {
        if self.bar.is_none() {
            return Self::start(self.output.clone(), label);
        }
        Self {
            output: self.output.clone(),
            label: sanitize(label).into_owned(),
            since: Instant::now(),
            bar: Some(ProgressBar::hidden()),
        }
    }

    /// Turns the spinner into a bar of this length.
    pub fn length(&self, length: u64) {
        if let Some(bar) = &self.bar {
            bar.set_style(style(
                "{spinner} {prefix}  {bar:16} {percent:>3} %  {wide_msg}",
            ));
            bar.set_length(length);
        }
    }

    /// Moves the bar.
    pub fn position(&self, position: u64) {
        if let Some(bar) = &self.bar {
            bar.set_position(position);
        }
    }

    /// Sets the status message; only a terminal shows it.
    pub fn message(&self, text: impl Into<String>) {
        if let Some(bar) = &self.bar {
            bar.set_message(sanitize(&text.into()).into_owned());
        }
    }

    /// Prints a line while the task goes on.
    pub fn note(&self, line: &str) {
        match &self.bar {
            Some(bar) => bar.suspend(|| self.output.note(line)),
            None => self.output.note(line),
        }
    }

    /// Marks the task as done.
    pub fn done(self) {
        self.end(Style::Good, "✓", "done");
    }

    /// Marks the task as failed. The caller reports the error itself.
    pub fn failed(self) {
        self.end(Style::Bad, "✗", "failed");
    }

    fn end(mut self, line_style: Style, mark: &str, word: &str) {
        let time = elapsed(self.since.elapsed());
        let line = match self.bar.take() {
            Some(bar) => {
                bar.finish_and_clear();
                format!("{} {}  {time}", line_style.paint(mark), self.label)
            }
            None => format!("{}: {word} in {time}", self.label),
        };
        self.output.note(line);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
    }
}

fn spinner(label: &str) -> ProgressBar {
    let bar = ProgressBar::new_spinner().with_prefix(label.to_owned());
    bar.set_style(style("{spinner} {prefix}  {wide_msg}"));
    bar.enable_steady_tick(TICK);
    bar
}

/// Builds a style from a template, or the default spinner if indicatif can't parse it.
fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template)
        .unwrap_or_else(|_| ProgressStyle::default_spinner())
        .progress_chars("█░░")
}
