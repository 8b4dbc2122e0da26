//! The JSON of etcd's v2 store after a restore, which holds only the members.
//!
//! 3.4 and 3.5 take their membership from here, and 3.6 requires it to be present. The output is
//! byte for byte what etcdutl 3.4 and 3.5 write, including the history of the events that created
//! the members (etcd's `server/etcdserver/api/v2store`); 3.6 counts one more failed read.

use super::bootstrap::{BootstrapCluster, BootstrapMember};
use super::go_json;

/// The capacity of the event ring; etcd requires the list to have exactly this many slots.
const EVENTS: usize = 1000;

/// Go's zero time: never expires.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The store's statistics; only creations have happened.
const COUNTERS: [&str; 16] = [
    "getsSuccess",
    "getsFail",
    "setsSuccess",
    "setsFail",
    "deleteSuccess",
    "deleteFail",
    "updateSuccess",
    "updateFail",
    CREATED,
    "createFail",
    "compareAndSwapSuccess",
    "compareAndSwapFail",
    "compareAndDeleteSuccess",
    "compareAndDeleteFail",
    "expireCount",
    "watchers",
];

const CREATED: &str = "createSuccess";

/// Builds the store with the initial members.
pub(super) fn bootstrap_store(bootstrap: &BootstrapCluster) -> String {
    let count = bootstrap.index();
    let numbered = || (1..).zip(bootstrap.members());
    // A directory's children are sorted by name, which differs from sorting by id.
    let mut nodes: Vec<_> = numbered()
        .map(|(index, member)| (member.hex_id(), member_node(index, member)))
        .collect();
    nodes.sort();
    let members = directory("/0/members", first_index(count), &nodes);
    let zero = directory("/0", 0, &[("members".to_owned(), members)]);
    let one = directory("/1", 0, &[]);
    let root = directory("/", 0, &[("0".to_owned(), zero), ("1".to_owned(), one)]);
    let events = numbered().map(|(index, member)| event(index, member));
    let empty = std::iter::repeat_with(|| "null".to_owned());
    let events: Vec<_> = events.chain(empty).take(EVENTS).collect();
    let stats = COUNTERS.map(|name| {
        let number = if name == CREATED { count } else { 0 };
        format!(r#""{name}":{number}"#)
    });
    let queue = format!(
        r#"{{"Events":[{}],"Size":{count},"Front":0,"Back":{count},"Capacity":{EVENTS}}}"#,
        events.join(",")
    );
    let history = format!(
        r#"{{"Queue":{queue},"StartIndex":{},"LastIndex":{count}}}"#,
        first_index(count)
    );
    format!(
        r#"{{"Root":{root},"WatcherHub":{{"EventHistory":{history}}},"CurrentIndex":{count},"Stats":{{{}}},"CurrentVersion":2}}"#,
        stats.join(",")
    )
}

/// The index of the first member, or 0 if there is none.
fn first_index(count: u64) -> u64 {
    count.min(1)
}

fn member_path(member: &BootstrapMember) -> String {
    format!("/0/members/{}", member.hex_id())
}

fn attributes(member: &BootstrapMember) -> String {
    go_json::string(&format!(
        r#"{{"peerURLs":{}}}"#,
        go_json::strings(&member.peer_urls)
    ))
}

fn member_node(index: u64, member: &BootstrapMember) -> String {
    let path = member_path(member);
    let leaf = node(
        &format!("{path}/raftAttributes"),
        index,
        &attributes(member),
        "null",
    );
    directory(&path, index, &[("raftAttributes".to_owned(), leaf)])
}

fn directory(path: &str, index: u64, children: &[(String, String)]) -> String {
    let children: Vec<_> = children
        .iter()
        .map(|(name, node)| format!(r#""{name}":{node}"#))
        .collect();
    // No children at all would make it a leaf.
    node(path, index, r#""""#, &format!("{{{}}}", children.join(",")))
}

fn node(path: &str, index: u64, value: &str, children: &str) -> String {
    format!(
        r#"{{"Path":"{path}","CreatedIndex":{index},"ModifiedIndex":{index},"ExpireTime":"{NEVER}","Value":{value},"Children":{children}}}"#
    )
}

fn event(index: u64, member: &BootstrapMember) -> String {
    format!(
        r#"{{"action":"create","node":{{"key":"{}/raftAttributes","value":{},"modifiedIndex":{index},"createdIndex":{index}}}}}"#,
        member_path(member),
        attributes(member)
    )
}
