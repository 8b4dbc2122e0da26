//! Compares a running kubelet's configuration file with the one that kubeadm gives a new node.

use serde_json::{Map, Value};

use super::merge::parse_value;

/// The fields that kubeadm sets for each node, or that identify one.
const OWN_FIELDS: [&str; 6] = [
    "apiVersion",
    "containerRuntimeEndpoint",
    "imageServiceEndpoint",
    "kind",
    "providerID",
    "registerWithTaints",
];

/// A KubeletConfiguration, or some of its fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KubeletConfiguration {
    /// The fields by name.
    pub fields: Map<String, Value>,
}

impl KubeletConfiguration {
    /// Parses the file, or the entry of the ConfigMap `kubelet-config`.
    ///
    /// # Errors
    /// The text is not a YAML mapping.
    pub fn parse(text: &str) -> Result<Self, String> {
        match parse_value(text)? {
            Value::Object(fields) => Ok(Self { fields }),
            _ => Err("expected a KubeletConfiguration".to_owned()),
        }
    }

    /// Returns the text of the file. The kubelet reads JSON as it reads YAML.
    pub fn render(&self) -> String {
        format!("{:#}\n", Value::Object(self.fields.clone()))
    }

    /// The value of a field that is a string and not empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        let value = self.fields.get(name)?.as_str();
        value.filter(|text| !text.is_empty())
    }

    /// The fields that a new node would not get from `shared` as they are here.
    #[must_use]
    pub fn beyond(&self, shared: &Self) -> Self {
        let mut fields = self.fields.clone();
        fields.retain(|name, value| {
            !OWN_FIELDS.contains(&name.as_str()) && shared.fields.get(name) != Some(value)
        });
        Self { fields }
    }

    /// The fields that a node keeps in an upgrade. kubeadm knows the runtime's socket from elsewhere.
    #[must_use]
    pub fn kept_in_upgrade(mut self) -> Self {
        for name in ["apiVersion", "kind", "containerRuntimeEndpoint"] {
            self.fields.shift_remove(name);
        }
        self
    }

    /// Returns the JSON patch that sets its fields. Each is replaced whole, because a map such as
    /// `evictionHard` would otherwise keep entries that the running kubelet does not have.
    pub fn patch(&self) -> String {
        let operations = self.fields.iter().map(|(name, value)| {
            let path = format!("/{}", name.replace('~', "~0").replace('/', "~1"));
            serde_json::json!({"op": "add", "path": path, "value": value})
        });
        operations.collect::<Value>().to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_of_the_file_are_found_except_for_what_identifies_the_node() {
        let parse = |text| KubeletConfiguration::parse(text).unwrap();
        let shared = parse("kind: K\nmaxPods: 110\nevictionHard: {a: 1%, b: 1%}\nport: 1\n");
        let running = parse("kind: K\nmaxPods: 250\nevictionHard: {a: 1%}\nport: 1\nproviderID: x");
        insta::assert_snapshot!(running.beyond(&shared).patch(), @r#"[{"op":"add","path":"/maxPods","value":250},{"op":"add","path":"/evictionHard","value":{"a":"1%"}}]"#);
        assert!(shared.beyond(&shared).fields.is_empty());
        assert!(KubeletConfiguration::parse("[]").is_err());
    }
}
