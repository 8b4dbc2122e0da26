//! `etcdha resume`.

use std::ffi::OsString;
use std::path::{Path, absolute};

use clap::Args;
use etcdha_host::machine;
use etcdha_model::request::WorkflowRequest;
use etcdha_model::shell_word;
use etcdha_steps::{ClusterRecord, Options, Receipt, Request};
use etcdha_workflow::receipts::owner::is_for_other_cluster;
use etcdha_workflow::receipts::store::FoundReceipt;

use super::args::ChangeArgs;
use super::change::{Scope, StateArgs, nothing_to_do, run_error};
use super::cluster_source;
use super::command::{self, CommandLine, parse, parse_recorded};
use super::error::{CliError, Outcome};
use super::invocation::{self, REDACTED};
use super::output::{Output, sanitize};
use super::session::Session;
use super::undo::{list_receipts, load};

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
        return nothing_to_do("no change is unfinished", output);
    };
    let unusable =
        |what: &str| CliError::usage(what).detail(format!("receipt: {}", path.display()));
    let mut secrets = receipt.arguments.iter();
    if secrets.any(|it| it.ends_with(&format!("?{REDACTED}"))) {
        return Err(unusable("the interrupted command had a URL with a query")
            .fix("run it again yourself: receipts leave out the query"));
    }
    if receipt.arguments.iter().any(|it| it.ends_with(REDACTED)) {
        if receipt.arguments.iter().any(|it| it.starts_with("--token")) {
            return Err(
                unusable("the interrupted command had a token among its arguments")
                    .fix("run it again yourself: receipts leave out the token"),
            );
        }
        return Err(
            unusable("the interrupted command had a password among its arguments")
                .fix("run it again yourself, with the password in ETCDHA_USER"),
        );
    }
    let unknown = || {
        unusable("the receipt holds no command that this version can repeat").fix(format!(
            "run `etcdha {}` again yourself",
            receipt.command_to_type()
        ))
    };
    let mut request = request_of(&receipt).ok_or_else(unknown)?;
    let options = request.options.get_or_insert_default();
    let (config, state) = (session.config.as_deref(), args.state.named());
    if receipt.is_from(&machine::name()) {
        // Paths given to `resume` are relative to the current directory, not the receipt's.
        if let Some(state) = state {
            set_path(options, "state-dir", Some(&absolute(state)?));
        }
        // The first release did not record whether ETCDHA_CONFIG named the file.
        if let Some(config) = config.filter(|_| !receipt.includes_variables)
            && options
                .get("config")
                .is_none_or(|it| *it == [config.to_string_lossy()])
        {
            set_path(options, "config", Some(&absolute(config)?));
        }
        std::env::set_current_dir(&receipt.directory).map_err(|error| {
            CliError::failed(format!("change to {}", receipt.directory.display())).cause(&error)
        })?;
    } else {
        for_this_machine(options, config, state);
        let machine = receipt.machine.as_deref().unwrap_or_default();
        output.note(format!("It was started on {}.", sanitize(machine)));
    }
    set_consent(options, args.change);
    let arguments = invocation::arguments(&request);
    let shown = invocation::arguments(&request.with_current_name());
    let shown: Vec<_> = shown.iter().map(shell_word).collect();
    output.note(sanitize(&format!("etcdha {}", shown.join(" "))));
    let line = parse_for(&receipt, &arguments).ok_or_else(unknown)?;
    command::run_resumed(line, receipt, session, output)
}

/// A receipt of 0.1.0 has only a command line, which is `resume` if that run was a resumed one.
fn request_of(receipt: &Receipt) -> Option<Request> {
    let stored = receipt.request.clone().filter(|it| it.options.is_some());
    let parsed = || parse_for(receipt, &receipt.arguments).map(CommandLine::into_request);
    stored.or_else(parsed).filter(|it| it.command != "resume")
}

fn parse_for(receipt: &Receipt, arguments: &[String]) -> Option<CommandLine> {
    let arguments = arguments.iter().map(OsString::from);
    let argv = std::iter::once("etcdha".into()).chain(arguments);
    if receipt.includes_variables {
        parse_recorded(argv).ok()
    } else {
        parse(argv).ok()
    }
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
                .fix(format!(
                    "resume it where it was started, run that command yourself, or: {}",
                    WorkflowRequest::Abandon
                ))),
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

