//! `etcdha resume`.

use std::ffi::OsString;
use std::path::Path;

use clap::Args;
use etcdha_host::machine;
use etcdha_plan::{ClusterRecord, Receipt};
use etcdha_workflow::receipts::owner::is_for_other_cluster;
use etcdha_workflow::receipts::store::FoundReceipt;

use super::args::ChangeArgs;
use super::change::{Scope, StateArgs, nothing_to_do, run_error};
use super::cluster_source;
use super::command::{self, parse, parse_recorded};
use super::error::{CliError, Outcome};

use super::output::{Output, sanitize};
use super::session::Session;
use super::undo::{list_receipts, load};

const CONFIG: [&str; 3] = ["--config", "-c", "-f"];
const STATE_DIR: [&str; 1] = ["--state-dir"];

/// Finish the last change, if it was interrupted or is partly applied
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

pub(super) fn run(args: &ResumeArgs, session: &Session, output: &Output) -> Outcome {
    let Some(FoundReceipt { path, receipt }) = find(args, session, output)? else {
        return nothing_to_do("the latest plan has finished", output);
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
    if receipt.is_from(&machine::name()) {
        // Paths given to `resume` are relative to the current directory, not the receipt's.
        let absolute = |path: Option<&Path>| path.map(std::path::absolute).transpose();
        if let Some(state) = absolute(args.state.named())? {
            arguments = with_flag(
                without_flags(arguments, &STATE_DIR),
                STATE_DIR[0],
                Some(&state),
            );
        }
        // Receipts of earlier releases don't record whether ETCDHA_CONFIG named the file.
        if !receipt.includes_variables && without_flags(arguments.clone(), &CONFIG) == arguments {
            let config = absolute(session.config.as_deref())?;
            arguments = with_flag(arguments, CONFIG[0], config.as_deref());
        }
        std::env::set_current_dir(&receipt.directory).map_err(|error| {
            CliError::failed(format!("change to {}", receipt.directory.display())).cause(&error)
        })?;
    } else {
        arguments = for_this_machine(arguments, session.config.as_deref(), args.state.named());
        // The recorded `--yes` was another operator's consent to the plan that they saw.
        if !args.change.yes {
            arguments.retain(|word| !is_yes(word));
        }
        let machine = receipt.machine.as_deref().unwrap_or_default();
        output.note(format!("It was started on {}.", sanitize(machine)));
    }
    output.note(format!("etcdha {}", arguments.join(" ")));
    let words = std::iter::once("etcdha".to_owned()).chain(arguments);
    let words = words.map(OsString::from);
    let line = if receipt.includes_variables {
        parse_recorded(words)
    } else {
        parse(words)
    };
    // Earlier releases recorded a resumed command as `resume`.
    let line = line.ok().filter(|line| !line.is_resume()).ok_or_else(|| {
        CliError::usage("the receipt holds no command that this version can repeat")
            .detail(format!("receipt: {}", path.display()))
            .fix(format!("run `etcdha {}` again yourself", receipt.command()))
    })?;
    command::run_resumed(line, receipt, session, output)
}

/// Finds the latest receipt of this cluster, if it is unfinished and its run is no longer active.
fn find(
    args: &ResumeArgs,
    session: &Session,
    output: &Output,
) -> Result<Option<FoundReceipt>, CliError> {
    let spec = cluster_source::load_optional(session)?;
    let cluster = spec.as_deref().map(ClusterRecord::of);
    let mut newest = list_receipts(&session.run, output)?
        .receipts
        .into_iter()
        .rev();
    let latest = match session.run.unfinished() {
        Some(unfinished) => {
            newest.find(|found| found.path.ends_with(unfinished.receipt.file_name()))
        }
        None => newest.find(|found| !is_for_other_cluster(&found.receipt, cluster.as_ref())),
    };
    let Some(found) = latest.filter(|found| found.receipt.can_resume()) else {
        return match session.run.unfinished() {
            Some(unfinished) => Err(CliError::failed(format!("fetch {}", unfinished.path))
                .detail(unfinished.to_string())
                .fix(
                    "resume it where it was started, run that command yourself, or: etcdha abandon",
                )),
            None => Ok(None),
        };
    };
    // An active run has an unfinished receipt too. The resumed command takes the lock again.
    let scope = Scope::of_receipt(&found.receipt, spec.as_deref());
    let _lock = if args.change.dry_run {
        Vec::new()
    } else {
        session
            .run
            .lock(&scope, "resume")
            .map_err(|error| run_error(error, &session.run))?
    };
    let receipt = load(&found.path)?;
    Ok(receipt.can_resume().then_some(FoundReceipt {
        path: found.path,
        receipt,
    }))
}

fn is_yes(word: &String) -> bool {
    word == "--yes" || word == "-y"
}

/// Returns the recorded arguments, adjusted for this run's `--yes` or `--dry-run`.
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

/// Adapts arguments that were recorded on another machine: this machine's cluster file and state
/// directory replace the recorded ones.
fn for_this_machine(
    words: Vec<String>,
    config: Option<&Path>,
    state: Option<&Path>,
) -> Vec<String> {
    let words = without_flags(without_flags(words, &CONFIG), &STATE_DIR);
    with_flag(with_flag(words, CONFIG[0], config), STATE_DIR[0], state)
}

/// Removes a flag and its value, in each of these spellings.
fn without_flags(words: Vec<String>, spellings: &[&str]) -> Vec<String> {
    let has_value = |word: &str, flag: &str| {
        let rest = word.strip_prefix(flag);
        rest.is_some_and(|rest| rest.starts_with('=') || !flag.starts_with("--"))
    };
    let mut kept = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        if spellings.contains(&word.as_str()) {
            words.next();
        } else if !spellings.iter().any(|flag| has_value(&word, flag)) {
            kept.push(word);
        }
    }
    kept
}

fn with_flag(mut words: Vec<String>, flag: &str, path: Option<&Path>) -> Vec<String> {
    if let Some(path) = path {
        words.extend([flag.to_owned(), path.display().to_string()]);
    }
    words
}

#[cfg(test)]
mod tests {
    use etcdha_plan::Plan;
    use jiff::Timestamp;

    use super::*;

    #[test]
    fn dry_run_and_yes_are_passed_to_the_resumed_command() {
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
    fn another_machine_uses_its_own_config_and_state_dir() {
        let words = "-c prod.yaml -fb.yaml member add m2 --state-dir=x --yes --config ../a.yaml";
        let words: Vec<_> = words.split(' ').map(str::to_owned).collect();
        let own = Path::new("/home/ada/prod.yaml");
        assert_eq!(
            for_this_machine(words.clone(), None, None).join(" "),
            "member add m2 --yes"
        );
        assert_eq!(
            for_this_machine(words, Some(own), Some(Path::new("s"))).join(" "),
            "member add m2 --yes --config /home/ada/prod.yaml --state-dir s"
        );
    }
}
