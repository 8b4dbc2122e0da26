//! Logging to stderr: `-v` sets the level, `ETCDHA_LOG` a detailed filter.

use std::{env, fmt};

use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use super::args::GlobalArgs;
use super::error::CliError;
use super::output::Output;

/// Holds a `tracing` filter, such as `etcdha=debug,tonic=info`. Overrides `-v`.
const VARIABLE: &str = "ETCDHA_LOG";

/// Initializes logging. Without `-v` and `ETCDHA_LOG`, only warnings are shown.
///
/// # Errors
/// Exit 2 for an invalid filter in `ETCDHA_LOG`.
pub fn start_logging(global: &GlobalArgs) -> Result<(), CliError> {
    let output = Output::new(global.output, global.quiet, global.color);
    let filter = match env::var(VARIABLE) {
        Ok(directives) if !directives.is_empty() => {
            EnvFilter::try_new(&directives).map_err(|error| {
                CliError::usage(format!("read the filter in {VARIABLE}"))
                    .cause(&error)
                    .found(directives)
                    .expected("a level (error, warn, info, debug, trace) or target=level,…")
            })?
        }
        _ if global.verbose == 0 => {
            let subscriber = tracing_subscriber::registry().with(LevelFilter::WARN);
            subscriber.with(Warnings(output)).init();
            return Ok(());
        }
        _ => EnvFilter::new(match global.verbose {
            1 => "warn,etcdha=info",
            2 => "info,etcdha=debug",
            _ => "trace",
        }),
    };
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(output.colours_stderr())
        .init();
    Ok(())
}

/// Prints logged warnings like all other warnings: without time and module, and with text from
/// hosts made safe for the terminal.
struct Warnings(Output);

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            if field.name() == "message" {
                self.0.warn(format_args!("{value:?}"));
            }
        });
    }
}
