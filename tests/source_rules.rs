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
