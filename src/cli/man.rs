//! `etcdha man`.

use std::path::PathBuf;

use clap::{Args, Command};
use clap_mangen::Man;
use etcdha_workflow::write_documents;

use super::args::is_stdout;
use super::command::tree;
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::output::Output;
use super::reference::visible_commands;

/// Print the manual page, or write a page for every command
///
/// Examples:
///   $ etcdha man | man -l -
///   $ etcdha man --out /usr/local/share/man/man1
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ManArgs {
    /// Write one page for each command into this directory, or print the main page with -
    #[arg(long = "out", value_name = "DIR")]
    dir: Option<PathBuf>,
}

pub(super) fn run(args: &ManArgs, output: &Output) -> Outcome {
    let root = tree();
    let Some(dir) = args.dir.as_ref().filter(|path| !is_stdout(path)) else {
        output.raw(&page(root)?)?;
        return Ok(ExitCode::Done);
    };
    let mut pages = Vec::new();
    for (path, command) in visible_commands(&root) {
        let name = path.join("-");
        let command = command
            .name(name.clone())
            .version(env!("CARGO_PKG_VERSION"));
        pages.push((format!("{name}.1"), page(command)?));
    }
    write_documents(dir, &pages)?;
    output.note(format!("Wrote {} pages to {}.", pages.len(), dir.display()));
    Ok(ExitCode::Done)
}

fn page(command: Command) -> Result<String, CliError> {
    // The generator leaves out the text of a flag that only the short help hides.
    let mut command = command.mut_args(|flag| flag.hide_short_help(false));
    let usage = command.render_usage().to_string();
    let mut bytes = Vec::new();
    let rendered = Man::new(command).render(&mut bytes);
    rendered.map_err(|error| CliError::failed("write the manual page").cause(&error))?;
    let page = String::from_utf8_lossy_owned(bytes);
    // The generator's synopsis lists every flag, without its value. `.nh` keeps flags in one piece.
    let (head, rest) = page.split_once(".SH SYNOPSIS\n").unwrap_or((&page, ""));
    let rest = rest.find(".SH ").map_or("", |start| &rest[start..]);
    let usage = usage.trim_prefix("Usage: ").replace('-', "\\-");
    Ok(format!("{head}.nh\n.ad l\n.SH SYNOPSIS\n{usage}\n{rest}"))
}
