//! Extracts the arguments from a shell script that starts a program in one simple command, such as
//! `exec etcd --name=m1 …`.
//!
//! Invariant: arguments are returned only if the shell would run the command with exactly those.
//! Conditionals, loops and substitutions hide them, and the result is `None`.

use super::command::file_name;

/// One word of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ScriptWord {
    /// As written in the script, without quotes.
    pub(super) written: String,
    /// What the program receives; `None` if it depends on an unknown variable or a command.
    pub(super) text: Option<String>,
}

/// The arguments of `program` in the only command of `script` that runs it. `variable` returns a
/// variable's value, if known.
pub(super) fn arguments_of(
    script: &str,
    program: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<Vec<ScriptWord>> {
    let commands = Reader::new(script, &variable).commands()?;
    let mut found = commands.into_iter().filter_map(|mut words| {
        if words.first().is_some_and(|word| word.written == "exec") {
            words.remove(0);
        }
        let is_program = file_name(&words.first()?.written) == program;
        is_program.then(|| words.split_off(1))
    });
    let words = found.next()?;
    found.next().is_none().then_some(words)
}

struct Reader<'s, F> {
    rest: std::iter::Peekable<std::str::Chars<'s>>,
    variable: &'s F,
    commands: Vec<Vec<ScriptWord>>,
    command: Vec<ScriptWord>,
    word: Option<ScriptWord>,
    /// The next word is the target of a redirection.
    redirects: bool,
}

impl<'s, F: Fn(&str) -> Option<String>> Reader<'s, F> {
    fn new(script: &'s str, variable: &'s F) -> Self {
        Self {
            rest: script.chars().peekable(),
            variable,
            commands: Vec::new(),
            command: Vec::new(),
            word: None,
            redirects: false,
        }
    }

    fn commands(mut self) -> Option<Vec<Vec<ScriptWord>>> {
        while let Some(c) = self.rest.next() {
            match c {
                ' ' | '\t' => self.end_word(),
                ';' | '\n' | '&' | '|' => {
                    self.end_word();
                    self.commands.push(std::mem::take(&mut self.command));
                }
                '#' if self.word.is_none() => while self.rest.next_if(|c| *c != '\n').is_some() {},
                '>' => self.redirect(),
                '\\' => match self.rest.next() {
                    Some('\n') | None => {}
                    Some(c) => self.push(c),
                },
                '\'' => self.single_quoted()?,
                '"' => self.double_quoted()?,
                '$' => self.substitute()?,
                // Groups, functions, input redirection, globs and command substitution.
                '(' | ')' | '{' | '}' | '<' | '`' | '*' | '?' => return None,
                c => self.push(c),
            }
        }
        self.end_word();
        self.commands.push(self.command);
        Some(self.commands)
    }

    fn word(&mut self) -> &mut ScriptWord {
        self.word.get_or_insert_with(|| ScriptWord {
            written: String::new(),
            text: Some(String::new()),
        })
    }

    fn push(&mut self, c: char) {
        let word = self.word();
        word.written.push(c);
        if let Some(text) = &mut word.text {
            text.push(c);
        }
    }

    fn end_word(&mut self) {
        if let Some(word) = self.word.take()
            && !std::mem::take(&mut self.redirects)
        {
            self.command.push(word);
        }
    }

    /// Handles `>`, `>>`, `2>` and `2>&1`. The next word is not an argument of the program.
    fn redirect(&mut self) {
        let is_number = |word: &ScriptWord| word.written.bytes().all(|byte| byte.is_ascii_digit());
        if self.word.as_ref().is_some_and(is_number) {
            self.word = None;
        }
        self.end_word();
        while self.rest.next_if(|c| ['>', '&', '|'].contains(c)).is_some() {}
        self.redirects = true;
    }

    fn single_quoted(&mut self) -> Option<()> {
        self.word();
        loop {
            match self.rest.next()? {
                '\'' => return Some(()),
                c => self.push(c),
            }
        }
    }

