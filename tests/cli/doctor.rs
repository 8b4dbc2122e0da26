//! `doctor --from`, and the command lines that findings advise.

use std::fs;
use std::path::Path;

use etcdha::cli::tree;
use etcdha_model::request::{FrontEndRequest, Query, SetupRequest, SnapshotRequest};
use etcdha_planner::request::{
    AddRequest, Backup, RemoveRequest, RepairRequest, RepointRequest, ServerSelection,
    WorkflowRequest,
};
use etcdha_planner::{Command, PromoteRequest, ReleaseRequest, Request};

use crate::harness::Sandbox;

fn inventory(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/inventories");
    fs::read_to_string(directory.join(name).with_extension("json")).unwrap()
}

/// A master and a worker whose scheduler's manifest was deleted, as this release first saved them.
fn saved() -> String {
    inventory("scheduler-deleted")
}

fn examine(text: &str) -> String {
    let sandbox = Sandbox::with_state();
    sandbox.file("saved.json", text);
    sandbox.run("doctor --from saved.json").all()
}

#[test]
fn a_saved_inventory_is_examined_without_its_cluster() {
    let found = examine(&saved());
    assert!(
        found.contains("kube-scheduler") && found.contains("[manifest-missing]"),
        "{found}"
    );
    let from_windows = format!("\u{feff}{}", saved().replace('\n', "\r\n"));
    assert_eq!(examine(&from_windows), found);
}

/// The apiserver still has another cluster's CA in memory, and the CA's key has been deleted.
#[test]
fn a_rejected_certificate_is_not_blamed_on_the_balancer() {
    let found = examine(&inventory("ca-key-deleted"));
    assert!(
        found.contains("m1: /etc/kubernetes/pki/ca.key does not exist"),
        "{found}"
    );
    assert!(
        found.contains("fix: the apiserver rejects their certificates"),
        "{found}"
    );
    assert!(
        !found.contains("load balancer or") && !found.contains("firewalls"),
        "{found}"
    );
}

#[test]
fn an_apiserver_that_answers_with_an_error_is_not_blamed_on_a_firewall() {
    let rejected = r#""rejected": "/livez answers 401""#;
    let unready = r#""unready": "/livez answers 500 (not ok: etcd)""#;
    let found = examine(&inventory("ca-key-deleted").replace(rejected, unready));
    assert!(found.contains("fix: the request has reached"), "{found}");
    assert!(!found.contains("firewalls"), "{found}");
}

#[test]
fn a_host_is_not_to_be_renamed_after_another_clusters_certificate() {
    let found = examine(&inventory("kubelet-certificate-of-another-cluster"));
    let first = found.split("\n\n").nth(1).unwrap();
    assert!(
        first.contains("w1: /var/lib/kubelet/pki/kubelet-client-current.pem"),
        "{found}"
    );
    assert!(!found.contains("kubelet-renamed"), "{found}");
}

#[test]
fn another_file_gets_one_error_that_says_what_was_found() {
    let saved = saved();
    for (text, reason) in [
        ("", "not JSON"),
        (&saved[..saved.len() / 2], "not JSON"),
        (r#"{"kind": "DoctorReport"}"#, "DoctorReport"),
        (&saved.replace("\"hosts\": [", "\"hosts\": [1,"), "invalid"),
    ] {
        let said = examine(text);
        assert!(
            said.contains("saved.json") && said.contains(reason),
            "{said}"
        );
    }
}

#[test]
fn every_kind_of_advice_is_a_valid_command_line() {
    let names = || vec!["m1".parse().unwrap()];
    let release = |is_downgrade| {
        Request::ChangeRelease(ReleaseRequest {
            to: "3.5.30".parse().unwrap(),
            is_downgrade,
            image: Some("etcd:3.5.30".to_owned()),
            binary: Some("/opt/etcd".to_owned()),
        })
    };
    let promotion = PromoteRequest {
        max_lag: 5,
        allow_two: true,
        ignore_lint: vec!["M069".to_owned()],
        ..PromoteRequest::new("m1")
    };
    let pausing = [
        Request::Restart { names: names() },
        Request::ApplySettings { names: names() },
        Request::Defragment {
            names: names(),
            always: true,
        },
        Request::EndNospace,
        release(false),
        release(true),
    ];
    let others = [
        Request::MoveLeader {
            to: Some("m1".to_owned()),
        },
        Request::Promote(promotion),
        Request::Add(AddRequest::new(names())),
        Request::Remove(RemoveRequest {
            keep_apiservers: true,
            ..RemoveRequest::new("m1")
        }),
        Request::Clean(RemoveRequest::new("m1")),
        Request::Replace {
            old: "m1".parse().unwrap(),
            new: "m2".parse().unwrap(),
        },
        Request::Repoint(RepointRequest::new(ServerSelection::All)),
    ];
    let repair = Request::Repair(RepairRequest {
        names: names(),
        set_aside: true,
    });
    let others = others.into_iter().chain(workflows()).chain([repair]);
    let pausing = pausing.map(|request| (request, true));
    for (request, allow_quorum_risk) in pausing
        .into_iter()
        .chain(others.map(|request| (request, false)))
    {
        let command = Command {
            request,
            allow_quorum_risk,
        };
        let words = [vec!["etcdha".to_owned()], command.arguments()].concat();
        let parsed = tree().try_get_matches_from(words);
        parsed.unwrap_or_else(|error| panic!("{command}: {error}"));
    }
}

fn workflows() -> Vec<Request> {
    let backup = Backup::with_files;
    vec![
        WorkflowRequest::Apply.into(),
        WorkflowRequest::RestoreFiles(None).into(),
        WorkflowRequest::RestoreFiles(Some(backup())).into(),
        WorkflowRequest::restore_over_running(backup()).into(),
        WorkflowRequest::recover_without(&["m1", "m2"]).into(),
        SnapshotRequest::MakeKey.into(),
        SnapshotRequest::EncryptBackups.into(),
        WorkflowRequest::UpdateMember {
            name: "m1".parse().unwrap(),
            address: None,
        }
        .into(),
        SnapshotRequest::Save("rescued.db".to_owned()).into(),
        SnapshotRequest::InstallSchedule { is_declared: true }.into(),
        SnapshotRequest::InstallSchedule { is_declared: false }.into(),
        SnapshotRequest::RecordDrill {
            metrics_file: "drill.prom".to_owned(),
        }
        .into(),
        FrontEndRequest::INSTALL.into(),
        FrontEndRequest::Check.into(),
        WorkflowRequest::UploadConfig.into(),
        WorkflowRequest::EnableTls { close_plain: true }.into(),
        SetupRequest::RequestCertificates { all: true }.into(),
        Query::CheckCertificates.into(),
        SetupRequest::WriteKubeconfig.into(),
        SetupRequest::Discover.into(),
        Query::Doctor.into(),
        Query::Status.into(),
        WorkflowRequest::Resume.into(),
        WorkflowRequest::Undo.into(),
        WorkflowRequest::Abandon.into(),
    ]
}
