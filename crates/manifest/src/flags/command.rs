//! The command line with which the kubelet starts a container.

use std::collections::HashMap;

use super::script;
use crate::pod::{Container, Located};

/// The manifest's list that contains an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ArgumentList {
    /// `command`.
    Command,
    /// `args`.
    Args,
}

/// One argument of the command line.
#[derive(Clone, Debug)]
pub struct Argument<'a> {
    /// The argument's value in the file.
    pub source: &'a Located<String>,
    /// The list that contains it.
    pub list: ArgumentList,
    /// Its index in that list.
    pub index: usize,
    /// The argument as written. It differs from `source` if that is a whole script.
    pub(crate) written: String,
    /// The argument with `$(VARIABLE)` expanded; `None` if a variable's value is not in the file.
    pub text: Option<String>,
}

/// How a container starts.
pub(crate) struct CommandLine<'a> {
    /// The program, when the manifest names it (otherwise the image does).
    pub(crate) program: Option<&'a Located<String>>,
    /// The arguments after the program.
    pub(crate) words: Vec<Argument<'a>>,
    /// A shell runs a script, so the arguments are the shell's, not the program's.
    pub(crate) in_shell: bool,
}

pub(crate) const SHELLS: [&str; 5] = ["sh", "bash", "ash", "dash", "busybox"];

impl<'a> CommandLine<'a> {
    pub(crate) fn of(container: &'a Container) -> Self {
        let variables = Variables::of(container);
        let word = |list, (index, source): (usize, &'a Located<String>)| {
            let text = variables.expand(&source.value);
            Argument {
                source,
                list,
                index,
                written: source.value.clone(),
                text,
            }
        };
        let command = container
            .command
            .iter()
            .enumerate()
            .map(|item| word(ArgumentList::Command, item));
        let args = container
            .args
            .iter()
            .enumerate()
            .map(|item| word(ArgumentList::Args, item));
        let mut words: Vec<Argument<'a>> = command.chain(args).collect();
        let names_program = words
            .first()
            .is_some_and(|first| !first.source.value.starts_with('-'));
        let program = names_program.then(|| words.remove(0).source);
        let in_shell = program.is_some_and(|program| SHELLS.contains(&file_name(&program.value)));
        Self {
            program,
            words,
            in_shell,
        }
    }

    /// The arguments that a shell script passes to `program`, if the script is simple enough to
    /// parse.
    pub(super) fn of_script(
        &self,
        container: &Container,
        program: &str,
    ) -> Option<Vec<Argument<'a>>> {
        let is_option = |word: &&Argument<'_>| {
            let letters = word.written.strip_prefix('-');
            letters.is_some_and(|letters| !letters.starts_with('-') && letters.ends_with('c'))
        };
        let at = self.words.iter().position(|word| is_option(&word))?;
        let script = self.words.get(at + 1)?;
        let variables = Variables::of(container);
        let text = script.text.as_ref().unwrap_or(&script.written);
        let variable = |name: &str| variables.get(name).map(str::to_owned);
        let words = script::arguments_of(text, program, variable)?;
        let words = words.into_iter().map(|word| Argument {
            source: script.source,
            list: script.list,
            index: script.index,
            written: word.written,
            text: word.text,
        });
        Some(words.collect())
    }
}

/// The last component of a path.
pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The file name of the program a container runs, when the manifest names it.
pub(crate) fn command_program(container: &Container) -> Option<&str> {
    CommandLine::of(container)
        .program
        .map(|program| file_name(&program.value))
}

/// Escapes an item of `command` or `args` so that the program receives `text`. Kubernetes expands
/// `$(NAME)` and turns `$$` into `$`.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('$', "$$")
}

/// True if Kubernetes passes the text on unchanged.
pub(crate) fn is_plain(text: &str) -> bool {
    !text.contains("$$") && !text.contains("$(")
}

/// The container's environment variables, as far as the file defines them.
pub(super) struct Variables {
    known: HashMap<String, Option<String>>,
    /// `envFrom` may define any other variable.
    has_env_from: bool,
}

impl Variables {
    pub(super) fn of(container: &Container) -> Self {
        let mut variables = Self {
            known: HashMap::new(),
            has_env_from: container.env_from,
        };
        for variable in &container.env {
            let value = variable
                .value
                .as_ref()
                .and_then(|value| variables.expand(&value.value));
            variables.known.insert(variable.name.value.clone(), value);
        }
        variables
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.known.get(name)?.as_deref()
    }

    /// Expands `$(NAME)`. As in Kubernetes, `$$` becomes `$` and an undefined name is left as it
    /// is.
    pub(super) fn expand(&self, text: &str) -> Option<String> {
        let mut out = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(at) = rest.find('$') {
            out.push_str(&rest[..at]);
            let tail = &rest[at + 1..];
            rest = if let Some(after) = tail.strip_prefix('$') {
                out.push('$');
                after
            } else if let Some((name, after)) = tail
                .strip_prefix('(')
                .and_then(|inner| inner.split_once(')'))
            {
                match self.known.get(name) {
                    Some(value) => out.push_str(value.as_deref()?),
                    None if self.has_env_from => return None,
                    None => out.push_str(&format!("$({name})")),
                }
                after
            } else {
                out.push('$');
                tail
            };
        }
        out.push_str(rest);
        Some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(known: &[(&str, Option<&str>)], has_env_from: bool) -> Variables {
        let known = known
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.map(str::to_owned)));
        Variables {
            known: known.collect(),
            has_env_from,
        }
    }

    #[test]
    fn variables_are_expanded_as_kubernetes_does() {
        let closed = variables(&[("IP", Some("10.0.0.1")), ("NODE", None)], false);
        for (text, filled) in [
            ("--a=$(IP):1", Some("--a=10.0.0.1:1")),
            ("$$(IP)", Some("$(IP)")),
            ("$(NO)", Some("$(NO)")),
            ("a$b$", Some("a$b$")),
            ("$(IP", Some("$(IP")),
            ("--name=$(NODE)", None),
        ] {
            assert_eq!(closed.expand(text).as_deref(), filled, "{text}");
        }
        assert_eq!(variables(&[], true).expand("$(NO)"), None);
        for text in ["a$$1", "$(IP)", "$", "a"] {
            assert_eq!(closed.expand(&escaped(text)).as_deref(), Some(text));
        }
    }
}
