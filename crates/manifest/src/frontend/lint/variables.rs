//! Variables as in shells and keepalived: `NAME=value`, then `$NAME` and `${NAME}`.

use std::collections::HashMap;

/// Maximum length of a value, which keeps expansion bounded.
const MAX_VALUE_LEN: usize = 200;

/// The variables defined so far.
#[derive(Debug, Default)]
pub(super) struct Variables(HashMap<String, String>);

fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

impl Variables {
    /// Reads a plain `NAME=value` line. Returns false for any other line.
    pub(super) fn read(&mut self, line: &str) -> bool {
        let Some((name, value)) = line.split_once('=') else {
            return false;
        };
        let value = value.trim_matches(['"', '\'']);
        let is_plain = value.len() <= MAX_VALUE_LEN && !value.contains(['$', '`']);
        if name.is_empty() || !name.chars().all(is_name) || !is_plain {
            return false;
        }
        self.0.insert(name.to_owned(), value.to_owned());
        true
    }

    /// Expands the known variables in the text: `$A`, `${A}` and `${A:-default}`.
    pub(super) fn expand(&self, text: &str) -> String {
        let mut parts = text.split('$');
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (name, rest) = match part.strip_prefix('{').and_then(|it| it.split_once('}')) {
                Some(found) => found,
                None => part.split_at(part.find(|c| !is_name(c)).unwrap_or(part.len())),
            };
            let (name, default) = match name.split_once(":-") {
                Some((name, default)) => (name, Some(default)),
                None => (name, None),
            };
            match self.0.get(name).map(String::as_str).or(default) {
                Some(value) => expanded.extend([value, rest]),
                None => expanded.extend(["$", part]),
            }
        }
        expanded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_variables_are_expanded() {
        let mut variables = Variables::default();
        assert!(variables.read("PORT=\"8443\""));
        for line in ["if [ $A = b ]", "A=$(ip a)", "=", "plain"] {
            assert!(!variables.read(line), "{line}");
        }
        for (line, expected) in [
            ("a:${PORT}/b$PORT.", "a:8443/b8443."),
            ("${HOST:-localhost}:$X $", "localhost:$X $"),
            ("${open", "${open"),
        ] {
            assert_eq!(variables.expand(line), expected);
        }
    }
}
