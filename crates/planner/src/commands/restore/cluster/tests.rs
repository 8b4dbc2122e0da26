//! Plans and refusals from facts alone.

mod access;
mod bootstrap_guard;
mod encrypted;
mod histories;
mod hosts;
mod later_nodes;

use etcdha_formats::snapshot::HashKv;
use etcdha_formats::snapshot::history::Relation;
use etcdha_formats::snapshot::restore::SnapshotSummary;
use etcdha_inventory::Inventory;
use etcdha_inventory::apiserver_manifest::{ApiserverManifest, FoundManifest, read_manifest};
use etcdha_inventory::restoring::*;
use etcdha_inventory::supervisor::{EtcdPod, EtcdUnit, FoundEtcd, MemberSupervisor};
use etcdha_model::{ClusterId, ClusterSpec, EtcdVersion, MemberId, Refusal, Revision};
use etcdha_steps::{
    Action, ApiserverTarget, CredentialFiles, DependsOn, OwnerIds, RestoreMark, Reversibility,
    StartPod, Step,
};

use super::*;

const FILE: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd:
  version: 3.5.16
members:
- {name: m1, address: 10.0.0.11, root: /m1}
- {name: m2, address: 10.0.0.12, root: /m2}
- {name: m3, address: 10.0.0.13, root: /m3}
";
const APISERVER: &str =
    include_str!("../../../../../../tests/data/manifests/apiserver-kubeadm-1.20.yaml");
const ETCD: &str = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: etcd\n  annotations:\n    a: b\n\
                    spec:\n  containers:\n  - name: etcd\n    command: [etcd]\n";
const ROOT: OwnerIds = OwnerIds { uid: 0, gid: 0 };
pub(crate) const REVISION: i64 = 5000;
pub(crate) const OLD: ClusterId = ClusterId(0xc1);

pub(crate) fn request() -> ClusterRestore {
    ClusterRestore {
        spec: ClusterSpec::parse(FILE).unwrap().spec,
        snapshot: "/backup/etcd.db".into(),
        backup: Default::default(),
        without: Vec::new(),
        bump: DEFAULT_BUMP,
        skip_hash_check: false,
        allow_newer: false,
        replace_running: false,
        from_other_cluster: false,
        last_writes: None,
        wait_seconds: 300,
    }
}

fn member(spec: &MemberSpec) -> ObservedMember {
    let pod = EtcdPod {
        path: "/etc/kubernetes/manifests/etcd.yaml".into(),
        mode: 0o600,
        text: ETCD.into(),
        name: Some(spec.name.to_string()),
        peer_urls: vec![format!("https://{}:2380", spec.address)],
        data_dir: Some("/var/lib/etcd".into()),
        ..EtcdPod::default()
    };
    ObservedMember {
        name: spec.name.clone(),
        root: spec.root().to_owned(),
        supervisor: Some(MemberSupervisor::Pod(FoundEtcd::One(Box::new(pod)))),
        client_url: format!("https://{}:2379", spec.address).parse().unwrap(),
        data: Some(ObservedData {
            data_dir: ObservedDir {
                path: "/var/lib/etcd".into(),
                occupancy: Occupancy::Empty,
                found: None,
                free_bytes: 1 << 30,
                device: 1,
            },
            wal_dir: None,
            is_mount: false,
            is_wal_mount: false,
            has_member: false,
            identity: None,
            is_log_blank: false,
            last_write: None,
            is_log_readable: false,
            v2_keys: Vec::new(),
            old_dirs: Vec::new(),
            staged_dirs: Vec::new(),
        }),
        owner: Ok(ROOT),
        writer: ROOT,
        mark: None,
    }
}

