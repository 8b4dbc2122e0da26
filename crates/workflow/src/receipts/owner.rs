//! Determines which cluster a receipt belongs to, since a state directory may serve several.
//!
//! A receipt normally names its cluster. Those written by 0.1.0 don't, so they are matched by the
//! addresses in their steps, or else by the node names.

use std::collections::BTreeSet;
use std::net::IpAddr;

use etcdha_model::{EtcdUrl, Host};
use etcdha_steps::{Action, ClusterRecord, MakeLeaves, Receipt, Step, Target};
use serde_json::Value;

/// The cluster that a receipt belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The cluster that was asked about.
    This,
    /// No cluster: only CSRs, signatures and files in the operator's own directories.
    NoCluster,
    /// Another cluster; the text says which.
    Other(String),
}

/// Determines whether a receipt belongs to the cluster `asked`. One common address is enough: an
/// older cluster file may have had fewer members, and the cluster's name is arbitrary.
pub fn owner(receipt: &Receipt, asked: &ClusterRecord) -> Owner {
    let ours: BTreeSet<IpAddr> = asked.members.iter().map(|it| it.address).collect();
    if let Some(cluster) = &receipt.cluster {
        let mut members = cluster.members.iter();
        return if members.any(|member| ours.contains(&member.address)) {
            Owner::This
        } else {
            Owner::Other(cluster.name.clone())
        };
    }
    let steps: Vec<&Step> = receipt
        .plan
        .steps
        .iter()
        .filter(concerns_a_cluster)
        .collect();
    if steps.is_empty() {
        return Owner::NoCluster;
    }
    let addresses: BTreeSet<IpAddr> = steps.iter().flat_map(|step| addresses(step)).collect();
    if !addresses.is_empty() {
        return if addresses.is_disjoint(&ours) {
            Owner::Other(list(&addresses))
        } else {
            Owner::This
        };
    }
    let nodes: BTreeSet<String> = steps.iter().flat_map(|step| nodes(step)).collect();
    let is_ours = |name: &String| asked.members.iter().any(|it| it.name.as_str() == name);
    if nodes.is_empty() || nodes.iter().any(is_ours) {
        Owner::This
    } else {
        Owner::Other(list(&nodes))
    }
}

/// Whether a receipt belongs to another cluster. Always false if no cluster is declared.
pub fn is_for_other_cluster(receipt: &Receipt, asked: Option<&ClusterRecord>) -> bool {
    let whose = asked.map(|cluster| owner(receipt, cluster));
    matches!(whose, Some(Owner::Other(_)))
}

fn list<T: ToString>(items: &BTreeSet<T>) -> String {
    let items: Vec<_> = items.iter().map(ToString::to_string).collect();
    items.join(", ")
}

/// False for steps on the operator's own files, whatever names those contain.
fn concerns_a_cluster(step: &&Step) -> bool {
    match step.action {
        Action::MakeRequests(_)
        | Action::SignRequest(_)
        | Action::WriteCrl(_)
        | Action::CopyCrl(_)
        | Action::RemoveSegments(_)
        | Action::RemoveSnapshot(_)
        | Action::RemoveUpload(_)
        | Action::SetKernel(_) => false,
        Action::WriteFile(_)
        | Action::RemoveFile(_)
        | Action::RemoveDir(_)
        | Action::InstallProgram(_)
        | Action::FirstSnapshot(_)
        | Action::FirstSegment(_)
        | Action::SetService(_) => step.on != Target::Operator,
        _ => true,
    }
}

/// Every IP address that a step contains, bare or in a URL.
fn addresses(step: &Step) -> BTreeSet<IpAddr> {
    let mut found = BTreeSet::new();
    // An action is plain data, so it always serializes.
    collect(
        &serde_json::to_value(&step.action).unwrap_or_default(),
        &mut found,
    );
    found.retain(|address| !address.is_loopback() && !address.is_unspecified());
    found
}