    fn double_quoted(&mut self) -> Option<()> {
        self.word();
        loop {
            match self.rest.next()? {
                '"' => return Some(()),
                '`' => return None,
                '$' => self.substitute()?,
                '\\' => match self.rest.next()? {
                    '\n' => {}
                    c @ ('"' | '\\' | '$' | '`') => self.push(c),
                    c => {
                        self.push('\\');
                        self.push(c);
                    }
                },
                c => self.push(c),
            }
        }
    }

    /// `$NAME`, `${NAME}` and `$(COMMAND)`.
    fn substitute(&mut self) -> Option<()> {
        let (written, value) = match self.rest.peek() {
            // Kubernetes expands `$(NAME)` before the shell sees it.
            Some(open @ ('(' | '{')) => {
                let end = if *open == '(' { ')' } else { '}' };
                let written = self.bracketed(end)?;
                let value = (self.variable)(written.trim_matches(['(', ')', '{', '}']));
                (written, value)
            }
            Some(c) if c.is_ascii_alphanumeric() || *c == '_' => {
                let mut name = String::new();
                while let Some(c) = self
                    .rest
                    .next_if(|c| c.is_ascii_alphanumeric() || *c == '_')
                {
                    name.push(c);
                }
                let value = (self.variable)(&name);
                (name, value)
            }
            _ => {
                self.push('$');
                return Some(());
            }
        };
        let word = self.word();
        word.written.push('$');
        word.written.push_str(&written);
        word.text = word
            .text
            .take()
            .zip(value)
            .map(|(text, value)| text + &value);
        Some(())
    }

    /// Reads a bracketed expression, including the brackets.
    fn bracketed(&mut self, end: char) -> Option<String> {
        let mut inside = String::new();
        loop {
            let c = self.rest.next()?;
            inside.push(c);
            if c == end {
                return Some(inside);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(script: &str) -> Option<String> {
        let known = |name: &str| (name == "IP").then(|| "10.0.0.1".to_owned());
        let words = arguments_of(script, "etcd", known)?;
        let shown = words
            .iter()
            .map(|word| word.text.clone().unwrap_or(format!("?{}", word.written)));
        Some(shown.collect::<Vec<_>>().join("|"))
    }

    #[test]
    fn one_plain_command_is_read_as_the_shell_would() {
        for (script, words) in [
            (
                "exec etcd --name=m1 --data-dir /d",
                "--name=m1|--data-dir|/d",
            ),
            (
                "/usr/local/bin/etcd --a='b c' \"--d=\\\"e\\\"\" f\\ g",
                "--a=b c|--d=\"e\"|f g",
            ),
            ("etcd \\\n  --a=1 \\\n  --b=2\n", "--a=1|--b=2"),
            ("etcd --a=1 >>/var/log/etcd.log 2>&1", "--a=1"),
            ("etcd --a=1 2>&1 | tee /var/log/etcd.log", "--a=1"),
            ("set -e; mkdir -p /d && exec etcd --a=1 # b", "--a=1"),
            (
                "etcd --a=http://$IP:1 --b=${IP}x --c",
                "--a=http://10.0.0.1:1|--b=10.0.0.1x|--c",
            ),
            (
                "etcd --name=$(hostname -s) --b=$NO",
                "?--name=$(hostname -s)|?--b=$NO",
            ),
        ] {
            assert_eq!(read(script).as_deref(), Some(words), "{script}");
        }
    }

    #[test]
    fn control_flow_and_substitutions_are_not_parsed() {
        for script in [
            "if true; then etcd --a=1; fi",
            "etcd --a=1 || etcd --a=2",
            "(etcd --a=1)",
            "etcd --a=`hostname`",
            "etcd --a='b",
            "/run.sh",
            "",
        ] {
            assert_eq!(read(script), None, "{script}");
        }
    }
}
