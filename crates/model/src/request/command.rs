//! Turns a request into its command line.

use std::fmt;

use super::{Compaction, PromoteRequest, ReleaseRequest, RepointRequest, Request, ServerSelection};
use crate::shell_word;

/// A request as it is advised. It prints as its command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    pub request: Request,
    pub allow_quorum_risk: bool,
}

impl Command {
    /// Returns the command's name and its arguments.
    pub fn line(&self) -> Line {
        self.request
            .line()
            .flag("--allow-quorum-risk", self.allow_quorum_risk)
    }

    /// Returns the words that follow the program's name.
    pub fn arguments(&self) -> Vec<String> {
        let line = self.line();
        let mut words = Vec::from_iter(line.command.into_iter().map(str::to_owned));
        for argument in line.arguments {
            match argument {
                Argument::Operand(value) => words.push(value),
                Argument::Flag(name, value) => {
                    words.extend([name.to_owned()].into_iter().chain(value));
                }
            }
        }
        words
    }
}

/// A command line in its parts.
#[derive(Debug, Default)]
pub struct Line {
    /// The words of the command's name, such as `member` and `add`.
    pub command: Vec<&'static str>,
    pub arguments: Vec<Argument>,
}

/// What follows the name of a command.
#[derive(Debug)]
pub enum Argument {
    Operand(String),
    /// A flag's name with its dashes, and its value unless it is a switch.
    Flag(&'static str, Option<String>),
}

/// Starts a command line with its fixed words: the command's name, and perhaps arguments.
pub(super) fn line(words: &'static str) -> Line {
    let mut line = Line::default();
    for word in words.split(' ') {
        let is_name = word.chars().all(|it| it.is_ascii_lowercase() || it == '-');
        match line.arguments.last_mut() {
            _ if word.starts_with("--") => line.arguments.push(Argument::Flag(word, None)),
            None if is_name => line.command.push(word),
            Some(Argument::Flag(_, value @ None)) => *value = Some(word.to_owned()),
            _ => line.arguments.push(Argument::Operand(word.to_owned())),
        }
    }
    line
}

impl Line {
    pub(super) fn value(self, value: impl fmt::Display) -> Self {
        self.values([value])
    }

    pub(super) fn values(mut self, values: impl IntoIterator<Item: fmt::Display>) -> Self {
        self.arguments.extend(
            values
                .into_iter()
                .map(|it| Argument::Operand(it.to_string())),
        );
        self
    }

    pub(super) fn flag(mut self, name: &'static str, is_set: bool) -> Self {
        self.arguments
            .extend(is_set.then_some(Argument::Flag(name, None)));
        self
    }

    /// Adds the flag once for each value.
    pub(super) fn option(
        mut self,
        name: &'static str,
        values: impl IntoIterator<Item: fmt::Display>,
    ) -> Self {
        self.arguments.extend(
            values
                .into_iter()
                .map(|it| Argument::Flag(name, Some(it.to_string()))),
        );
        self
    }

    /// Adds the flag once, with commas between the values, if there are any.
    pub(super) fn list(self, name: &'static str, values: &[impl ToString]) -> Self {
        let joined = Vec::from_iter(values.iter().map(ToString::to_string)).join(",");
        self.option(name, (!values.is_empty()).then_some(joined))
    }
}

impl Request {
    fn line(&self) -> Line {
        match self {
            Self::Restart { names } => line("member restart").values(names),
            Self::ApplySettings { names } => line("member restart --settings").values(names),
            Self::Defragment { names, always } => {
                line("etcd defrag").flag("--force", *always).values(names)
            }
            Self::EndNospace => line("etcd defrag --nospace"),
            Self::Compact(Compaction::To(revision)) => line("etcd compact").value(revision),
            Self::Compact(Compaction::Keep(count)) => {
                line("etcd compact").option("--keep-revisions", [count])
            }
            Self::Disarm => line("etcd disarm"),
            Self::Repair(repair) => line("node repair")
                .flag("--set-aside", repair.set_aside)
                .values(&repair.names),
            Self::MoveLeader { to } => line("member move-leader").values(to),
            Self::Add(add) => line("member add")
                .values(&add.names)
                .flag("--allow-two", add.allow_two),
            Self::Remove(remove) => line("member remove")
                .value(&remove.who)
                .flag("--keep-apiservers", remove.keep_apiservers),
            Self::Clean(clean) => line("node clean").value(&clean.who),
            Self::Replace { old, new } => line("member replace")
                .value(old)
                .option("--with", (new != old).then_some(new)),
            Self::Promote(request) => request.line(),
            Self::Repoint(request) => request.line(),
            Self::ChangeRelease(request) => request.line(),
            Self::Certificates(request) => request.line(),
            Self::Workflow(request) => request.line(),
            Self::Query(request) => request.line(),
            Self::Snapshot(request) => request.line(),
            Self::FrontEnd(request) => request.line(),
            Self::Setup(request) => request.line(),
        }
    }
}

impl PromoteRequest {
    fn line(&self) -> Line {
        let max_lag = (self.max_lag != Self::DEFAULT_MAX_LAG).then_some(self.max_lag);
        line("member promote")
            .value(&self.who)
            .option("--max-lag", max_lag)
            .flag("--allow-two", self.allow_two)
            .option("--ignore-lint", &self.ignore_lint)
    }
}

impl RepointRequest {
    fn line(&self) -> Line {
        let servers = match &self.selection {
            // Each of these is the default of its topology.
            ServerSelection::LocalFirst | ServerSelection::All => None,
            ServerSelection::Local => Some("local".to_owned()),
            ServerSelection::Previous => Some("previous".to_owned()),
            ServerSelection::Urls(urls) if urls.is_empty() => Some("URL,URL".to_owned()),
            ServerSelection::Urls(urls) => {
                Some(Vec::from_iter(urls.iter().map(ToString::to_string)).join(","))
            }
        };
        line("etcd repoint")
            .option("--servers", servers)
            .values(&self.names)
    }
}

impl ReleaseRequest {
    fn line(&self) -> Line {
        let start = if self.is_downgrade {
            line("etcd downgrade").option("--to", [&self.to])
        } else {
            line("etcd upgrade").option("--to", [&self.to])
        };
        start
            .option("--image", &self.image)
            .option("--etcd-binary", &self.binary)
    }
}

impl From<Request> for Command {
    fn from(request: Request) -> Self {
        Self {
            request,
            allow_quorum_risk: false,
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Command::from(self.clone()).fmt(f)
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("etcdha")?;
        let words = self.arguments();
        words
            .iter()
            .try_for_each(|word| write!(f, " {}", shell_word(word)))
    }
}
