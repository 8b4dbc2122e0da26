//! The manual and the messages name only commands, flags and pages that a user can find.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Command;
use etcdha::cli::tree;
use regex::Regex;

/// A public key in place of the one that the pages abbreviate.
const RECIPIENT: &str = "age1vgffd05xz43c72hj6fvfl2cr8a0cc5r6jnverthjqgvgqlpnyflqajn8dm";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn files_below(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_below(&path, extension));
        } else if path.extension().is_some_and(|ending| ending == extension) {
            found.push(path);
        }
    }
    found
}

/// Returns every page of Markdown that is written for users or developers.
pub(crate) fn manual() -> Vec<PathBuf> {
    let top = [
        "README",
        "ARCHITECTURE",
        "CHANGELOG",
        "CONTRIBUTING",
        "SECURITY",
        "tests/README",
    ];
    let mut pages = Vec::from(top.map(|name| root().join(format!("{name}.md"))));
    for directory in ["docs", "benches", "pki-templates"] {
        pages.extend(files_below(&root().join(directory), "md"));
    }
    pages
}

/// The changelog tells users what the former commands were.
fn pages_about_today() -> Vec<(PathBuf, String)> {
    let pages = manual()
        .into_iter()
        .filter(|page| !page.ends_with("CHANGELOG.md"));
    pages
        .map(|page| (page.clone(), fs::read_to_string(page).unwrap()))
        .collect()
}

fn built_tree() -> Command {
    let mut tree = tree();
    tree.build();
    tree
}

/// Returns the arguments of each call of etcdha in the code blocks of a page.
fn commands_in(text: &str) -> Vec<Vec<String>> {
    let call =
        Regex::new(r"(?m)^\s*(?:\$ )?(?:sudo )?(?:[A-Z_]+=\S+ )*etcdha (.*?)(?: +#.*| [|>&].*)?$")
            .unwrap();
    let word = Regex::new(r#"(?:'[^']*'|"[^"]*"|\S)+"#).unwrap();
    let blocks = text
        .split("```")
        .skip(1)
        .step_by(2)
        .collect::<String>()
        .replace("\\\n", " ");
    let calls = call.captures_iter(&blocks).map(|found| {
        let words = word.find_iter(&found[1]);
        words
            .map(|word| word.as_str().replace(['\'', '"'], ""))
            .collect()
    });
    calls.collect()
}

/// Returns the first hidden command or flag among these words.
fn hidden_in<'a>(tree: &Command, words: &[&'a str]) -> Option<&'a str> {
    let mut command = tree;
    let mut rest = words;
    while let [name, more @ ..] = rest
        && let Some(inner) = command.find_subcommand(name)
    {
        if inner.is_hide_set() {
            return Some(name);
        }
        (command, rest) = (inner, more);
    }
    rest.iter().copied().find(|word| {
        let Some(long) = word.strip_prefix("--") else {
            return false;
        };
        let long = long.split('=').next().unwrap();
        command.get_arguments().any(|flag| {
            (flag.get_long() == Some(long) && flag.is_hide_set())
                || flag.get_all_aliases().unwrap_or_default().contains(&long)
        })
    })
}

/// Returns each hidden name in a text, with its surroundings.
fn hidden_names(tree: &Command, text: &str) -> Vec<String> {
    let mut found = hidden_in_calls(tree, text);
    found.extend(hidden_in_backticks(tree, text));
    found
}

/// Returns the flags that are hidden in some command, and that no command shows.
fn hidden_flags(tree: &Command) -> BTreeSet<&str> {
    let (mut hidden, mut shown) = (BTreeSet::new(), BTreeSet::new());
    let mut open = vec![(tree, false)];
    while let Some((command, is_hidden)) = open.pop() {
        for flag in command.get_arguments() {
            hidden.extend(flag.get_all_aliases().unwrap_or_default());
            if is_hidden || flag.is_hide_set() {
                hidden.extend(flag.get_long());
            } else {
                shown.extend(flag.get_long());
            }
        }
        open.extend(
            command
                .get_subcommands()
                .map(|inner| (inner, is_hidden || inner.is_hide_set())),
        );
    }
    &hidden - &shown
}

