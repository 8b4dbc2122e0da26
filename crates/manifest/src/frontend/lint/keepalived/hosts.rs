//! Expands a keepalived.conf that is shared by several hosts. Lines that start with `@name` apply
//! only to that host, and parameters hold the values that differ (keepalived.conf(5), conditional
//! configuration and parameter substitution).

use std::borrow::Cow;

use super::super::variables::Variables;

/// Maximum number of hosts distinguished in one file; more than any control plane has.
const MAX_HOSTS: usize = 9;

/// The text as each host reads it, with the host's name if there are conditional lines. Line
/// numbers are preserved.
pub(super) fn texts(text: &str) -> Vec<(Option<&str>, Cow<'_, str>)> {
    let mut names = Vec::new();
    let mut has_parameters = false;
    for line in text.lines().map(str::trim_start) {
        has_parameters |= line.starts_with('$');
        if let Some((name, _, _)) = condition(line)
            && names.len() < MAX_HOSTS
            && !names.contains(&name)
        {
            names.push(name);
        }
    }
    if names.is_empty() {
        if !has_parameters {
            vec![(None, Cow::Borrowed(text))]
        } else {
            vec![(None, Cow::Owned(expand_for_host(text, "")))]
        }
    } else {
        names
            .into_iter()
            .map(|name| (Some(name), Cow::Owned(expand_for_host(text, name))))
            .collect()
    }
}

/// `@name rest` and `@^name rest`: the name, whether the line is for that host, and the rest.
fn condition(line: &str) -> Option<(&str, bool, &str)> {
    let line = line.strip_prefix('@')?;
    let (line, is_for) = match line.strip_prefix('^') {
        Some(line) => (line, false),
        None => (line, true),
    };
    let (name, rest) = line.split_once(char::is_whitespace)?;
    (!name.is_empty()).then_some((name, is_for, rest))
}

fn expand_for_host(text: &str, host: &str) -> String {
    let mut variables = Variables::default();
    let mut read = String::with_capacity(text.len());
    for line in text.lines() {
        let line = match condition(line.trim_start()) {
            Some((name, is_for, rest)) if (name == host) == is_for => rest,
            Some(_) => "",
            None => line,
        };
        let definition = line.trim_start().strip_prefix('$');
        let is_definition = definition.is_some_and(|it| variables.read(&variables.expand(it)));
        if !is_definition {
            read += &variables.expand(line);
        }
        read.push('\n');
    }
    read
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_reads_its_own_lines() {
        let text = "@a $PRIORITY=101\n@b $PRIORITY=100\npriority $PRIORITY\n  @^a 10.0.0.1\n";
        let texts = texts(text);
        let read = |at: usize| (texts[at].0, texts[at].1.as_ref());
        assert_eq!(read(0), (Some("a"), "\n\npriority 101\n\n"));
        assert_eq!(read(1), (Some("b"), "\n\npriority 100\n10.0.0.1\n"));
        assert_eq!(super::texts("priority 1\n").len(), 1);
    }
}
