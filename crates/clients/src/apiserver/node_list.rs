//! Lists all Nodes of a cluster.
//!
//! They are requested as the table that `kubectl get nodes` prints. The objects themselves list
//! every image, which makes them megabytes in a large cluster.

use etcdha_host::http::request::HttpRequest;
use etcdha_model::kubernetes::ListedNode;
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;
use super::nodes::items;

const PATH: &str = "/api/v1/nodes?includeObject=None&limit=500";
pub(super) const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

/// Ten times what the largest supported cluster needs, so that a faulty server can't cause a loop.
const MAX_PAGES: usize = 100;

/// Returns all Nodes, ordered by name.
pub async fn list_nodes(access: &ApiAccess) -> Result<Vec<ListedNode>, ApiError> {
    let unreadable = |reason: &str| ApiError::Unreadable {
        request: format!("GET {PATH}"),
        reason: reason.to_owned(),
    };
    let (mut nodes, mut path) = (Vec::new(), PATH.to_owned());
    for _ in 0..MAX_PAGES {
        let request = HttpRequest {
            accept: Some(TABLE),
            ..HttpRequest::get(&path)
        };
        let table = access.document(request).await?.unwrap_or_default();
        nodes.extend(rows(&table).ok_or_else(|| unreadable("expected a table of Nodes"))?);
        match table["metadata"]["continue"].as_str() {
            None | Some("") => return Ok(nodes),
            // The token is in base64's alphabet for URLs.
            Some(token) => path = format!("{PATH}&continue={token}"),
        }
    }
    Err(unreadable("the list does not end"))
}

fn rows(table: &Value) -> Option<Vec<ListedNode>> {
    let column = |name: &str| items(&table["columnDefinitions"]).position(|it| it["name"] == name);
    let (name, status) = (column("Name")?, column("Status")?);
    let (roles, address) = (column("Roles")?, column("Internal-IP")?);
    let version = column("Version")?;
    let row = |row: &Value| {
        let cell = |index: usize| row["cells"][index].as_str();
        let mut roles = cell(roles)?.split(',');
        let states = Vec::from_iter(cell(status)?.split(','));
        Some(ListedNode {
            name: cell(name)?.to_owned(),
            address: cell(address)?.parse().ok(),
            is_control_plane: roles.any(|role| matches!(role, "control-plane" | "master")),
            is_ready: states.contains(&"Ready"),
            is_cordoned: states.contains(&"SchedulingDisabled"),
            release: cell(version)?.parse().ok(),
        })
    };
    items(&table["rows"]).map(row).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn table(cells: &[Value]) -> Value {
        let columns = ["Name", "Status", "Roles", "Age", "Version", "Internal-IP"];
        let rows: Vec<_> = cells.iter().map(|cells| json!({"cells": cells})).collect();
        json!({"columnDefinitions": columns.map(|name| json!({"name": name})), "rows": rows})
    }

    #[test]
    fn cells_are_found_by_the_names_of_their_columns() {
        let found = rows(&table(&[
            json!([
                "m1",
                "Ready,SchedulingDisabled",
                "etcd,master",
                "1d",
                "v1",
                "fd00::1"
            ]),
            json!(["w1", "NotReady", "<none>", "1d", "v1", "<none>"]),
        ]));
        let node = |name: &str, address: &str, is_first| ListedNode {
            name: name.to_owned(),
            address: address.parse().ok(),
            is_control_plane: is_first,
            is_ready: is_first,
            is_cordoned: is_first,
            release: None,
        };
        let expected = vec![node("m1", "fd00::1", true), node("w1", "", false)];
        assert_eq!(found, Some(expected));
    }

    #[test]
    fn another_document_is_not_taken_for_an_empty_list() {
        assert_eq!(rows(&table(&[])), Some(Vec::new()));
        for other in [
            Value::Null,
            json!({"kind": "NodeList", "items": []}),
            table(&[json!(["m1", "Ready"])]),
            table(&[json!(7)]),
        ] {
            assert_eq!(rows(&other), None, "{other}");
        }
    }
}
