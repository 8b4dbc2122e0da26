//! `etcdha completions`.

use std::path::Path;

use clap::builder::PossibleValuesParser;
use clap::{Arg, Args, Command};
use clap_complete::Shell;
use etcdha_planner::findings::FindingId;
use etcdha_workflow::config::file::load_cluster_file;

use super::command::tree;
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::help;
use super::output::Output;
use super::reference::visible_commands;
use super::session::Session;

/// The generator knows only fixed values. It is given this one for every node, and [`LIST_NODES`] then
/// takes its place in the script.
const ANY_NODE: &str = "ETCDHA_NODES";
const LIST_NODES: &str = r#"$("$1" completions bash -- "${COMP_WORDS[@]}" 2>/dev/null)"#;

const LIST_NODES_IN_FISH: &str =
    "(set -l words (commandline -opc); $words[1] completions fish -- $words 2>/dev/null)";

/// bash is offered flags only after a dash, so that nodes and files come first. The generator also
/// lists placeholders such as `[FILE]`.
const WORDS: &str = r#"compgen -W "${opts}""#;
const WITHOUT_FLAGS: &str = r#" -X "$([[ ${cur} == -* ]] || echo '[-[<]*')""#;

/// Print the completion script of a shell
///
/// In bash and fish it also completes the nodes of the cluster file, and in bash the ids after
/// `etcdha help`.
///
/// Example:
///   $ etcdha completions bash > /etc/bash_completion.d/etcdha
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CompletionsArgs {
    /// The shell to complete for
    shell: Shell,

    /// The command line that the shell is completing; the nodes of its cluster file are printed
    #[arg(last = true, hide = true)]
    typed: Vec<String>,
}

pub(super) fn run(args: &CompletionsArgs, session: &Session, output: &Output) -> Outcome {
    let text = if args.typed.is_empty() {
        script(args.shell)?
    } else {
        nodes(named_file(&args.typed).or(session.config.as_deref()))
    };
    output.raw(&text)?;
    Ok(ExitCode::Done)
}

fn script(shell: Shell) -> Result<String, CliError> {
    let mut tree = without_hidden(&tree());
    if shell == Shell::Bash {
        tree = with_names(with_ids_after_help(tree));
    }
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut tree, "etcdha", &mut script);
    let script = String::from_utf8(script)
        .map_err(|error| CliError::failed("write the completion script").cause(&error))?;
    Ok(match shell {
        Shell::Bash => script
            .replace(ANY_NODE, LIST_NODES)
            .replace(WORDS, &format!("{WORDS}{WITHOUT_FLAGS}")),
        Shell::Fish => script + &nodes_in_fish(),
        _ => script,
    })
}

/// The generator completes no positional arguments in fish.
fn nodes_in_fish() -> String {
    let takes_node = |arg: &Arg| matches!(arg.get_value_names(), Some([name]) if name == "NODE");
    let mut lines = Vec::new();
    for (path, command) in visible_commands(&tree()) {
        let seen = path.iter().skip(1);
        let seen = seen.map(|word| format!("__fish_seen_subcommand_from {word}"));
        let condition = Vec::from_iter(seen).join("; and ");
        for arg in command.get_arguments().filter(|arg| takes_node(arg)) {
            let flag = arg.get_long().map(|long| format!(" -r -l {long}"));
            lines.push(format!(
                "complete -c etcdha -n '{condition}' -f{} -a '{LIST_NODES_IN_FISH}'\n",
                flag.unwrap_or_default()
            ));
        }
    }
    lines.concat()
}

/// Returns the value of `--config` in a command line that is not complete yet.
fn named_file(words: &[String]) -> Option<&Path> {
    let is_flag = |word: &&String| matches!(word.as_str(), "--config" | "-c" | "-f");
    let mut rest = words.iter().skip_while(|word| !is_flag(word)).skip(1);
    // bash makes three words of --config=FILE.
    rest.find(|word| *word != "=").map(Path::new)
}

/// Returns the names of the nodes, and nothing if the file is missing or invalid.
fn nodes(file: Option<&Path>) -> String {
    let Ok(Some(file)) = load_cluster_file(file) else {
        return String::new();
    };
    let members = file.checked.spec.members.iter();
    members.map(|it| format!("{}\n", it.name)).collect()
}

/// Replaces clap's own `help`, which offers only commands.
fn with_ids_after_help(tree: Command) -> Command {
    fn names_of(command: &Command) -> Command {
        Command::new(command.get_name().to_owned())
            .subcommands(command.get_subcommands().map(names_of))
    }
    let ids = Arg::new("id").value_parser(PossibleValuesParser::new(help::ids()));
    let help = names_of(&tree).name("help").arg(ids);
    tree.disable_help_subcommand(true).subcommand(help)
}

/// Gives values to the arguments that take a node or a finding's id.
fn with_names(command: Command) -> Command {
    let with_values = |arg: Arg| match arg.get_value_names() {
        Some([name]) if name == "NODE" => arg.value_parser([ANY_NODE]),
        Some([name]) if name == "ID" => {
            let ids = FindingId::all().map(FindingId::as_str);
            arg.value_parser(PossibleValuesParser::new(ids))
        }
        _ => arg,
    };
    command.mut_args(with_values).mut_subcommands(with_names)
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
        plain = plain
            .value_parser(flag.get_value_parser().clone())
            .value_names(flag.get_value_names().unwrap_or_default().to_vec());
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
