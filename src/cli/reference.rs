//! The command reference: one Markdown page per top-level command, generated from the same tree as
//! the help.

use std::collections::BTreeMap;

use clap::builder::PossibleValue;
use clap::{Arg, Command};

use super::command::tree;

/// One page of the reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// File name, such as `member.md`.
    pub name: String,
    /// Markdown.
    pub text: String,
}

/// A flag that this many commands have in common is described once, on a page of its own.
const MIN_COMMANDS: usize = 5;

/// The pages of `docs/reference/commands`: every command in the order of the tree, then the shared flags.
pub fn reference() -> Vec<Page> {
    let commands = visible_commands(&tree());
    let mut counts = BTreeMap::new();
    for flag in commands
        .iter()
        .flat_map(|(_, it)| it.get_arguments().filter_map(Flag::of))
    {
        *counts.entry(flag).or_insert(0) += 1;
    }
    // Where a name has several meanings, only the most common one is shared.
    let mut shared = BTreeMap::new();
    for (flag, &count) in counts.iter().filter(|(_, count)| **count >= MIN_COMMANDS) {
        let best = shared.entry(&flag.long).or_insert((flag, count));
        if count > best.1 {
            *best = (flag, count);
        }
    }
    let mut shared: Vec<_> = shared.into_values().map(|(flag, _)| flag).collect();
    shared.sort();
    // The commands of a group follow each other in the tree, and share the second word of the path.
    let groups = commands.chunk_by(|(a, _), (b, _)| a.get(1) == b.get(1));
    let pages = groups.map(|group| page(group, &shared));
    pages.chain([shared_page(&shared)]).collect()
}

/// A flag as its help describes it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Flag {
    heading: String,
    long: String,
    usage: String,
    help: String,
}

impl Flag {
    fn of(arg: &Arg) -> Option<Self> {
        let long = arg.get_long().filter(|_| !arg.is_hide_set())?;
        let mut help = arg.get_long_help().or(arg.get_help())?.to_string();
        if arg.get_action().takes_values() {
            let values = arg.get_possible_values();
            let values: Vec<_> = values.iter().map(PossibleValue::get_name).collect();
            if !values.is_empty() && !arg.is_hide_possible_values_set() {
                help += &format!(" [possible values: {}]", values.join(", "));
            }
            for default in arg.get_default_values() {
                help += &format!(" [default: {}]", default.display());
            }
        }
        Some(Self {
            heading: arg.get_help_heading().unwrap_or("Every command").to_owned(),
            long: format!("--{long}"),
            usage: arg
                .get_short()
                .map_or_else(|| arg.to_string(), |short| format!("-{short}, {arg}")),
            help: help.split_whitespace().collect::<Vec<_>>().join(" "),
        })
    }
}

/// The page of a top-level command, which comes first in `group`, and of all commands below it.
fn page(group: &[(Vec<String>, Command)], shared: &[&Flag]) -> Page {
    let (_, top) = &group[0];
    let sections: Vec<_> = group
        .iter()
        .map(|(path, command)| section(path, command.clone(), shared))
        .collect();
    Page {
        name: format!("{}.md", top.get_name()),
        text: sections.join("\n"),
    }
}

fn section(path: &[String], command: Command, shared: &[&Flag]) -> String {
    let title = path.join(" ");
    let is_shared = |arg: &Arg| Flag::of(arg).filter(|flag| shared.contains(&flag));
    let names: Vec<_> = command
        .get_arguments()
        .filter_map(is_shared)
        .map(|flag| flag.long)
        .collect();
    let mut command = command.bin_name(title.clone()).term_width(100);
    let usage = command.render_usage().to_string();
    let help = command
        .override_usage(usage.trim_start_matches("Usage: ").to_owned())
        .mut_args(|arg| {
            if is_shared(&arg).is_some() {
                arg.hide(true)
            } else {
                arg
            }
        })
        .render_long_help()
        .to_string();
    let help: Vec<_> = help.lines().map(str::trim_end).collect();
    let level = if path.len() > 2 { "##" } else { "#" };
    let mut text = format!(
        "{level} {title}\n\n```text\n{}\n```\n\n[Shared flags](flags.md):\n",
        help.join("\n").trim_end()
    );
    for line in names.chunks(4) {
        text += &format!("`{}`\n", line.join("` `"));
    }
    text
}

fn shared_page(shared: &[&Flag]) -> Page {
    let mut text =
        "# Shared flags\n\nEach command's section lists which of these it takes. An environment variable can set\neach of them: `--dry-run` is `ETCDHA_DRY_RUN`. The variable of `--at` is `ETCDHA_AT_MOMENT`.\n`ETCDHA_LOG` filters the logs.\n".to_owned();
    for group in shared.chunk_by(|a, b| a.heading == b.heading) {
        text += &format!(
            "\n## {}\n\n| Flag | Meaning |\n|---|---|\n",
            group[0].heading
        );
        for flag in group {
            text += &format!("| `{}` | {} |\n", flag.usage, flag.help.replace('|', "\\|"));
        }
    }
    Page {
        name: "flags.md".to_owned(),
        text,
    }
}

/// Returns every visible command with its path from `etcdha`, except clap's own `help`.
pub(super) fn visible_commands(root: &Command) -> Vec<(Vec<String>, Command)> {
    let mut built = root.clone();
    built.build();
    let mut found = Vec::new();
    collect(&built, &mut Vec::new(), &mut found);
    found
}

fn collect(command: &Command, parents: &mut Vec<String>, found: &mut Vec<(Vec<String>, Command)>) {
    parents.push(command.get_name().to_owned());
    found.push((parents.clone(), command.clone()));
    for child in command.get_subcommands() {
        if !child.is_hide_set() && child.get_name() != "help" {
            collect(child, parents, found);
        }
    }
    parents.pop();
}
