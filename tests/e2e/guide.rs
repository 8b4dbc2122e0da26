//! The code blocks of a page in `docs/`, so that tests run what the page prints.

use std::fs;
use std::path::Path;

pub(crate) struct Guide(String);

impl Guide {
    pub(crate) fn read(page: &str) -> Guide {
        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
        Guide(fs::read_to_string(docs.join(page)).unwrap())
    }

    /// The part of the page under this heading of the second level.
    #[track_caller]
    pub(crate) fn section(&self, heading: &str) -> Guide {
        let mut sections = self.0.split("\n## ");
        let Some(section) = sections.find(|text| text.lines().next() == Some(heading)) else {
            panic!("the page has no section {heading}");
        };
        Guide(section.to_owned())
    }

    fn blocks(&self) -> impl Iterator<Item = &str> {
        self.0.split("```").skip(1).step_by(2)
    }

    /// The first block that contains this text.
    pub(crate) fn block(&self, text: &str) -> &str {
        self.blocks().find(|block| block.contains(text)).unwrap()
    }

    /// The arguments of every call of this etcdha command.
    pub(crate) fn commands(&self, command: &str) -> Vec<String> {
        let joined = self.blocks().collect::<String>().replace("\\\n", " ");
        // A block in a list is indented.
        let lines = joined.lines().map(str::trim_start);
        let lines = lines.filter_map(|it| it.strip_prefix("etcdha "));
        let calls = lines.filter(|line| line.starts_with(command));
        calls.map(str::to_owned).collect()
    }

    /// The arguments of the first call of this etcdha command.
    #[track_caller]
    pub(crate) fn command(&self, command: &str) -> String {
        let Some(first) = self.commands(command).into_iter().next() else {
            panic!("the page has no call of etcdha {command}");
        };
        first
    }

    /// The same with `--yes`, which stands for the answer at the terminal.
    #[track_caller]
    pub(crate) fn confirmed(&self, command: &str) -> String {
        self.command(command) + " --yes"
    }
}

/// Splits a command into its arguments.
pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}