fn apiserver(spec: &MemberSpec) -> ObservedApiserver {
    let line = |line: &str| {
        if line.contains("--advertise-address=") {
            format!("    - --advertise-address={}\n", spec.address)
        } else {
            format!("{line}\n")
        }
    };
    let text: String = APISERVER.lines().map(line).collect();
    let settings = read_manifest(&text, spec).unwrap().unwrap();
    let target = ApiserverTarget {
        name: spec.name.clone(),
        url: settings.url.clone(),
        process: settings.process.clone(),
        credentials: CredentialFiles::Files {
            on: spec.name.to_string(),
            ca: "/etc/kubernetes/pki/ca.crt".into(),
            pair: None,
        },
    };
    ObservedApiserver {
        name: spec.name.clone(),
        root: spec.root().to_owned(),
        manifest: FoundManifest::One(Box::new(ApiserverManifest {
            path: "/etc/kubernetes/manifests/kube-apiserver.yaml".into(),
            mode: 0o600,
            text,
            settings,
        })),
        is_set_aside: false,
        encryption: FoundEncryption::None,
        retired_keys: RetiredKeys::default(),
        signers: [].into(),
        target: Some(target),
        ready: Err("refused".into()),
    }
}

/// Everything is lost: manifests are there, data is not, nobody answers.
pub(crate) fn observed(request: &ClusterRestore) -> Restoring {
    let first = REVISION + i64::try_from(request.bump).unwrap_or_default();
    let members: Vec<_> = request.members().collect();
    Restoring {
        snapshot: InspectedSnapshot {
            contents: Ok(ObservedSnapshot {
                summary: SnapshotSummary {
                    revision: REVISION,
                    stored_revision: REVISION,
                    entries: 17,
                    cluster_version: Some("3.5.0".into()),
                    used_bytes: 4096,
                    ..SnapshotSummary::default()
                },
                digest: Digest::Valid,
                sha256: "0123456789abcdef0123".into(),
            }),
            expected_hash: Some(HashKv {
                hash: 77,
                revision: first,
                compact_revision: first,
                current_revision: first,
                live_keys: Some(3),
            }),
            users: None,
        },
        origin: SnapshotOrigin {
            members: Vec::new(),
            has_same_address: true,
            relation: Relation::SameHistory,
            age_of_present_data: None,
            masters_with_other_ca: Vec::new(),
        },
        stored_values: [].into(),
        members: members.iter().map(|spec| member(spec)).collect(),
        apiservers: members.iter().map(|spec| apiserver(spec)).collect(),
        kubelets: Vec::new(),
        later_nodes: Vec::new(),
        running: Vec::new(),
        unreadable: Vec::new(),
        user: None,
        stray_apiservers: Vec::new(),
        kubeadm_lacks_state: false,
        rotated_master: None,
        has_retired_ca: false,
        undeclared: Vec::new(),
    }
}

pub(crate) fn running(
    name: &str,
    cluster_id: ClusterId,
    revision: i64,
    has_quorum: bool,
) -> RunningMember {
    RunningMember {
        name: name.parse().unwrap(),
        cluster_id,
        revision: Revision(revision),
        release: None,
        has_quorum,
        is_leader: false,
        kube_system: None,
    }
}

fn plan(request: &ClusterRestore, observed: &Restoring) -> Result<PlannedRestore, Refusal> {
    super::plan(request, &Inventory::default(), observed)
}

fn id(request: &ClusterRestore, observed: &Restoring) -> &'static str {
    plan(request, observed).unwrap_err().id.as_str()
}

fn step_lines(planned: &PlannedRestore) -> Vec<String> {
    let steps = planned.plan.steps.iter();
    steps
        .map(|step| format!("{} {}", step.on, step.action))
        .collect()
}

/// The facts after a plan was applied up to the verification, with the apiservers still set aside.
fn after_verification(request: &ClusterRestore) -> Restoring {
    let mut observed = observed(request);
    let done = plan(request, &observed).unwrap().cluster;
    for (member, restored) in observed.members.iter_mut().zip(&done.members) {
        let data = member.data.as_mut().unwrap();
        data.has_member = true;
        data.identity = Some((restored.id, done.cluster_id));
        member.mark = Some(RestoreMark {
            cluster_id: done.cluster_id,
            snapshot_sha256: done.snapshot_sha256.clone(),
            first_revision: done.first_revision,
            hash_kv: done.hash_kv,
            proven_at: jiff::Timestamp::UNIX_EPOCH,
            old_data: restored.before.clone(),
        });
        let name = restored.on.as_str();
        observed.running.push(running(
            name,
            done.cluster_id,
            done.first_revision + 9,
            true,
        ));
    }
    for apiserver in &mut observed.apiservers {
        apiserver.is_set_aside = true;
    }
    observed
}

