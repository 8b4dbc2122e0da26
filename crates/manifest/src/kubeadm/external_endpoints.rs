//! Reads and edits the endpoints of an external etcd in kubeadm's ClusterConfiguration.

use etcdha_model::ClientUrl;

use crate::yaml::edit::{unshared, with_list};
use crate::yaml::{NodeId, Tree, parse};

/// `etcd.external.endpoints` of a ClusterConfiguration; empty if etcd is local.
pub fn external_endpoints(text: &str) -> Vec<String> {
    external_list(text, "endpoints")
}

fn external_list(text: &str, name: &str) -> Vec<String> {
    let found = parse(text.as_bytes()).ok().and_then(|tree| {
        let list = tree.get(external(&tree)?, name)?.value;
        Some(
            tree.items(list)
                .iter()
                .map(|url| tree.key(*url).to_owned())
                .collect(),
        )
    });
    found.unwrap_or_default()
}

/// Returns the ClusterConfiguration with these external endpoints. Its `httpEndpoints` follow, if
/// it has any.
pub fn with_external_endpoints(text: &str, urls: &[String]) -> Option<String> {
    let edited = with_external_list(text, "endpoints", urls)?;
    let old_http = external_list(text, "httpEndpoints");
    let new_http = http_endpoints(&old_http, &external_endpoints(text), urls);
    if new_http == old_http {
        return Some(edited);
    }
    with_external_list(&edited, "httpEndpoints", &new_http)
}

fn with_external_list(text: &str, name: &str, urls: &[String]) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let edited = with_list(&tree, external(&tree)?, name, urls)?;
    (external_list(&edited, name) == urls).then_some(edited)
}

/// Returns what `httpEndpoints` become when `endpoints` change from `old` to `new`.
///
/// Since 1.35, kubeadm stores a copy of `endpoints` there by default (`SetDefaults_ExternalEtcd`).
/// A list of separate ports only loses the hosts that leave, because a new host's port is not known.
fn http_endpoints(http: &[String], old: &[String], new: &[String]) -> Vec<String> {
    let host = |url: &String| url.parse::<ClientUrl>().ok().map(|url| url.0.host);
    let has_host_of = |urls: &[String], url: &String| {
        host(url).is_some() && urls.iter().any(|other| host(other) == host(url))
    };
    let leaves = |url: &String| {
        if old.contains(url) {
            !new.contains(url)
        } else {
            has_host_of(old, url) && !has_host_of(new, url)
        }
    };
    let mut urls = http.to_vec();
    urls.retain(|url| !leaves(url));
    let is_copy = http.iter().any(|url| old.contains(url));
    if is_copy {
        urls.extend(new.iter().filter(|url| !http.contains(url)).cloned());
    }
    urls
}

fn external(tree: &Tree) -> Option<NodeId> {
    unshared(tree, unshared(tree, tree.root(), "etcd")?, "external")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_endpoints_change() {
        let text = "etcd:\n  external:\n    endpoints:\n    - https://a:2379\n    - https://b:2379\n    keyFile: /k\n";
        assert_eq!(
            external_endpoints(text),
            ["https://a:2379", "https://b:2379"]
        );
        let urls = ["https://[fd00::1]:2379".to_owned()];
        let edited = with_external_endpoints(text, &urls).unwrap();
        let end = "endpoints:\n    - \"https://[fd00::1]:2379\"\n    keyFile: /k\n";
        assert!(edited.ends_with(end), "{edited}");
        assert_eq!(with_external_endpoints(&edited, &urls), Some(edited));
        assert_eq!(with_external_endpoints("etcd: {local: {}}", &urls), None);
    }

    #[test]
    fn the_endpoints_for_http_follow_the_others() {
        let head = "etcd:\n  external:\n    endpoints: ['https://a:2379', 'https://b:2379']\n";
        let urls = ["https://b:2379", "https://c:2379"].map(str::to_owned);
        let cases: [(&[&str], &[&str]); 4] = [
            (&["a:2379", "b:2379"], &["b:2379", "c:2379"]),
            (&["a:2381", "b:2381"], &["b:2381"]),
            (&["a:2381"], &[]),
            (&["balancer:2379"], &["balancer:2379"]),
        ];
        for (before, after) in cases {
            let items = before.iter().map(|it| format!("    - https://{it}\n"));
            let items = String::from_iter(items);
            let text = format!("{head}    httpEndpoints:\n{items}    keyFile: /k\n");
            let edited = with_external_endpoints(&text, &urls).unwrap();
            assert_eq!(external_endpoints(&edited), urls);
            let after = Vec::from_iter(after.iter().map(|it| format!("https://{it}")));
            assert_eq!(external_list(&edited, "httpEndpoints"), after, "{edited}");
        }
        let edited = with_external_endpoints(head, &urls).unwrap();
        assert!(!edited.contains("httpEndpoints"), "{edited}");
    }
}
