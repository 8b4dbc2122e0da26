//! Rules for the source that neither the compiler nor clippy can check.

#![expect(clippy::unwrap_used, reason = "a helper that fails, fails its test")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

fn without_comments_and_tests(text: &str) -> String {
    let code = text.split("#[cfg(test)]\nmod tests").next().unwrap();
    let lines = code
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    lines.collect::<Vec<_>>().join("\n")
}

fn rust_files(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("tests") {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs")
            && !path.to_string_lossy().ends_with("tests.rs")
        {
            files.push(path);
        }
    }
    files.sort();
    files
}

#[test]
fn one_file_starts_processes() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = [
        rust_files(&root.join("src")),
        rust_files(&root.join("crates")),
    ]
    .concat();
    found.retain(|file| {
        let code = without_comments_and_tests(&fs::read_to_string(file).unwrap());
        code.contains("process::Command")
            || code.contains("process::{") && code.contains("Command::new(")
    });
    assert_eq!(found, [root.join("crates/host/src/process.rs")]);
}

#[test]
fn the_command_line_has_no_guards() {
    let mut found = rust_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    found.retain(|file| {
        without_comments_and_tests(&fs::read_to_string(file).unwrap()).contains("Refusal::new(")
    });
    assert!(found.is_empty(), "{found:?}");
}

/// A finding advises by a `Request`, so that its command exists, and `doctor --fix` can run it.
#[test]
fn no_finding_spells_a_command() {
    let planner = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/planner/src");
    let tree = etcdha::cli::tree();
    let commands = Vec::from_iter(tree.get_subcommands().map(clap::Command::get_name));
    let folders = ["damage", "examine", "findings", "loss"];
    let mut found = folders.map(|it| rust_files(&planner.join(it))).concat();
    // The help texts of the metrics are no advice.
    found.retain(|file| !file.ends_with("metrics.rs"));
    found.retain(|file| {
        let code = without_comments_and_tests(&fs::read_to_string(file).unwrap());
        let words = Vec::from_iter(
            code.split(|it: char| !it.is_alphanumeric() && !"_-".contains(it))
                .filter(|it| !it.is_empty()),
        );
        // The page of finding ids mentions the command that shows them.
        let is_page = file.ends_with("findings/id.rs");
        !is_page
            && words
                .windows(2)
                .any(|pair| pair[0] == "etcdha" && commands.contains(&pair[1]))
    });
    assert!(found.is_empty(), "{found:?}");
}

/// Returns the first name of each path that follows `prefix`. In a group, it returns that of each.
fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let first_name = |path: &'a str| {
        let mut words = path
            .trim_start()
            .split(|c: char| !c.is_alphanumeric() && c != '_');
        words.next().unwrap()
    };
    let mut names = Vec::new();
    for (position, _) in code.match_indices(prefix) {
        let rest = &code[position + prefix.len()..];
        match rest.strip_prefix('{') {
            Some(group) => {
                names.extend(group.split(';').next().unwrap().split(',').map(first_name));
            }
            None => names.push(first_name(rest)),
        }
    }
    names
}

/// Returns the top-level modules of a crate, each with the others that it uses.
fn dependencies(source: &Path) -> BTreeMap<String, BTreeSet<String>> {
    let root = without_comments_and_tests(&fs::read_to_string(source.join("lib.rs")).unwrap());
    let exports: Vec<_> = root
        .split("pub use ")
        .skip(1)
        .map(|export| export.split(';').next().unwrap())
        .collect();
    let module_of = |name: &str| {
        let exports_it = |export: &&&str| {
            export
                .split(|c: char| !c.is_alphanumeric() && c != '_')
                .skip(1)
                .any(|word| word == name)
        };
        let export = exports.iter().find(exports_it).filter(|_| {
            name.starts_with(char::is_uppercase) || !root.contains(&format!("mod {name};"))
        });
        export
            .map_or(name, |export| export.split("::").next().unwrap())
            .to_owned()
    };
    let mut graph = BTreeMap::<_, BTreeSet<_>>::new();
    for file in rust_files(source) {
        let relative = file.strip_prefix(source).unwrap().with_extension("");
        let mut modules: Vec<_> = relative.iter().map(|part| part.to_str().unwrap()).collect();
        modules.retain(|module| *module != "mod");
        let code = without_comments_and_tests(&fs::read_to_string(&file).unwrap());
        let to_the_root = "super::".repeat(modules.len());
        let used = [
            names_after(&code, "crate::"),
            names_after(&code, &to_the_root),
        ]
        .concat();
        let others = used
            .into_iter()
            .map(module_of)
            .filter(|other| other != modules[0]);
        graph
            .entry(modules[0].to_owned())
            .or_default()
            .extend(others);
    }
    graph
}

#[test]
fn no_folders_depend_on_each_other_in_a_cycle() {
    for name in ["workflow", "planner"] {
        let source = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("crates")
            .join(name)
            .join("src");
        let mut graph = dependencies(&source);
        assert!(
            graph.values().filter(|used| used.len() > 2).count() > 1,
            "{graph:?}"
        );
        // Whatever uses none of the remaining modules, or is used by none, is in no cycle.
        loop {
            let before = graph.clone();
            graph.retain(|module, used| {
                used.retain(|other| before.contains_key(other));
                !used.is_empty() && before.values().any(|others| others.contains(module))
            });
            if graph == before {
                break;
            }
        }
        assert!(graph.is_empty(), "in {name}: {graph:#?}");
    }
}

/// The planner decides, so that the simulator and the unit tests can reach every refusal.
#[test]
fn the_code_that_runs_a_restore_refuses_nothing() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let workflow = root.join("crates/workflow/src");
    let folders = [
        "apply/rebuild",
        "collect/repairing",
        "collect/restoring",
        "recover",
        "snapshot/restore",
    ];
    let mut found = folders
        .map(|folder| rust_files(&workflow.join(folder)))
        .concat();
    let files = [
        "collect/rebuilding.rs",
        "collect/recovering.rs",
        "collect/remains.rs",
    ];
    found.extend(files.map(|file| workflow.join(file)));
    found.extend(rust_files(&root.join("src/cli/snapshot/restore")));
    found.retain(|file| {
        let code = without_comments_and_tests(&fs::read_to_string(file).unwrap());
        code.contains("Refusal::new(") || code.contains("::refused(")
    });
    assert!(found.is_empty(), "{found:?}");
}
