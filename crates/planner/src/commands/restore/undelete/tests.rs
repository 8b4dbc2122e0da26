use etcdha_formats::snapshot::objects::{ObjectSummary, Owner, Unreadable};
use etcdha_inventory::undeleting::{EarlierObject, LiveObject};
use etcdha_model::kubernetes::ApiResource;
use etcdha_steps::ObjectOperation;
use serde_json::json;

use super::*;

/// An object's UID is its kind. Each is given as its version, its kind, and the kind of its owner.
fn facts(objects: &[(&str, &str, &str)]) -> Objects {
    let mut facts = Objects::default();
    for &(version, kind, owner) in [("v1", "Namespace", "")].iter().chain(objects) {
        let is_namespaced = kind != "Namespace";
        let of_owner = objects.iter().find(|it| it.1 == owner);
        let owner = of_owner.map(|&(version, kind, _)| Owner {
            api_version: version.into(),
            kind: kind.into(),
            name: "shop".into(),
            uid: kind.into(),
            controller: Some(true),
            block_owner_deletion: None,
        });
        let summary = ObjectSummary {
            id: ObjectId::new(
                version,
                kind,
                if is_namespaced { "shop" } else { "" },
                "shop",
            ),
            api_version: version.into(),
            uid: kind.into(),
            owners: Vec::from_iter(owner),
            ..ObjectSummary::default()
        };
        facts.earlier.push(EarlierObject {
            summary,
            is_named: true,
            ..EarlierObject::default()
        });
        facts.resources.push(ApiResource {
            api_version: version.into(),
            kind: kind.into(),
            is_namespaced,
            ..ApiResource::default()
        });
    }
    facts
}

const SHOP: [(&str, &str, &str); 7] = [
    ("example.com/v1", "Widget", ""),
    ("v1", "ConfigMap", "Widget"),
    ("v1", "Secret", "Widget"),
    ("apps/v1", "Deployment", "Widget"),
    ("apps/v1", "ReplicaSet", "Deployment"),
    ("v1", "Pod", "ReplicaSet"),
    ("v1", "PersistentVolumeClaim", "Pod"),
];

fn planned(facts: &Objects) -> Planned {
    plan(&Undelete::default(), Vec::new(), facts)
}

fn lines(planned: &Planned) -> Vec<String> {
    let steps = planned.plan.steps.iter().map(|it| it.action.to_string());
    Vec::from_iter(steps.map(|it| it.rsplit_once(' ').unwrap().0.to_owned()))
}

/// Applies the first steps, as far as the next plan can tell.
fn simulate(facts: &mut Objects, planned: &Planned, steps: usize) {
    for (step, batch) in planned.plan.steps.iter().zip(&planned.batches).take(steps) {
        let Action::RestoreObjects(step) = &step.action else {
            panic!("{step:?}");
        };
        for write in batch {
            let is_created = step.operation == ObjectOperation::Create;
            assert_eq!(
                facts.live.contains_key(&write.id),
                !is_created,
                "{}",
                write.id
            );
            let finish = write.finish.clone().unwrap_or_default();
            for owner in write
                .owners
                .iter()
                .filter(|_| !is_created || !finish.adds_owners)
            {
                assert!(
                    facts.live.contains_key(&facts.owner_id(owner, "shop")),
                    "{}",
                    write.id
                );
            }
            let live = LiveObject {
                is_unfinished: is_created && finish.is_last,
                ..LiveObject::default()
            };
            facts.live.insert(write.id.clone(), live);
        }
    }
}

#[test]
fn owners_come_first_unless_their_dependent_holds_data() {
    let expected = [
        "create Namespace",
        "create Secret",
        "create Widget",
        "create ConfigMap",
        "create Deployment",
        "create ReplicaSet",
        "complete Deployment",
        "complete Secret",
        "complete Namespace",
    ];
    assert_eq!(lines(&planned(&facts(&SHOP))), expected);
}

#[test]
fn after_a_kill_at_any_step_the_next_run_does_the_rest() {
    let whole = planned(&facts(&SHOP));
    for done in 0..=whole.batches.len() {
        let mut facts = facts(&SHOP);
        simulate(&mut facts, &whole, done);
        let rest = planned(&facts);
        let sorted = |lines: &[String]| std::collections::BTreeSet::from_iter(lines.to_vec());
        assert_eq!(sorted(&lines(&rest)), sorted(&lines(&whole)[done..]));
        for write in rest
            .batches
            .iter()
            .flatten()
            .filter(|it| it.id.kind == "Secret")
        {
            assert!(write.finish.as_ref().unwrap().adds_owners, "after {done}");
        }
        simulate(&mut facts, &rest, usize::MAX);
        assert!(planned(&facts).plan.is_empty());
    }
}

#[test]
fn objects_that_own_each_other_come_back() {
    let mut facts = facts(&[("a.b/v1", "Hen", "Egg"), ("a.b/v1", "Egg", "Hen")]);
    let whole = planned(&facts);
    simulate(&mut facts, &whole, usize::MAX);
    assert_eq!(facts.live.len(), 3);
}

#[test]
fn what_can_not_come_back_is_named_and_counted() {
    let mut facts = facts(&SHOP);
    facts.resources.retain(|it| it.kind != "Widget");
    let keys = vec!["/registry/secrets/shop/a".to_owned()];
    facts
        .unreadable
        .insert(Unreadable::Kms("kms:v2:vault".into()), keys);
    let planned = planned(&facts);
    let notes = planned.plan.notes.join("\n");
    assert_eq!(planned.lost, 2);
    assert!(
        notes.contains("(kms:v2:vault): /registry/secrets/shop/a."),
        "{notes}"
    );
    assert!(notes.contains("no definition of Widget"), "{notes}");
    let owners = planned.batches.iter().flatten().flat_map(|it| &it.owners);
    assert_eq!(Vec::from_iter(owners.map(|it| &it.kind)), ["Deployment"]);
}

#[test]
fn a_difference_shows_no_secret() {
    let now = json!({"data": {"a": "new", "b": "new"}, "status": {"x": 1}});
    let earlier = json!({"data": {"a": "old", "c": "old"}});
    let expected = ["data.a changes", "data.b is removed", "data.c is added"];
    assert_eq!(changed_fields(&now, &earlier, true), expected);
    assert_eq!(
        changed_fields(&now, &earlier, false)[0],
        r#"data.a: "new" -> "old""#
    );
    assert_eq!(
        changed_value(br#"{"a":12}"#, br#"{"a":3}"#),
        "8 B -> 7 B, with changes in a"
    );
}

#[test]
fn a_claim_without_its_volume_counts_as_a_loss() {
    let mut facts = facts(&[("v1", "PersistentVolumeClaim", "")]);
    assert_eq!(planned(&facts).lost, 0);
    facts.earlier[1].summary.details = json!({"spec": {"volumeName": "gone"}});
    assert_eq!(planned(&facts).lost, 1);
}

#[test]
fn a_workload_that_exists_must_be_ready_too() {
    let mut facts = facts(&[("apps/v1", "StatefulSet", "")]);
    facts.earlier[1].summary.details = json!({"status": {"readyReplicas": 2}});
    let first = planned(&facts);
    simulate(&mut facts, &first, usize::MAX);
    let [expected] = &planned(&facts).expectations[..] else {
        panic!("the second run checks nothing");
    };
    let with = |replicas| json!({"spec": {"replicas": replicas}, "status": {"readyReplicas": 1}});
    assert_eq!(
        expected.unmet(&with(3)).unwrap(),
        "1 of its 2 pods are ready"
    );
    assert_eq!(expected.unmet(&with(1)), None);
}