/// Finds the names that stand in backticks without "etcdha", as in `cluster recover` or `--replace`.
fn hidden_in_backticks(tree: &Command, text: &str) -> Vec<String> {
    let flags = hidden_flags(tree);
    let is_hidden = |span: &&str| {
        let words: Vec<_> = span.split_whitespace().collect();
        let names = words.iter().take(2);
        match words[..] {
            // This command of kubeadm has the name of a former one of etcdha.
            [] | ["kubeadm", "config", ..] => false,
            [first, ..] if first.starts_with("--") => {
                flags.contains(first[2..].split('=').next().unwrap())
            }
            // The name of a hidden group alone, such as `kubeadm`, is an ordinary word.
            _ => {
                let mut path = names.scan(tree, |command, name| {
                    *command = command.find_subcommand(name)?;
                    Some(*command)
                });
                let is_command =
                    path.any(|command| !command.is_hide_set() || !command.has_subcommands());
                is_command && hidden_in(tree, &words).is_some()
            }
        }
    };
    let prose = text.split("```").step_by(2);
    let spans = prose.flat_map(|part| part.split('`').skip(1).step_by(2));
    spans
        .filter(is_hidden)
        .map(|span| format!("`{span}`"))
        .collect()
}

/// Finds the hidden flags in messages, which name them without backticks.
fn hidden_flags_in_messages(tree: &Command, code: &str) -> Vec<String> {
    let flags = hidden_flags(tree);
    // A flag that begins a string, or follows a word of another program's command, is no advice.
    let flag =
        Regex::new(r"(?:\b(?:with|without|or|and|add|pass|use|by|of) |[:;,] |\()--([a-z][a-z-]*)")
            .unwrap();
    let hidden = flag
        .captures_iter(code)
        .filter(|found| flags.contains(&found[1]));
    hidden.map(|found| found[0].to_owned()).collect()
}

/// Finds the hidden names that follow "etcdha".
fn hidden_in_calls(tree: &Command, text: &str) -> Vec<String> {
    let call = Regex::new(r"\betcdha((?: +[^\s`|;&()\x22]+)+)").unwrap();
    let calls = text
        .match_indices("etcdha ")
        .filter_map(|(start, _)| call.captures_at(text, start));
    let hidden = calls.filter_map(|found| {
        let words = found[1]
            .split_whitespace()
            .take_while(|word| *word != "etcdha");
        let words: Vec<_> = words
            .map(|word| word.trim_end_matches([',', '.', ':']))
            .collect();
        // This is a sentence about the cluster file.
        if words.starts_with(&["cluster", "file"]) {
            return None;
        }
        hidden_in(tree, &words).map(|name| format!("{name} in: {}", &found[0]))
    });
    hidden.collect()
}