fn collect(value: &Value, found: &mut BTreeSet<IpAddr>) {
    match value {
        Value::String(text) => {
            let of_url = || match text.parse::<EtcdUrl>().ok()?.host {
                Host::Ip(address) => Some(address),
                Host::Dns(_) => None,
            };
            found.extend(text.parse().ok().or_else(of_url));
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, found)),
        Value::Object(fields) => fields.values().for_each(|field| collect(field, found)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// The nodes that a step is for.
fn nodes(step: &Step) -> Vec<String> {
    match &step.action {
        Action::MakeLeaves(MakeLeaves { leaves }) => {
            leaves.iter().map(|leaf| leaf.node.clone()).collect()
        }
        _ => Vec::from_iter(step.on.node().map(str::to_owned)),
    }
}

#[cfg(test)]
mod tests {
    use etcdha_steps::{
        AddLearner, CopyCrl, FileExpectation, JoinTarget, MemberRecord, Plan, RemoveSnapshot,
        VerifyMembers, WriteFile,
    };
    use jiff::Timestamp;

    use super::*;

    fn cluster(name: &str, members: &[(&str, &str)]) -> ClusterRecord {
        let members = members.iter().map(|(name, address)| MemberRecord {
            name: name.parse().unwrap(),
            address: address.parse().unwrap(),
        });
        ClusterRecord {
            name: name.into(),
            members: members.collect(),
        }
    }

    fn receipt(on: &str, action: Action) -> Receipt {
        let step = Step::new(on, action);
        let plan = Plan {
            command: "member add".into(),
            headline: String::new(),
            steps: vec![step],
            checked: vec![],
            notes: vec![],
            ..Plan::default()
        };
        Receipt::new(plan, vec![], "/".into(), Timestamp::UNIX_EPOCH)
    }

    fn add(address: &str) -> Action {
        Action::AddLearner(AddLearner {
            member: JoinTarget {
                name: "m2".parse().unwrap(),
                peer_url: format!("https://{address}:2380").parse().unwrap(),
                client_url: format!("https://{address}:2379").parse().unwrap(),
            },
            listed: false,
            manifest: None,
        })
    }

    fn write(text: &str) -> Action {
        Action::WriteFile(WriteFile {
            what: "a file".into(),
            path: "/x".into(),
            mode: 0o600,
            contents: text.into(),
            expect: FileExpectation::Absent,
            starts: None,
        })
    }

    #[test]
    fn a_receipt_belongs_to_the_cluster_with_one_of_its_addresses() {
        let ours = cluster("prod", &[("m1", "10.0.0.1")]);
        let mut of_growth = receipt("all", add("10.9.0.2"));
        let grown = [("m1", "10.0.0.1"), ("m2", "10.9.0.2")];
        of_growth.cluster = Some(cluster("old", &grown));
        assert_eq!(owner(&of_growth, &ours), Owner::This);
        let other = [("m1", "10.9.0.1"), ("m2", "10.9.0.2")];
        of_growth.cluster = Some(cluster("prod", &other));
        assert_eq!(owner(&of_growth, &ours), Owner::Other("prod".into()));
    }

    #[test]
    fn a_receipt_that_names_no_cluster_is_judged_by_its_plan() {
        let ours = cluster("prod", &[("m1", "10.0.0.1"), ("m2", "10.0.0.2")]);
        let other = |text: &str| Owner::Other(text.into());
        // Hosts of two clusters may have the same names, but not the same addresses.
        assert_eq!(owner(&receipt("m2", add("10.0.0.2")), &ours), Owner::This);
        assert_eq!(
            owner(&receipt("m2", add("10.9.0.2")), &ours),
            other("10.9.0.2")
        );
        assert_eq!(owner(&receipt("m2", write("x")), &ours), Owner::This);
        assert_eq!(owner(&receipt("w7", write("x")), &ours), other("w7"));
        assert_eq!(owner(&receipt("here", write("x")), &ours), Owner::NoCluster);
        // Every host has that address.
        let behind_loopback = write("127.0.0.1");
        assert_eq!(owner(&receipt("w7", behind_loopback), &ours), other("w7"));
        let everywhere = Action::VerifyMembers(VerifyMembers::of(1));
        assert_eq!(owner(&receipt("all", everywhere), &ours), Owner::This);
    }

    #[test]
    fn snapshots_and_operator_files_belong_to_no_cluster() {
        let ours = cluster("prod", &[("m1", "10.0.0.1")]);
        let of_another = Action::RemoveSnapshot(RemoveSnapshot {
            path: etcdha_model::SnapshotLocation::Path("/b/10.9.0.1.db".into()),
            taken_at: Timestamp::UNIX_EPOCH,
        });
        let copy = Action::CopyCrl(CopyCrl {
            from: "/crl".into(),
            path: "/crl.pem".into(),
        });
        for action in [of_another, copy] {
            assert_eq!(owner(&receipt("here", action), &ours), Owner::NoCluster);
        }
        let mut mixed = receipt("here", write("10.9.0.1"));
        mixed.plan.steps.push(Step::new("m1", write("x")));
        assert_eq!(
            owner(&mixed, &ours),
            Owner::This,
            "what is here tells nothing"
        );
    }
}
