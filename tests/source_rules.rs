//! Rules for the source that neither the compiler nor clippy can check.

#![expect(clippy::unwrap_used, reason = "a helper that fails, fails its test")]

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
        if path.is_dir() {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs")
            && !path.ends_with("tests.rs")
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

/// The standard library acts on this machine, whichever host a path belongs to.
#[test]
fn files_of_hosts_are_used_through_sys() {
    /// These use only files of this machine, or run in the agent.
    const HERE: [&str; 16] = [
        "host/src/node/host_file.rs",
        "workflow/src/cluster/recover/boot.rs",
        "workflow/src/config/operator_file.rs",
        "workflow/src/snapshot/drill",
        "workflow/src/snapshot/inspect.rs",
        "workflow/src/snapshot/save",
        "workflow/src/snapshot/source.rs",
        "workflow/src/snapshot/store",
        "workflow/src/ssh",
        "plan/src/steps/restore_data_dir",
        "plan/src/remote_steps.rs",
        "plan/src/journal.rs",
        "host/src/node/user_path.rs",
        "workflow/src/manifest/lint/files.rs",
        "workflow/src/cluster/restore/tests",
        "plan/src/steps/certificate_tests.rs",
    ];
    const CALLS: [&str; 9] = [
        ".exists()",
        ".is_dir()",
        ".is_file()",
        ".metadata()",
        ".symlink_metadata()",
        ".canonicalize()",
        "std::fs::metadata(",
        "File::open(",
        "fs::read_dir(",
    ];
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates");
    let mut wrong = Vec::new();
    for folder in ["host/src/node", "plan/src", "workflow/src"] {
        for file in rust_files(&source.join(folder)) {
            let inside = file.strip_prefix(&source).unwrap();
            let is_test = inside.components().any(|part| part.as_os_str() == "tests")
                || inside.ends_with("tests.rs");
            if is_test || HERE.iter().any(|known| inside.starts_with(known)) {
                continue;
            }
            let code = without_comments_and_tests(&fs::read_to_string(&file).unwrap());
            // This one supports remote hosts.
            let code = code.replace("HostFile::open(", "");
            let used = CALLS.iter().filter(|call| code.contains(**call));
            wrong.extend(used.map(|call| format!("{}: {call}", inside.display())));
        }
    }
    assert!(
        wrong.is_empty(),
        "use etcdha_host::stat and etcdha_host::files, which know hosts that are reached by ssh:\n{}",
        wrong.join("\n")
    );
}
