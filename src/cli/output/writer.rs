//! The one place that writes to stdout and stderr.
//!
//! Invariant: a result goes to stdout in the requested format; everything else goes to stderr.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anstream::{AutoStream, ColorChoice};
use etcdha_model::without_private_keys;

use super::format::Format;
use super::json;
use super::page::Page;
use super::progress::Progress;
use super::report::Report;
use super::style::{Style, colour_marks, sanitize, sanitize_page};
use crate::cli::args::ChangeArgs;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;

/// The output settings of this run: format, verbosity and colour.
#[derive(Clone, Debug)]
pub struct Output {
    /// The format of results.
    pub format: Format,
    /// True when only results and errors are wanted.
    pub quiet: bool,
    colour: ColorChoice,
    /// True once a result could not be printed because the reader had closed the pipe.
    is_pipe_closed: Arc<AtomicBool>,
    /// True once anything was written to stdout.
    has_printed: Arc<AtomicBool>,
    /// True once a dry run with `--exit-code` has found something to do.
    has_pending_work: Arc<AtomicBool>,
    /// True once a command has done its own work, and could not update something that depends on it.
    has_left_work: Arc<AtomicBool>,
    /// True if stdout is reserved for the result of another command.
    is_nested: bool,
}

impl Output {
    /// Creates an output from the command line's settings.
    pub fn new(format: Format, quiet: bool, colour: clap::ColorChoice) -> Self {
        let colour = match colour {
            clap::ColorChoice::Auto => ColorChoice::Auto,
            clap::ColorChoice::Always => ColorChoice::Always,
            clap::ColorChoice::Never => ColorChoice::Never,
        };
        Self {
            format,
            quiet,
            colour,
            is_pipe_closed: Arc::default(),
            has_printed: Arc::default(),
            has_pending_work: Arc::default(),
            has_left_work: Arc::default(),
            is_nested: false,
        }
    }

    /// Returns the output for a command that this one runs. Its results go to stderr, for people.
    pub(in crate::cli) fn nested(&self) -> Self {
        Self {
            format: Format::Table,
            is_nested: true,
            ..self.clone()
        }
    }

    /// Prints a result to stdout in the requested format.
    ///
    /// If the reader has closed the pipe, the first result is dropped without an error, so that a
    /// check still ends with its verdict and writes its files.
    ///
    /// # Errors
    /// A write error, or a further result for a closed pipe, which ends the run quietly.
    pub fn emit<R: Report>(&self, report: &R) -> Result<(), CliError> {
        let text = match self.format {
            Format::Table | Format::Wide => self.page(report),
            Format::Json => json::to_json(report)?,
            Format::Yaml => json::to_yaml(report)?,
        };
        match self.raw(&without_private_keys(&text)) {
            Err(error)
                if error.is_closed_pipe() && !self.is_pipe_closed.swap(true, Ordering::Relaxed) =>
            {
                Ok(())
            }
            written => written,
        }
    }

    /// Prints a human-readable result to stderr, for when stdout is reserved for a document.
    pub(super) fn emit_to_stderr<R: Report>(&self, report: &R) {
        self.write_stderr(&self.page(report));
    }

    /// Renders a result for people.
    pub(in crate::cli) fn page<R: Report>(&self, report: &R) -> String {
        let mut page = Page::new(self.format == Format::Wide, !self.quiet);
        report.page(&mut page);
        sanitize_page(&page.into_text()).into_owned()
    }

    /// Prints text verbatim to stdout: a generated file, a manifest, a schema.
    ///
    /// # Errors
    /// A write error, or a closed pipe, which ends the run quietly.
    pub fn raw(&self, text: &str) -> Result<(), CliError> {
        if self.is_nested {
            self.write_stderr(text);
            return Ok(());
        }
        self.has_printed.store(true, Ordering::Relaxed);
        let stdout = io::stdout().lock();
        let mut stream = AutoStream::new(stdout, self.colour);
        let written = stream
            .write_all(colour_marks(text).as_bytes())
            .and_then(|()| stream.flush());
        match written {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(CliError::closed_pipe()),
            Err(error) => Err(CliError::failed("write the result to stdout").cause(&error)),
        }
    }

    /// Prints an informational line to stderr, unless quiet.
    pub fn note(&self, line: impl Display) {
        if !self.quiet {
            self.write_stderr(&sanitize_page(&format!("{line}\n")));
        }
    }

    /// Warns on stderr.
    pub fn warn(&self, line: impl Display) {
        let line = format!("{} {line}\n", Style::Warn.paint("warning:"));
        self.write_stderr(&sanitize_page(&line));
    }

    /// Shows an error on stderr.
    pub fn error(&self, error: &CliError) {
        self.write_stderr(&error.render());
    }

    /// Notes that a command has something to do, for the exit code of its dry run.
    pub(in crate::cli) fn found_work(&self, change: ChangeArgs) {
        self.has_pending_work
            .fetch_or(change.exit_code, Ordering::Relaxed);
    }

    /// Warns of work that is left for the operator, so that the command does not exit with 0. The
    /// advice may have a line of its own.
    pub(in crate::cli) fn left_work(&self, warning: &str) {
        self.warn(Vec::from_iter(warning.lines().map(sanitize)).join("\n"));
        self.has_left_work.store(true, Ordering::Relaxed);
    }

    /// Shows how a command has ended, and returns its exit code. A program that reads stdout gets the
    /// error as a document, unless it already has one.
    pub fn finish(&self, outcome: Outcome) -> ExitCode {
        match outcome {
            Ok(ExitCode::Done) if self.has_pending_work.load(Ordering::Relaxed) => {
                ExitCode::Pending
            }
            Ok(ExitCode::Done) if self.has_left_work.load(Ordering::Relaxed) => ExitCode::Problems,
            Ok(code) => code,
            Err(error) => {
                self.error(&error);
                if !self.has_printed.load(Ordering::Relaxed) {
                    // The first error matters more than a failure to print it.
                    let _ = self.emit(&error);
                }
                error.exit_code()
            }
        }
    }

    /// Writes to stderr, ignoring write errors.
    pub(super) fn write_stderr(&self, text: &str) {
        let text = &without_private_keys(text);
        let mut stream = AutoStream::new(io::stderr().lock(), self.colour);
        let _ = stream.write_all(colour_marks(text).as_bytes());
        let _ = stream.flush();
    }

    /// Starts a progress indicator.
    pub fn progress(&self, label: impl Into<String>) -> Progress {
        Progress::start(self.clone(), &label.into())
    }

    /// True if the user can be prompted: prompts go to stderr, answers come from stdin.
    pub fn is_interactive(&self) -> bool {
        io::stdin().is_terminal() && io::stderr().is_terminal()
    }

    /// True when stderr shows colours.
    pub(in crate::cli) fn colours_stderr(&self) -> bool {
        let chosen = match self.colour {
            ColorChoice::Auto => AutoStream::choice(&io::stderr()),
            chosen => chosen,
        };
        chosen != ColorChoice::Never
    }
}