/// `recover` applies the same steps, with the snapshot that it has built.
#[test]
fn the_plan_for_three_masters_is_unchanged() {
    let request = request();
    let planned = plan(&request, &observed(&request)).unwrap();
    insta::assert_snapshot!(step_lines(&planned).join("\n"));
}

#[test]
fn everything_that_can_fail_comes_before_the_first_stop() {
    let request = request();
    let planned = plan(&request, &observed(&request)).unwrap();
    let step_lines = step_lines(&planned);
    let kinds: Vec<&str> = step_lines
        .iter()
        .map(|word| word.split_once(' ').unwrap().1)
        .map(|what| what.split(' ').next().unwrap())
        .collect();
    let expected = "make make make set set set wait set set set wait verify swap swap swap put \
                    wait put wait put wait verify: put wait verify: put wait verify: put wait verify:";
    assert_eq!(kinds.join(" "), expected, "{step_lines:#?}");
    let notes = planned.plan.notes.join("\n");
    for word in ["no member answers", "clients list again", "1000005000"] {
        assert!(notes.contains(word), "{word}: {notes}");
    }
    assert_eq!(planned.cluster.first_revision, 1_000_005_000);
    assert_eq!(planned.cluster.hash_kv, 77);
}

/// Whether the engine starts a step only after an earlier one has ended.
fn waits_for(steps: &[Step], later: usize, earlier: usize) -> bool {
    let runs_alone = |step: &Step| step.depends_on == DependsOn::Everything;
    let begins_group = |step: &Step| step.depends_on == DependsOn::EarlierSteps;
    earlier < later
        && (steps[earlier].on == steps[later].on
            || steps[earlier..=later].iter().any(runs_alone)
            || steps[earlier + 1..=later].iter().any(begins_group))
}

