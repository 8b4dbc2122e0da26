//! `etcdha completions`.

use clap::{Arg, Args, Command};
use clap_complete::Shell;

use super::command::tree;
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::output::Output;

/// Print the completion script of a shell
///
/// Example:
///   $ etcdha completions bash > /etc/bash_completion.d/etcdha
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CompletionsArgs {
    /// The shell to complete for
    shell: Shell,
}

pub(super) fn run(args: &CompletionsArgs, output: &Output) -> Outcome {
    let mut script = Vec::new();
    clap_complete::generate(
        args.shell,
        &mut without_hidden(&tree()),
        "etcdha",
        &mut script,
    );
    let script = String::from_utf8(script)
        .map_err(|error| CliError::failed("write the completion script").cause(&error))?;
    output.raw(&script)?;
    Ok(ExitCode::Done)
}

/// Returns the tree without hidden commands and flags, which the scripts would otherwise offer.
fn without_hidden(tree: &Command) -> Command {
    let visible = tree
        .get_subcommands()
        .filter(|command| !command.is_hide_set());
    Command::new(tree.get_name().to_owned())
        .about(tree.get_about().cloned().unwrap_or_default())
        .args(
            tree.get_arguments()
                .filter(|flag| !flag.is_hide_set())
                .map(without_rules),
        )
        .subcommands(visible.map(without_hidden))
}

/// Returns a flag without its relations to others, which may be hidden.
fn without_rules(flag: &Arg) -> Arg {
    let mut plain = Arg::new(flag.get_id())
        .short(flag.get_short())
        .action(flag.get_action().clone())
        .global(flag.is_global_set())
        .help(flag.get_help().cloned().unwrap_or_default());
    if let Some(long) = flag.get_long() {
        plain = plain.long(long.to_owned());
    }
    if flag.get_action().takes_values() {
        plain = plain.value_parser(flag.get_value_parser().clone());
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_commands_are_not_offered_and_all_others_are() {
        let all = tree();
        let without_hidden = without_hidden(&all);
        assert!(without_hidden.find_subcommand("kept-program").is_none());
        let visible = all.get_subcommands().filter(|it| !it.is_hide_set());
        assert_eq!(without_hidden.get_subcommands().count(), visible.count());
        assert_eq!(
            without_hidden.get_arguments().count(),
            all.get_arguments().count()
        );
    }
}
