//! The manual and the messages name only commands, flags and pages that a user can find.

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

/// Returns the first of these words that should be a command or a flag, and is none.
fn unknown_in<'a>(tree: &Command, words: &[&'a str]) -> Option<&'a str> {
    let mut command = tree;
    for word in words {
        if let Some(flag) = word.strip_prefix("--") {
            let long = flag.split('=').next();
            let is_known = command.get_arguments().any(|it| it.get_long() == long);
            if !is_known {
                return Some(word);
            }
        } else if command.has_subcommands() {
            // The rest can't be checked after a placeholder such as COMMAND, or an id for `help`.
            if *word == "help" || !word.starts_with(|first: char| first.is_ascii_lowercase()) {
                return None;
            }
            let inner = command.get_subcommands().find(|it| it.get_name() == *word);
            let Some(inner) = inner else {
                return Some(word);
            };
            command = inner;
        }
    }
    None
}

/// Returns each call of etcdha in a text that names a command or flag which does not exist.
///
/// A call follows a backtick or "fix:". Elsewhere, "etcdha" may be the subject of a sentence.
fn unknown_calls(tree: &Command, text: &str) -> Vec<String> {
    let call = Regex::new(r#"`etcdha\s([^`|;&]+)|fix: "?etcdha ([^`|;&",()\n]+)"#).unwrap();
    let unknown = call.captures_iter(text).filter_map(|found| {
        let (whole, [line]) = found.extract();
        let words = line.split_whitespace();
        let words = Vec::from_iter(words.map(|word| word.trim_end_matches(['.', ':'])));
        unknown_in(tree, &words).map(|name| format!("{name} in: {whole}"))
    });
    unknown.collect()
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
fn unknown_commands_and_flags_are_found() {
    let tree = built_tree();
    for text in [
        "fix: etcdha cluster recover",
        "fix: etcdha certs gen m1 --hosts.",
        "`etcdha etcd defrag --always`",
        "`etcdha snapshot\nhashkv`",
    ] {
        assert_eq!(unknown_calls(&tree, text).len(), 1, "{text}");
    }
    let ordinary = "etcdha writes it: `etcdha certs gen m1 --force`, or `etcdha COMMAND --yes`";
    assert_eq!(unknown_calls(&tree, ordinary), [""; 0]);
}

#[test]
fn no_page_names_an_unknown_command_or_flag() {
    let tree = built_tree();
    let mut wrong = Vec::new();
    for (page, text) in pages_about_today() {
        wrong.extend(
            unknown_calls(&tree, &text)
                .iter()
                .map(|found| format!("{}: {found}", page.display())),
        );
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns the source files of the product, each without its tests and comments.
pub(crate) fn product_code() -> Vec<(PathBuf, String)> {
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
fn no_message_names_an_unknown_command_flag_or_page() {
    let tree = built_tree();
    let page = Regex::new(r"\bdocs/[a-z/-]+\.md(#[a-z0-9-]+)?").unwrap();
    let mut wrong = Vec::new();
    for (file, code) in product_code() {
        let pages = page.find_iter(&code).map(|found| found.as_str().to_owned());
        let missing = pages.filter(|page| !leads_somewhere(root(), page));
        let found = unknown_calls(&tree, &code).into_iter().chain(missing);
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

/// Returns the text between the heading that has this anchor and the next heading.
pub(crate) fn section(page: &str, wanted: &str) -> Option<String> {
    let is_heading = |line: &str| line.starts_with('#');
    let mut lines = page.lines();
    lines.find(|line| is_heading(line) && anchor(line) == wanted)?;
    let text: Vec<_> = lines.take_while(|line| !is_heading(line)).collect();
    Some(text.join("\n"))
}

/// Whether `PATH` or `PATH#ANCHOR` exists below a directory.
fn leads_somewhere(directory: &Path, link: &str) -> bool {
    let Some((path, wanted)) = link.split_once('#') else {
        return directory.join(link).exists();
    };
    fs::read_to_string(directory.join(path)).is_ok_and(|page| section(&page, wanted).is_some())
}

#[test]
fn every_link_in_the_manual_leads_to_a_page_and_a_heading() {
    let link = Regex::new(r"\]\(([^):]*)\)").unwrap();
    let mut broken = Vec::new();
    for page in manual() {
        let text = fs::read_to_string(&page).unwrap();
        for found in link.captures_iter(&text) {
            let mut target = found[1].to_owned();
            if target.starts_with('#') {
                target.insert_str(0, page.file_name().unwrap().to_str().unwrap());
            }
            if !leads_somewhere(page.parent().unwrap(), &target) {
                broken.push(format!("{}: {}", page.display(), &found[0]));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}
