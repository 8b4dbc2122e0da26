//! The document as a plain value, or as a type that serde describes.

use serde::de::DeserializeOwned;
use serde_json::{Map, Number, Value};

use super::parse::{MAX_NODES, YamlError, YamlProblem, parse};
use super::scalar::Scalar;
use super::tree::{NodeId, NodeKind, Tree};

/// Maximum nesting depth. The parser's own limit is 255, but aliases can add to it.
const MAX_DEPTH: usize = 400;

/// Why a text is not of the expected type. It quotes no value, because that may be a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// It is not one YAML document within the limits.
    #[error("line {}: {}", .0.at.line, .0.problem)]
    Yaml(YamlError),
    /// A field is missing or wrong.
    #[error("{0}")]
    Field(String),
}

/// Parses one document into a type. An empty text is null.
///
/// # Errors
/// [`ReadError`].
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, ReadError> {
    match parse(text) {
        Ok(tree) => from_tree(&tree),
        Err(error) if error.problem == YamlProblem::Empty => from_value(Value::Null),
        Err(error) => Err(ReadError::Yaml(error)),
    }
}

/// Converts a document to a type. As in Kubernetes, a key without a value is a missing key.
///
/// # Errors
/// [`ReadError`].
pub fn from_tree<T: DeserializeOwned>(tree: &Tree) -> Result<T, ReadError> {
    let mut value = to_value(tree).map_err(ReadError::Yaml)?;
    drop_nulls(&mut value);
    from_value(value)
}

fn from_value<T: DeserializeOwned>(value: Value) -> Result<T, ReadError> {
    serde_json::from_value(value).map_err(|error| {
        // The other messages of serde quote the value.
        let message = Some(error.to_string()).filter(|it| it.starts_with("missing field"));
        ReadError::Field(
            message.unwrap_or_else(|| "a field has an unexpected type or value".into()),
        )
    })
}

fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

/// Converts the tree to a value, expanding aliases and merge keys.
///
/// # Errors
/// Aliases give the document too many values, or nest them too deeply.
pub fn to_value(tree: &Tree) -> Result<Value, YamlError> {
    let mut expander = Expander {
        tree,
        left: MAX_NODES,
    };
    expander.value(tree.root(), 0)
}

struct Expander<'a> {
    tree: &'a Tree,
    left: usize,
}

impl Expander<'_> {
    fn value(&mut self, id: NodeId, depth: usize) -> Result<Value, YamlError> {
        self.left = self.left.saturating_sub(1);
        if self.left == 0 || depth > MAX_DEPTH {
            let (at, problem) = (self.tree.position(id), YamlProblem::TooManyValues);
            return Err(YamlError { at, problem });
        }
        let id = self.tree.follow(id);
        match &self.tree.node(id).kind {
            NodeKind::Sequence { items, .. } => {
                let items = items.iter().map(|item| self.value(*item, depth + 1));
                items.collect::<Result<_, _>>().map(Value::Array)
            }
            NodeKind::Mapping { entries, .. } => self.mapping(entries, depth),
            _ => Ok(scalar(self.tree.scalar(id).unwrap_or(Scalar::Null))),
        }
    }

    fn mapping(&mut self, entries: &[(NodeId, NodeId)], depth: usize) -> Result<Value, YamlError> {
        let mut merged = Map::new();
        let mut own = Map::new();
        for (key, value) in entries {
            let value = self.value(*value, depth + 1)?;
            match (self.tree.key(*key), value) {
                ("<<", Value::Object(object)) => merged.extend(object),
                ("<<", Value::Array(objects)) => {
                    // The first mapping that has a key wins.
                    for object in objects.into_iter().rev() {
                        if let Value::Object(object) = object {
                            merged.extend(object);
                        }
                    }
                }
                (key, value) => {
                    own.insert(key.to_owned(), value);
                }
            }
        }
        merged.extend(own);
        Ok(Value::Object(merged))
    }
}

fn scalar(scalar: Scalar) -> Value {
    match scalar {
        Scalar::Null => Value::Null,
        Scalar::Bool(value) => Value::Bool(value),
        Scalar::Int(value) => Value::Number(Number::from(value)),
        Scalar::Number(text) => match text.parse().ok().and_then(Number::from_f64) {
            Some(number) => Value::Number(number),
            // JSON has no such number. The list keeps it apart from a string of these characters.
            None => Value::Array(vec![Value::String(text)]),
        },
        Scalar::Text(text) => Value::String(text),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn value(text: &str) -> Result<Value, YamlError> {
        to_value(&parse(text).unwrap())
    }

    #[test]
    fn aliases_and_merges_unfold() {
        let text = "base: &b {x: 1, y: 2}\nuse: {<<: *b, y: 3}\nlist: [*b, on, 'on', !!str 5]\n";
        let expected = json!({
            "base": {"x": 1, "y": 2},
            "use": {"x": 1, "y": 3},
            "list": [{"x": 1, "y": 2}, true, "on", "5"],
        });
        assert_eq!(value(text).unwrap(), expected);
    }

    #[test]
    fn exponential_aliases_are_refused() {
        let mut text = String::from("a0: &a0 [x, x]\n");
        for level in 1..19 {
            let below = level - 1;
            text.push_str(&format!("a{level}: &a{level} [*a{below}, *a{below}]\n"));
        }
        assert!(value(&text).is_err());
    }

    #[test]
    fn a_null_is_a_missing_key_and_no_error_quotes_a_value() {
        #[derive(Debug, serde::Deserialize)]
        struct User {
            name: String,
            #[serde(default)]
            groups: Vec<String>,
        }
        let user: User = from_str("name: a\ngroups: null").unwrap();
        assert_eq!((user.name.as_str(), user.groups.len()), ("a", 0));
        assert!(from_str::<Option<User>>("# nothing").unwrap().is_none());
        let error = |text| from_str::<User>(text).unwrap_err().to_string();
        assert_eq!(error("groups: []"), "missing field `name`");
        assert_eq!(
            error("name: a\ngroups: hush"),
            "a field has an unexpected type or value"
        );
    }
}