#[test]
fn every_command_in_the_manual_parses() {
    let mut tree = built_tree();
    let mut wrong = Vec::new();
    let mut parsed = 0;
    for (page, text) in pages_about_today() {
        let text = text.replace("age1…", RECIPIENT);
        for words in commands_in(&text) {
            parsed += 1;
            // The help for an id is looked up before clap runs.
            let is_help = words[0] == "help";
            let argv = std::iter::once("etcdha").chain(words.iter().map(String::as_str));
            if let Err(error) = tree.try_get_matches_from_mut(argv)
                && error.use_stderr()
                && !is_help
            {
                let why = error.to_string();
                wrong.push(format!(
                    "{}: {}: {}",
                    page.display(),
                    words.join(" "),
                    why.lines().next().unwrap()
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(parsed > 150, "{parsed}");
}

#[test]
fn hidden_names_are_found() {
    let tree = built_tree();
    for text in [
        "fix: etcdha cluster recover",
        "etcdha certs gen m1 --hosts.",
        "`etcdha etcd defrag --always`",
        "then run `cluster recover`",
        "`upgrade` restarts them",
        "`certs gen\n--replace`",
        "or `--out-dir=DIR`",
    ] {
        assert_eq!(hidden_names(&tree, text).len(), 1, "{text}");
    }
    assert_eq!(
        hidden_names(&tree, "etcdha recover, or etcdha certs gen --force"),
        [""; 0]
    );
    let ordinary =
        "`kubeadm`, `kubeadm config images pull`, `kubeadm upgrade`, `--force`, `etcd upgrade`";
    assert_eq!(hidden_names(&tree, ordinary), [""; 0]);
    let advice = "fix: run it with --replace, or with --force";
    assert_eq!(hidden_flags_in_messages(&tree, advice), ["with --replace"]);
}

#[test]
fn no_page_names_a_hidden_command_or_flag() {
    let tree = built_tree();
    let mut wrong = Vec::new();
    for (page, text) in pages_about_today() {
        wrong.extend(
            hidden_names(&tree, &text)
                .iter()
                .map(|found| format!("{}: {found}", page.display())),
        );
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns the source files of the product, each without its tests and comments.
fn product_code() -> Vec<(PathBuf, String)> {
    let line_break = Regex::new(r"\\\n\s*").unwrap();
    let mut files = files_below(&root().join("src"), "rs");
    files.extend(files_below(&root().join("crates"), "rs"));
    files.retain(|file| {
        !file
            .strip_prefix(root())
            .unwrap()
            .to_string_lossy()
            .contains("tests")
    });
    files.push(root().join("monitoring/alerts.yml"));
    let code = files.into_iter().map(|file| {
        let text = fs::read_to_string(&file).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let lines: Vec<_> = code
            .lines()
            .filter(|line| !line.trim_start().starts_with("//"))
            .collect();
        (
            file,
            line_break.replace_all(&lines.join("\n"), "").into_owned(),
        )
    });
    code.collect()
}

#[test]
fn no_message_names_a_hidden_command_or_flag_or_a_missing_page() {
    let tree = built_tree();
    let page = Regex::new(r"\bdocs/[a-z/-]+\.md").unwrap();
    let mut wrong = Vec::new();
    for (file, code) in product_code() {
        let pages = page.find_iter(&code).map(|found| found.as_str().to_owned());
        let missing = pages.filter(|page| !root().join(page).exists());
        let flags = hidden_flags_in_messages(&tree, &code);
        let found = hidden_names(&tree, &code)
            .into_iter()
            .chain(flags)
            .chain(missing);
        wrong.extend(found.map(|found| format!("{}: {found}", file.display())));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns the anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let kept = heading
        .trim_start_matches('#')
        .trim()
        .to_lowercase()
        .replace(' ', "-");
    kept.replace(
        |character: char| !character.is_alphanumeric() && !"-_".contains(character),
        "",
    )
}

#[test]
fn every_link_in_the_manual_leads_to_a_page_and_a_heading() {
    let link = Regex::new(r"\]\(([^):#]*)(?:#([^)]*))?\)").unwrap();
    let mut broken = Vec::new();
    for page in manual() {
        let text = fs::read_to_string(&page).unwrap();
        for found in link.captures_iter(&text) {
            let target = if found[1].is_empty() {
                page.clone()
            } else {
                page.parent().unwrap().join(&found[1])
            };
            let has_heading = |wanted: regex::Match<'_>| {
                let text = fs::read_to_string(&target).unwrap();
                text.lines()
                    .any(|line| line.starts_with('#') && anchor(line) == wanted.as_str())
            };
            if !target.exists() || !found.get(2).is_none_or(has_heading) {
                broken.push(format!("{}: {}", page.display(), &found[0]));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}
