//! The file in which `doctor --save` keeps an inventory.

use std::collections::BTreeMap;

use etcdha_manifest::EtcdSettings;
use etcdha_model::{ClusterSpec, file_text, recorded_text, withheld, without_credentials};
use etcdha_steps::WriteFile;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use crate::Inventory;

const API_VERSION: &str = "etcdha.dev/v1alpha1";
const KIND: &str = "Inventory";

/// What stands in the place of a value that may be a secret.
const WITHHELD: &str = "withheld";

/// Why a file is not a saved inventory.
#[derive(Debug, thiserror::Error)]
pub enum SavedInventoryError {
    #[error("it is larger than 32 MiB")]
    TooLarge,
    #[error("it is not JSON: {0}")]
    NotJson(serde_json::Error),
    #[error("its {field} is {found}, expected {expected}")]
    OtherDocument {
        field: &'static str,
        found: String,
        expected: &'static str,
    },
    #[error("its inventory is invalid: {0}")]
    Invalid(serde_json::Error),
    #[error("its cluster file is invalid: {0}")]
    InvalidClusterFile(String),
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Head {
    api_version: Option<String>,
    kind: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Contents {
    cluster_file: Option<Vec<String>>,
    inventory: Inventory,
}

impl Inventory {
    /// The size of the largest file that is read. A node takes about 10 kB of it.
    pub const MAX_SAVED_BYTES: usize = 32 << 20;

    /// Returns the text of the file, without secrets.
    ///
    /// # Errors
    /// A path is not UTF-8.
    pub fn to_json(&self) -> Result<String, serde_json::Error> {
        let mut inventory = serde_json::to_value(self)?;
        remove_credentials(&mut inventory);
        let document = json!({
            "apiVersion": API_VERSION,
            "kind": KIND,
            "etcdha": env!("CARGO_PKG_VERSION"),
            "clusterFile": self.declared.as_ref().map(cluster_file_lines),
            "inventory": inventory,
        });
        Ok(format!("{document:#}\n"))
    }

    /// Reads what [`Inventory::to_json`] has written, in this or an earlier release.
    ///
    /// # Errors
    /// The bytes are something else.
    pub fn from_json(bytes: &[u8]) -> Result<Self, SavedInventoryError> {
        if bytes.len() > Self::MAX_SAVED_BYTES {
            return Err(SavedInventoryError::TooLarge);
        }
        let text = file_text(bytes);
        let bytes = text.as_bytes();
        // A tree of JSON values would take 60 times the size of the file.
        serde_json::from_slice::<IgnoredAny>(bytes).map_err(SavedInventoryError::NotJson)?;
        let head: Head = serde_json::from_slice(bytes).unwrap_or_default();
        for (field, found, expected) in [
            ("kind", head.kind, KIND),
            ("apiVersion", head.api_version, API_VERSION),
        ] {
            if found.as_deref() != Some(expected) {
                return Err(SavedInventoryError::OtherDocument {
                    field,
                    found: found.unwrap_or_else(|| "missing".to_owned()),
                    expected,
                });
            }
        }
        let contents: Contents =
            serde_json::from_slice(bytes).map_err(SavedInventoryError::Invalid)?;
        let mut inventory = contents.inventory;
        if let Some(lines) = contents.cluster_file {
            let checked = ClusterSpec::parse(&lines.join("\n"))
                .map_err(|error| SavedInventoryError::InvalidClusterFile(error.to_string()))?;
            inventory.declared = Some(checked.spec);
        }
        Ok(inventory)
    }
}

/// Renders the cluster file without its comments, and without the fields that may hold a password.
fn cluster_file_lines(declared: &ClusterSpec) -> Vec<String> {
    let mut spec = declared.clone();
    spec.ssh.command = None;
    spec.frontend.proxy.stats_password = None;
    let arguments = spec.etcd.extra_args.iter_mut();
    let of_components = [
        &mut spec.apiserver.extra_args,
        &mut spec.controller_manager.extra_args,
        &mut spec.scheduler.extra_args,
    ];
    for argument in arguments.chain(of_components.into_iter().flatten()) {
        argument.value = shown_value(&argument.name, &argument.value).to_owned();
    }
    let text = spec.render();
    let has_field = |line: &&str| !line.is_empty() && !line.trim_start().starts_with('#');
    text.lines().filter(has_field).map(str::to_owned).collect()
}

/// Returns the value of a flag, unless it may be a secret. A path is none, whatever it is called.
fn shown_value<'a>(flag: &str, value: &'a str) -> &'a str {
    let setting = format!("{flag}={value}");
    if value.starts_with('/') || recorded_text(&setting) == setting {
        value
    } else {
        WITHHELD
    }
}

/// Error messages and lines from logs may quote anything.
fn remove_credentials(value: &mut Value) {
    match value {
        Value::String(text) => *text = without_credentials(text),
        Value::Array(values) => values.iter_mut().for_each(remove_credentials),
        Value::Object(fields) => fields.values_mut().for_each(remove_credentials),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

pub(crate) fn settings_without_secrets<S: Serializer>(
    settings: &EtcdSettings,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let shown: BTreeMap<_, _> = settings
        .iter()
        .map(|(flag, value)| (flag, shown_value(flag, value)))
        .collect();
    shown.serialize(serializer)
}

/// Findings only ask whether there is such an edit, so its text is replaced with a digest.
pub(crate) fn edit_without_text<S: Serializer>(
    edit: &Result<WriteFile, String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let shown = edit.as_ref().map(|file| WriteFile {
        contents: withheld(file.contents.as_bytes()).into(),
        ..file.clone()
    });
    shown.serialize(serializer)
}