#[test]
fn the_leader_stops_last_and_the_members_start_in_turn() {
    let request = request();
    let mut observed = observed(&request);
    observed.running = vec![RunningMember {
        is_leader: true,
        release: Some(EtcdVersion::new(3, 5, 16)),
        ..running("m1", ClusterId(1), 1, false)
    }];
    let steps = plan(&request, &observed).unwrap().plan.steps;
    let described = steps.iter().filter_map(|step| {
        let what = match &step.action {
            Action::StopPod(stop) if stop.old_data.is_some() => {
                format!("stop {:?}", stop.release.is_some())
            }
            Action::StartPod(start) if start.member.is_some() => "start".to_owned(),
            Action::WaitPeerPort(_) => "wait".to_owned(),
            _ => return None,
        };
        Some(format!("{} {what} {:?}", step.on.name(), step.depends_on))
    });
    insta::assert_snapshot!(Vec::from_iter(described).join("\n"), @r"
    m2 stop false EarlierSteps
    m3 stop false OwnHost
    m1 stop true Everything
    m2 start Everything
    m2 wait Everything
    m3 start Everything
    m3 wait Everything
    m1 start Everything
    ");
}

#[test]
fn in_no_kind_of_cluster_does_anything_stop_before_every_host_has_its_new_data() {
    let request = request();
    for (kinds, apiservers) in (0..27).flat_map(|kinds| [0, 1, 3].map(|count| (kinds, count))) {
        let mut observed = observed(&request);
        observed.apiservers.truncate(apiservers);
        for (member, divisor) in observed.members.iter_mut().zip([1, 3, 9]) {
            let kind = kinds / divisor % 3;
            let unit = EtcdUnit {
                peer_urls: plan::pod(member).unwrap().peer_urls.clone(),
                ..EtcdUnit::default()
            };
            if kind > 0 {
                member.supervisor = Some(MemberSupervisor::Service {
                    unit: "etcd".into(),
                    is_managed: kind == 1,
                    found: Some(Box::new(unit)),
                });
            }
        }
        let steps = plan(&request, &observed).unwrap().plan.steps;
        let (mut stages, mut stops) = (Vec::new(), Vec::new());
        for (index, step) in steps.iter().enumerate() {
            match &step.action {
                Action::StageData(_) => stages.push(index),
                Action::StopPod(_) | Action::StopService(_) => stops.push(index),
                Action::SetService(service) if !service.runs => stops.push(index),
                _ => {}
            }
        }
        assert_eq!((stages.len(), stops.len()), (3, 3 + apiservers));
        for stop in stops {
            let waits = stages.iter().all(|stage| waits_for(&steps, stop, *stage));
            assert!(waits, "kinds {kinds}, {apiservers} apiservers, step {stop}");
        }
        assert!(
            !waits_for(&steps, stages[2], stages[0]),
            "it copies in turn"
        );
    }
}

#[test]
fn a_running_cluster_with_v2_keys_is_replaced_only_on_request() {
    let mut request = request();
    let mut observed = observed(&request);
    observed.members[1].data.as_mut().unwrap().v2_keys = vec!["/service".into()];
    let is_announced = |request: &ClusterRestore, observed: &Restoring| {
        let notes = plan(request, observed).unwrap().plan.notes.join("\n");
        notes.contains("keys of the v2 API (/service) will be lost")
    };
    assert!(is_announced(&request, &observed));

    observed.running.push(running("m1", OLD, REVISION, true));
    let refusal = plan(&request, &observed).unwrap_err();
    assert_eq!(refusal.id.as_str(), "cluster-lives");
    assert!(refusal.what.contains("v2 API (/service)"), "{refusal:?}");
    request.replace_running = true;
    assert!(is_announced(&request, &observed));
}

#[test]
fn without_a_named_bump_a_restore_begins_beyond_an_earlier_one() {
    let mut request = request();
    assert_eq!(
        bump_after_earlier_restores(&observed(&request)),
        DEFAULT_BUMP
    );
    let mut restored = after_verification(&request);
    assert_eq!(bump_after_earlier_restores(&restored), DEFAULT_BUMP);
    for mark in restored
        .members
        .iter_mut()
        .flat_map(|member| &mut member.mark)
    {
        mark.snapshot_sha256 = "that of a recovery".into();
    }
    request.bump = bump_after_earlier_restores(&restored);
    assert_eq!(request.bump, 2 * DEFAULT_BUMP);
    // The same command, repeated, must not restore a second time.
    assert_eq!(
        bump_after_earlier_restores(&after_verification(&request)),
        request.bump
    );
}

#[test]
fn verification_is_the_first_irreversible_step() {
    let request = request();
    let steps = plan(&request, &observed(&request)).unwrap().plan.steps;
    let is_end = |action: &Action| matches!(action.reversibility(), Reversibility::Irreversible(_));
    let end = steps.iter().position(|step| is_end(&step.action)).unwrap();
    std::assert_matches!(steps[end].action, Action::ProveRestored(_));
    for step in &steps[end..] {
        let undo = step.action.reversibility();
        assert!(
            matches!(
                undo,
                Reversibility::Irreversible(_) | Reversibility::NotNeeded
            ),
            "{}",
            step.action
        );
    }
}

#[test]
fn restarted_pods_get_a_new_attempt_number_and_members_share_one_cluster() {
    let request = request();
    let planned = plan(&request, &observed(&request)).unwrap();
    let mut ids = Vec::new();
    for step in &planned.plan.steps {
        match &step.action {
            Action::StartPod(StartPod {
                contents, member, ..
            }) => {
                assert!(contents.contains("etcdha.dev/attempt: \"2\""), "{contents}");
                ids.extend(
                    member
                        .as_ref()
                        .map(|swap| (swap.member_id, swap.cluster_id)),
                );
            }
            Action::StageData(stage) => {
                assert_eq!(stage.order.first_revision, Some(1_000_005_000));
                let places = &stage.swap.data_dir;
                assert_eq!(stage.order.data_dir.path, places.new);
                assert_eq!(places.new.parent(), places.place.parent());
            }
            _ => {}
        }
    }
    assert_eq!(ids.len(), 3);
    assert!(
        ids.iter()
            .all(|(_, cluster)| *cluster == planned.cluster.cluster_id)
    );
    assert!(ids[0].0 != ids[1].0 && ids[1].0 != ids[2].0);
}

#[test]
fn a_mount_keeps_its_old_and_new_data_inside() {
    let request = request();
    let mut observed = observed(&request);
    observed.members[1].data.as_mut().unwrap().is_mount = true;
    let planned = plan(&request, &observed).unwrap();
    let before = &planned.cluster.members[1].before;
    assert!(before.starts_with("/var/lib/etcd/"), "{}", before.display());
    let before = &planned.cluster.members[0].before;
    assert!(
        !before.starts_with("/var/lib/etcd/"),
        "{}",
        before.display()
    );
}

#[test]
fn the_ids_depend_on_the_snapshot_the_bump_and_who_is_left_out() {
    let base = request();
    let id_of = |request: &ClusterRestore| {
        plan(request, &observed(request))
            .unwrap()
            .cluster
            .cluster_id
    };
    let bumped = ClusterRestore {
        bump: 2 * DEFAULT_BUMP,
        ..request()
    };
    let without = ClusterRestore {
        without: vec!["m3".parse().unwrap()],
        ..request()
    };
    assert_eq!(id_of(&base), id_of(&request()));
    assert_ne!(id_of(&base), id_of(&bumped));
    assert_ne!(id_of(&base), id_of(&without));
    let two = plan(&without, &observed(&without)).unwrap();
    let notes = two.plan.notes.join("\n");
    assert!(notes.contains("Two members vote") && notes.contains("Left out for good: m3"));
}

#[test]
fn a_running_cluster_is_replaced_only_on_request() {
    let mut request = request();
    let mut observed = observed(&request);
    observed
        .running
        .push(running("m2", OLD, REVISION + 900, true));
    let refusal = plan(&request, &observed).unwrap_err();
    assert_eq!(refusal.id.as_str(), "cluster-lives");
    assert!(
        refusal
            .what
            .contains("900 revisions after the snapshot would be lost")
    );
    request.replace_running = true;
    let replacement = plan(&request, &observed).unwrap().plan.replacement;
    let loss = replacement.unwrap().loss.unwrap();
    assert_eq!(loss, "900 revisions after the snapshot");

    // Without a quorum nobody can use it.
    request.replace_running = false;
    observed.running[0].has_quorum = false;
    plan(&request, &observed).unwrap();
    // A member that lost its data bootstraps an empty cluster by itself.
    observed.running[0] = running("m1", OLD, 3, true);
    observed.origin.relation = Relation::BeforeEmptyStart;
    plan(&request, &observed).unwrap();
}

#[test]
fn undeclared_members_must_be_given_up_by_name_and_be_down() {
    let mut request = request();
    let mut observed = observed(&request);
    let undeclared = |name: &str, answers_at: Option<&str>| UndeclaredMember {
        name: name.into(),
        known_by: "the snapshot".into(),
        answers_at: answers_at.map(str::to_owned),
    };
    observed.undeclared = vec![undeclared("m4", None), undeclared("m5", None)];
    request.replace_running = true;
    let refusal = plan(&request, &observed).unwrap_err();
    assert_eq!(refusal.id.as_str(), "members-unnamed");
    assert!(refusal.what.starts_with("m4, m5 belong to this cluster"));
    assert!(
        refusal.fix.ends_with("--without m4 --without m5"),
        "{}",
        refusal.fix
    );

    request.without = vec!["m4".parse().unwrap()];
    let refusal = plan(&request, &observed).unwrap_err();
    assert!(refusal.what.starts_with("m5 belongs"), "{}", refusal.what);

    request.without = vec!["m4".parse().unwrap(), "m5".parse().unwrap()];
    assert_eq!(unknown_left_out(&request, &observed), None);
    plan(&request, &observed).unwrap();
    observed.undeclared[1] = undeclared("m5", Some("https://10.0.0.15:2379"));
    let refusal = plan(&request, &observed).unwrap_err();
    assert_eq!(refusal.id.as_str(), "left-out-lives");

    request.without.push("m6".parse().unwrap());
    assert_eq!(
        unknown_left_out(&request, &observed).unwrap().as_str(),
        "m6"
    );
}

#[test]
fn two_running_clusters_are_never_merged_implicitly() {
    let mut request = request();
    let mut observed = observed(&request);
    request.replace_running = true;
    observed.running = vec![
        running("m1", OLD, 900, true),
        running("m2", ClusterId(7), 900, true),
    ];
    let refusal = plan(&request, &observed).unwrap_err();
    assert_eq!(refusal.id.as_str(), "two-clusters");
    // One that lost its data and bootstrapped an empty cluster, and one that nobody can use.
    observed.running[1].revision = Revision(1);
    plan(&request, &observed).unwrap();
    observed.running[1] = running("m2", ClusterId(7), 900, false);
    plan(&request, &observed).unwrap();
}

#[test]
fn revisions_that_were_handed_out_are_never_handed_out_again() {
    let mut request = request();
    let mut observed = observed(&request);
    request.replace_running = true;
    observed.running = vec![running("m2", OLD, REVISION + 1_000_000_000, false)];
    let refusal = plan(&request, &observed).unwrap_err();
    assert_eq!(refusal.id.as_str(), "bump-too-small");
    assert!(
        refusal.fix.contains("--bump-revision 1002000000"),
        "{}",
        refusal.fix
    );
}

#[test]
fn once_verified_only_what_is_missing_is_planned_and_no_data_is_swapped() {
    let request = request();
    let mut observed = after_verification(&request);
    let planned = plan(&request, &observed).unwrap();
    let touches = |action: &Action| {
        matches!(
            action,
            Action::StageData(_) | Action::SwapData(_) | Action::StopPod(_)
        )
    };
    assert!(!planned.plan.steps.iter().any(|step| touches(&step.action)));
    assert_eq!(
        planned.plan.steps.len(),
        1 + 3 * 3,
        "{:?}",
        step_lines(&planned)
    );

    for apiserver in &mut observed.apiservers {
        (apiserver.is_set_aside, apiserver.ready) = (false, Ok(()));
    }
    let planned = plan(&request, &observed).unwrap();
    assert!(planned.plan.is_empty(), "{:?}", step_lines(&planned));
    assert_eq!(planned.verified_at, Some(jiff::Timestamp::UNIX_EPOCH));

    // No member responds at the moment, which is no reason to start over.
    observed.running.clear();
    let planned = plan(&request, &observed).unwrap();
    assert!(!planned.plan.steps.iter().any(|step| touches(&step.action)));
}

#[test]
fn data_lost_after_verification_is_not_restored_again() {
    let request = request();
    let mut observed = after_verification(&request);
    observed.members[2].data.as_mut().unwrap().has_member = false;
    let refusal = plan(&request, &observed).unwrap_err();
    assert_eq!(refusal.id.as_str(), "restored-before");
    assert!(
        refusal.fix.contains("--bump-revision 2000000000"),
        "{}",
        refusal.fix
    );
    // All of it lost, and all marks but one.
    for member in &mut observed.members {
        member.data.as_mut().unwrap().has_member = false;
    }
    observed.running.clear();
    observed.members[0].mark = None;
    observed.members[1].mark = None;
    assert_eq!(id(&request, &observed), "restored-before");
    // The next bump is another cluster.
    let next = ClusterRestore {
        bump: 2 * DEFAULT_BUMP,
        ..self::request()
    };
    observed.snapshot = self::observed(&next).snapshot;
    plan(&next, &observed).unwrap();
}

#[test]
fn an_older_snapshot_begins_beyond_what_an_earlier_restore_has_handed_out() {
    let request = request();
    let mut observed = after_verification(&request);
    observed.running.clear();
    // Another snapshot, older than the restored one.
    if let Ok(contents) = &mut observed.snapshot.contents {
        contents.sha256 = "fedcba98765432100123".into();
        contents.summary.revision = REVISION - 1000;
    }
    let expected_hash = observed.snapshot.expected_hash.as_mut().unwrap();
    expected_hash.current_revision -= 1000;
    let refusal = plan(&request, &observed).unwrap_err();
    assert_eq!(refusal.id.as_str(), "bump-too-small");
    assert!(
        refusal.fix.contains("--bump-revision 2000001000"),
        "{}",
        refusal.fix
    );
    // One that was taken after that restore has seen its revisions.
    if let Ok(contents) = &mut observed.snapshot.contents {
        contents.summary.revision = REVISION + 1_000_000_100;
    }
    plan(&request, &observed).unwrap();
}

#[test]
fn a_run_killed_before_verification_is_planned_in_full_again() {
    let request = request();
    let mut observed = after_verification(&request);
    for member in &mut observed.members {
        member.mark = None;
    }
    // The members serve and the apiservers are set aside: only the verification is missing, so a
    // rollback is still possible.
    let planned = plan(&request, &observed).unwrap();
    let whole = plan(&request, &self::observed(&request)).unwrap();
    assert_eq!(planned.plan.steps.len(), whole.plan.steps.len());
}

#[test]
fn hosts_that_are_not_ready_are_refused() {
    let pod_of = |observed: &mut Restoring, change: fn(&mut EtcdPod)| {
        if let Some(MemberSupervisor::Pod(FoundEtcd::One(pod))) =
            &mut observed.members[1].supervisor
        {
            change(pod);
        }
    };
    type Disturb = Box<dyn Fn(&mut Restoring)>;
    let cases: Vec<(&str, Disturb)> = vec![
        (
            "host-root-missing",
            Box::new(|o| o.members[1].supervisor = None),
        ),
        (
            "etcd-manifest-missing",
            Box::new(|o| o.members[1].supervisor = Some(MemberSupervisor::Pod(FoundEtcd::None))),
        ),
        (
            "etcd-manifest-ambiguous",
            Box::new(|o| {
                o.members[1].supervisor = Some(MemberSupervisor::Pod(FoundEtcd::Several(vec![])));
            }),
        ),
        (
            "etcd-manifest-differs",
            Box::new(move |o| pod_of(o, |pod| pod.name = Some("other".into()))),
        ),
        (
            "etcd-manifest-differs",
            Box::new(move |o| pod_of(o, |pod| pod.peer_urls.clear())),
        ),
        (
            "file-not-in-pod",
            Box::new(move |o| pod_of(o, |pod| pod.missing = vec!["--cert-file=/x".into()])),
        ),
        (
            "hosts-share-root",
            Box::new(|o| o.members[1].root = "/m1".into()),
        ),
        (
            "apiserver-unverifiable",
            Box::new(|o| o.apiservers[1].target = None),
        ),
        (
            "apiserver-manifest-ambiguous",
            Box::new(|o| o.apiservers[1].manifest = FoundManifest::Several(vec![])),
        ),
        (
            "disk-space",
            Box::new(|o| o.members[1].data.as_mut().unwrap().data_dir.free_bytes = 1 << 20),
        ),
        (
            "user-unknown",
            Box::new(|o| o.members[1].owner = Err("user etcd".into())),
        ),
        (
            "data-dir-occupied",
            Box::new(|o| {
                let data = o.members[1].data.as_mut().unwrap();
                data.has_member = true;
                data.identity = Some((MemberId(1), OLD));
                let request = request();
                let planned = plan(&request, &observed(&request)).unwrap();
                data.old_dirs = vec![planned.cluster.members[1].before.clone()];
            }),
        ),
    ];
    let request = request();
    for (expected, disturb) in cases {
        let mut observed = observed(&request);
        disturb(&mut observed);
        assert_eq!(id(&request, &observed), expected);
    }
}

#[test]
fn whoever_is_left_out_must_be_gone() {
    let without = ClusterRestore {
        without: vec!["m3".parse().unwrap()],
        ..request()
    };
    let mut observed = observed(&without);
    observed.stray_apiservers = vec!["m3".parse().unwrap()];
    assert_eq!(id(&without, &observed), "left-out-lives");
    observed.stray_apiservers.clear();
    observed.running = vec![running("m3", OLD, 1, false)];
    assert_eq!(id(&without, &observed), "left-out-lives");
}

#[test]
fn an_apiserver_of_another_etcd_is_refused_and_a_newer_snapshot_too() {
    let mut request = request();
    let mut seen = observed(&request);
    if let FoundManifest::One(manifest) = &mut seen.apiservers[0].manifest {
        manifest.settings.etcd.dial = vec!["https://10.9.9.9:2379".parse().unwrap()];
    }
    assert_eq!(id(&request, &seen), "no-etcd-servers");
    request.spec.etcd.version = EtcdVersion::new(3, 4, 23);
    assert_eq!(id(&request, &observed(&request)), "snapshot-newer");
}
