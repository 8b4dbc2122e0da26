//! `etcdha resume`.

use std::ffi::OsString;
use std::path::Path;

use clap::Args;

use super::args::{ChangeArgs, GlobalArgs};
use super::change::{Scope, StateArgs, nothing_to_do};
use super::cluster_source;
use super::command::{self, parse};
use super::error::{CliError, Outcome};
use super::output::{Output, clean};
use super::undo::{listed, load};
use crate::ops::machine_name;
use crate::ops::receipt_owner::is_of_another;
use crate::ops::receipts::FoundReceipt;
use crate::plan::{ClusterRecord, Receipt};

/// Continue the last command if it was interrupted
///
/// Example:
///   $ etcdha resume --dry-run
///   $ etcdha resume
///
/// It checks everything again and does what is still missing. Without an unfinished receipt there
/// is nothing to do.
///
/// Exit codes: those of the command
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ResumeArgs {
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
}

pub(super) fn run(args: &ResumeArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let Some(FoundReceipt { path, receipt }) = find(args, global, output)? else {
        return nothing_to_do("the latest plan came to its end", output);
    };
    if receipt
        .arguments
        .iter()
        .any(|word| word.ends_with("REDACTED"))
    {
        return Err(
            CliError::usage("the interrupted command had a password among its arguments")
                .detail(format!("receipt: {}", path.display()))
                .fix("run it again yourself, with the password in ETCDHA_USER"),
        );
    }
    let mut arguments = arguments(&receipt, args.change);
    if receipt.is_from(&machine_name()) {
        std::env::set_current_dir(&receipt.directory).map_err(|error| {
            CliError::failed(format!("change to {}", receipt.directory.display())).cause(&error)
        })?;
    } else {
        arguments = moved(arguments, global.config.as_deref(), args.state.named());
        // Somebody else's consent was to what they saw.
        if !args.change.yes {
            arguments.retain(|word| !is_yes(word));
        }
        let machine = receipt.machine.as_deref().unwrap_or_default();
        output.note(format!("It was begun on {}.", clean(machine)));
    }
    output.note(format!("etcdha {}", arguments.join(" ")));
    let words = std::iter::once("etcdha".to_owned()).chain(arguments);
    let line = parse(words.map(OsString::from)).map_err(|_| {
        CliError::usage("the receipt's command is none of this version")
            .detail(format!("receipt: {}", path.display()))
    })?;
    command::run(line, output)
}

/// The latest receipt of this cluster, if its plan did not come to an end and nobody is at it.
fn find(
    args: &ResumeArgs,
    global: &GlobalArgs,
    output: &Output,
) -> Result<Option<FoundReceipt>, CliError> {
    let spec = cluster_source::load_if_there(global)?;
    let cluster = spec.as_ref().map(ClusterRecord::of);
    let mut newest = listed(&args.state, output)?.receipts.into_iter().rev();
    let latest = newest.find(|found| !is_of_another(&found.receipt, cluster.as_ref()));
    let Some(found) = latest.filter(|found| found.receipt.is_unfinished()) else {
        return Ok(None);
    };
    // A run that still works has an unfinished receipt, too. The command takes the lock again.
    let scope = Scope::of_receipt(&found.receipt, spec.as_ref());
    let _lock = match args.change.dry_run {
        true => Vec::new(),
        false => scope.lock(&args.state.dir(), "resume")?,
    };
    let receipt = load(&found.path)?;
    Ok(receipt.is_unfinished().then_some(FoundReceipt {
        path: found.path,
        receipt,
    }))
}

fn is_yes(word: &String) -> bool {
    word == "--yes" || word == "-y"
}

/// The words of the command, with today's wish for a question, for none, or for the plan only.
fn arguments(receipt: &Receipt, change: ChangeArgs) -> Vec<String> {
    let mut words = receipt.arguments.clone();
    let said_yes = words.iter().any(is_yes);
    if change.dry_run {
        words.retain(|word| !is_yes(word));
        words.push("--dry-run".into());
    } else if change.yes && !said_yes {
        words.push("--yes".into());
    }
    words
}

/// The words on another machine than they were typed on: its own cluster file and state directory take the place of theirs.
fn moved(words: Vec<String>, config: Option<&Path>, state: Option<&Path>) -> Vec<String> {
    const FLAGS: [&str; 3] = ["--config", "-c", "--state-dir"];
    let mut kept = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        if FLAGS.contains(&word.as_str()) {
            words.next();
        } else if !FLAGS
            .iter()
            .any(|flag| word.starts_with(&format!("{flag}=")))
        {
            kept.push(word);
        }
    }
    for (flag, path) in [(FLAGS[0], config), (FLAGS[2], state)] {
        if let Some(path) = path {
            kept.extend([flag.to_owned(), path.display().to_string()]);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::plan::Plan;

    #[test]
    fn a_dry_run_is_the_commands_own() {
        let plan = Plan {
            command: "member add".into(),
            hosts_at_once: false,
            headline: String::new(),
            steps: vec![],
            checked: vec![],
            notes: vec![],
        };
        let words = |line: &str, yes, dry_run| {
            let words = line.split(' ').map(str::to_owned).collect();
            let receipt = Receipt::new(plan.clone(), words, "/".into(), Timestamp::UNIX_EPOCH);
            arguments(&receipt, ChangeArgs { yes, dry_run }).join(" ")
        };
        let dry = "member add m2 --dry-run";
        assert_eq!(words("member add m2 --yes", false, true), dry);
        assert_eq!(words("member add -y m2", false, true), dry);
        assert_eq!(words("member add m2", true, false), "member add m2 --yes");
        assert_eq!(words("member add m2 -y", true, false), "member add m2 -y");
        assert_eq!(words("member add m2", false, false), "member add m2");
    }

    #[test]
    fn another_machine_has_files_of_its_own() {
        let words = "-c prod.yaml member add m2 --state-dir=x --yes --config ../a.yaml";
        let words: Vec<_> = words.split(' ').map(str::to_owned).collect();
        let own = Path::new("/home/ada/prod.yaml");
        assert_eq!(
            moved(words.clone(), None, None).join(" "),
            "member add m2 --yes"
        );
        assert_eq!(
            moved(words, Some(own), Some(Path::new("s"))).join(" "),
            "member add m2 --yes --config /home/ada/prod.yaml --state-dir s"
        );
    }
}
