//! Advice as a value: the commands to run, and what a person has to do around them.

use std::fmt;

use crate::request::{Command, Request};

/// Returns an action for a person whose text names commands. It works like `format!`, and each
/// positional argument is a request or another `Fix`.
#[macro_export]
macro_rules! advice {
    ($text:literal $(, $part:expr)+ $(,)?) => {{
        let mut fix = $crate::Fix::default();
        fix.action = Some(format!($text $(, fix.quote($part))+));
        fix
    }};
}

/// The advice of a finding or a refusal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fix {
    /// A clause that says when or where the action applies, such as "if it does not start".
    pub condition: Option<String>,
    /// Further clauses, which say what the guards of the command require in this cluster.
    pub obstacles: Vec<String>,
    /// What a person has to do first.
    pub action: Option<String>,
    /// The command that completes the fix.
    pub command: Option<Command>,
    /// A second command that has to follow the first.
    pub next: Option<Command>,
    /// What a person can do instead.
    pub alternative: Option<String>,
    /// What is left to do after the command.
    pub afterwards: Option<String>,
    /// The commands that these texts name. Only a person can decide whether to run them.
    pub named: Vec<Command>,
}

impl Fix {
    pub fn conditions(&self) -> Vec<&str> {
        let own = self.condition.as_deref().into_iter();
        own.chain(self.obstacles.iter().map(String::as_str))
            .collect()
    }

    #[must_use]
    pub fn when(mut self, condition: impl Into<String>) -> Self {
        self.condition = Some(condition.into());
        self
    }

    #[must_use]
    pub fn then(mut self, action: impl Into<Self>) -> Self {
        self.afterwards = Some(self.quote(action));
        self
    }

    pub fn action(action: impl Into<String>) -> Self {
        Self {
            action: Some(action.into()),
            ..Self::default()
        }
    }

    pub fn request(request: impl Into<Request>) -> Self {
        Self {
            command: Some(request.into().into()),
            ..Self::default()
        }
    }

    #[must_use]
    pub fn after(mut self, action: impl Into<Self>) -> Self {
        self.action = Some(self.quote(action));
        self
    }

    #[must_use]
    pub fn followed_by(mut self, request: impl Into<Request>) -> Self {
        self.next = Some(request.into().into());
        self
    }

    #[must_use]
    pub fn or_else(mut self, alternative: impl Into<Self>) -> Self {
        self.alternative = Some(self.quote(alternative));
        self
    }

    /// Lets its command go on although writes pause meanwhile.
    #[must_use]
    pub fn with_quorum_risk(mut self) -> Self {
        if let Some(command) = &mut self.command {
            command.allow_quorum_risk = true;
        }
        self
    }

    /// Returns the text of other advice that becomes a part of this, and records its commands.
    pub fn quote(&mut self, part: impl Into<Self>) -> String {
        let part = part.into();
        self.named.extend(part.all_commands().cloned());
        part.to_string()
    }

    pub fn all_commands(&self) -> impl Iterator<Item = &Command> {
        self.commands().chain(&self.named)
    }

    /// Returns the commands to run, in order.
    pub fn commands(&self) -> impl Iterator<Item = &Command> {
        self.command.iter().chain(&self.next)
    }
}

/// A text is an action for a person.
impl From<String> for Fix {
    fn from(action: String) -> Self {
        Self::action(action)
    }
}

impl From<&String> for Fix {
    fn from(action: &String) -> Self {
        Self::action(action)
    }
}

impl From<&str> for Fix {
    fn from(action: &str) -> Self {
        Self::action(action)
    }
}

impl From<Request> for Fix {
    fn from(request: Request) -> Self {
        Self::request(request)
    }
}

impl fmt::Display for Fix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let conditions = self.conditions();
        if !conditions.is_empty() {
            write!(f, "{}: ", conditions.join(", and "))?;
        }
        match (&self.action, &self.command) {
            (Some(action), Some(command)) => write!(f, "{action}, then: {command}")?,
            (Some(action), None) => f.write_str(action)?,
            (None, Some(command)) => command.fmt(f)?,
            (None, None) => {}
        }
        if let Some(next) = &self.next {
            write!(f, ", then: {next}")?;
        }
        if let Some(action) = &self.afterwards {
            write!(f, ", then {action}")?;
        }
        self.alternative
            .iter()
            .try_for_each(|remark| write!(f, "; {remark}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::SnapshotRequest;

    #[test]
    fn a_command_in_a_sentence_is_quoted_and_known_but_never_one_to_run() {
        let save = SnapshotRequest::Save("my backups/".to_owned());
        let inner = advice!("save it: {}", save.clone());
        let fix = Fix::request(Request::Disarm).or_else(advice!("or {}", inner));
        assert_eq!(
            fix.to_string(),
            "etcdha etcd disarm; or save it: etcdha snapshot save 'my backups/'"
        );
        assert!(fix.commands().map(|it| &it.request).eq([&Request::Disarm]));
        assert_eq!(fix.named, [Request::from(save).into()]);
    }
}
