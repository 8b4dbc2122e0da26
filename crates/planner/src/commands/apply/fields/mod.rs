//! Refuses the fields of the cluster file that `apply` can't bring about on a running cluster.
//!
//! Invariant: a file that describes the cluster is never refused. So only the keys that the file has
//! are compared, what is unknown is no difference, and a setting that all hosts share differs only if
//! none of them has it. `discover` takes such a setting from one host.

mod etcd;
mod kubernetes;

use std::fmt::Display;

use etcdha_inventory::Inventory;
use etcdha_inventory::node_setup::MasterSettings;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_manifest::kubeadm::UserConfig;
use etcdha_model::{Fix, Refusal, RefusalId, Topology};

use super::upgrade::Due;

/// A field whose value in the file is not the cluster's.
struct Difference {
    field: String,
    /// The clause that says what the file has, and what runs where.
    what: String,
    /// How to change the cluster instead of the file, if there is a way.
    other_way: Option<Fix>,
}

/// What one host has for a field, and whether that agrees with the file.
struct Found {
    place: String,
    value: String,
    agrees: bool,
}

impl Found {
    fn new(place: impl Display, value: impl Display, agrees: bool) -> Self {
        Self {
            place: place.to_string(),
            value: value.to_string(),
            agrees,
        }
    }
}

impl Difference {
    /// Returns the difference if something was found, and none of it agrees.
    fn among(field: &str, declared: &str, found: impl IntoIterator<Item = Found>) -> Option<Self> {
        let found = Vec::from_iter(found);
        let first = found
            .first()
            .filter(|_| !found.iter().any(|it| it.agrees))?;
        Some(Self {
            field: field.to_owned(),
            what: format!(
                "{field} is {declared} in the cluster file, but {} has {}",
                first.place, first.value
            ),
            other_way: None,
        })
    }

    fn or_else(self, other_way: impl Into<Fix>) -> Self {
        Self {
            other_way: Some(other_way.into()),
            ..self
        }
    }
}

/// Compares the file with a running cluster. With `no_restart`, the differences are returned as
/// sentences instead, so that an outdated file does not stand in the way of a repair.
///
/// # Errors
/// A field differs that `apply` can't change.
pub fn check(
    inventory: &Inventory,
    nodes: Option<&ClusterNodes>,
    masters: &[MasterSettings],
    kubeadm: &UserConfig,
    no_restart: bool,
) -> Result<Vec<String>, Refusal> {
    let Some(spec) = &inventory.declared else {
        return Ok(Vec::new());
    };
    let mut found = etcd::of_running(spec, inventory, masters);
    if let Some(nodes) = nodes {
        found.extend(kubernetes::of_running(spec, nodes, masters, kubeadm));
        if Due::of(spec, nodes).is_some() {
            // The upgrade puts a newer release of a stacked etcd into the file.
            let is_stacked = spec.topology == Topology::Stacked;
            found.retain(|it| {
                it.field != "kubernetes.version" && !(is_stacked && it.field == "etcd.version")
            });
        }
    }
    tracing::info!(
        differing = ?Vec::from_iter(found.iter().map(|it| &it.field)),
        no_restart,
        "compared the fields that apply can't change"
    );
    if !no_restart {
        return refusal(found).map_or(Ok(Vec::new()), Err);
    }
    let sentence =
        |it: &Difference| format!("{}. Without --no-restart, apply refuses that.", it.what);
    Ok(found.iter().map(sentence).collect())
}

/// Returns true if a refusal may only mean that the file leads to the wrong port or directory.
pub fn may_hide_a_field(refusal: &Refusal) -> bool {
    matches!(
        refusal.id,
        RefusalId::NoApiserver | RefusalId::ClusterExists | RefusalId::FactUnknown
    )
}

/// Returns the refusal for the fields that explain why the cluster was not found. It needs only the
/// hosts' files.
pub fn why_not_found(inventory: &Inventory, masters: &[MasterSettings]) -> Option<Refusal> {
    let spec = inventory.declared.as_ref()?;
    let mut found = etcd::of_unreached(spec, inventory);
    found.extend(kubernetes::port(spec, masters));
    refusal(found)
}

fn refusal(found: Vec<Difference>) -> Option<Refusal> {
    if found.is_empty() {
        return None;
    }
    let what = Vec::from_iter(found.iter().map(|it| it.what.as_str())).join("\n");
    let fields = Vec::from_iter(found.iter().map(|it| it.field.as_str())).join(", ");
    let edit = format!(
        "apply can't change {fields} on a running cluster, so put the value that runs into the file"
    );
    let mut fix = found
        .into_iter()
        .find_map(|it| it.other_way)
        .unwrap_or_default();
    fix.action = Some(match fix.action {
        Some(other_way) => format!("{edit}; {other_way}"),
        None => edit,
    });
    Some(Refusal::new(RefusalId::FieldDiffers, what, fix))
}