/// Applies this run's `--yes` or `--dry-run`.
fn set_consent(options: &mut Options, change: ChangeArgs) {
    if change.dry_run {
        options.remove("yes");
        options.insert("dry-run".into(), Vec::new());
    } else if change.yes {
        options.insert("yes".into(), Vec::new());
    }
}

/// Adapts options that were recorded on another machine: this machine's cluster file and state
/// directory replace them, and `--yes` was another operator's consent to the plan that they saw.
fn for_this_machine(options: &mut Options, config: Option<&Path>, state: Option<&Path>) {
    set_path(options, "config", config);
    set_path(options, "state-dir", state);
    options.remove("yes");
}

fn set_path(options: &mut Options, long: &str, path: Option<&Path>) {
    options.remove(long);
    options.extend(path.map(|path| (long.to_owned(), vec![path.display().to_string()])));
}

#[cfg(test)]
mod tests {
    use etcdha_engine::load_receipt;
    use etcdha_steps::Plan;
    use jiff::Timestamp;

    use super::*;

    /// Edits the options of a receipt of 0.1.0.
    fn edited(line: &str, edit: impl FnOnce(&mut Options)) -> String {
        let words = line.split(' ').map(str::to_owned).collect();
        let receipt = Receipt::new(Plan::default(), words, "/".into(), Timestamp::UNIX_EPOCH);
        let mut request = request_of(&receipt).unwrap();
        edit(request.options.as_mut().unwrap());
        invocation::arguments(&request).join(" ")
    }

    #[test]
    fn every_released_receipt_yields_a_request_that_can_be_repeated() {
        let entries = |path| {
            std::fs::read_dir(path)
                .unwrap()
                .map(|it| it.unwrap().path())
        };
        let releases = entries(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released"));
        let directories = releases
            .map(|it| it.join("receipts"))
            .filter(|it| it.is_dir());
        let mut paths = Vec::from_iter(directories.flat_map(entries));
        paths.retain(|path| path.extension().is_some_and(|it| it == "json"));
        assert!(!paths.is_empty());
        for path in paths {
            let receipt = load_receipt(&path).unwrap();
            let request = request_of(&receipt).unwrap_or_else(|| panic!("{}", path.display()));
            let repeated = parse_for(&receipt, &invocation::arguments(&request)).unwrap();
            // A resumed run takes the members that were resolved from the receipt.
            let repeated = Request {
                targets: request.targets.clone(),
                ..repeated.into_request()
            };
            // A flag that was renamed since is recorded under its current name.
            let options = request.options.clone().unwrap_or_default().into_iter();
            let renamed = options.map(|(flag, values)| match flag.as_str() {
                "always" => ("force".to_owned(), values),
                "binary" => ("etcd-binary".to_owned(), values),
                "snapshot-dir" => ("snapshot".to_owned(), values),
                _ => (flag, values),
            });
            let options = Some(renamed.collect());
            assert_eq!(repeated, Request { options, ..request });
        }
    }

    #[test]
    fn dry_run_and_yes_are_passed_to_the_resumed_command() {
        let words =
            |line, yes, dry_run| edited(line, |it| set_consent(it, ChangeArgs { yes, dry_run }));
        let (dry, confirmed) = ("member add m2 --dry-run", "member add m2 --yes");
        assert_eq!(words("member add m2 --yes", false, true), dry);
        assert_eq!(words("member add -y m2", false, true), dry);
        assert_eq!(words("member add m2", true, false), confirmed);
        assert_eq!(words("member add m2 -y", true, false), confirmed);
        assert_eq!(words("member add m2", false, false), "member add m2");
    }

    #[test]
    fn another_machine_uses_its_own_config_state_dir_and_consent() {
        let own = Path::new("/home/ada/prod.yaml");
        for line in [
            "-c prod.yaml member add m2 --state-dir=x --yes",
            "-fb.yaml member add m2 --state-dir x",
            "member add m2 -y --config ../a.yaml",
        ] {
            let adapted = |config, state| edited(line, |it| for_this_machine(it, config, state));
            assert_eq!(adapted(None, None), "member add m2");
            assert_eq!(
                adapted(Some(own), Some(Path::new("s"))),
                "member add m2 --config=/home/ada/prod.yaml --state-dir=s"
            );
        }
    }
}
