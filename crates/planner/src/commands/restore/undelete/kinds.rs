//! What the few kinds need that would not work if they were created as they were stored.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use etcdha_formats::snapshot::objects::ObjectSummary;
use etcdha_inventory::undeleting::Objects;
use etcdha_model::kubernetes::ObjectId;
use etcdha_steps::{Finish, ObjectWrite};
use serde_json::{Value, json};

use super::{Expectation, Notes};

pub(super) const LEFT_TO_CONTROLLER: &str = "These are left to their controllers";

const TOKEN: &str = "kubernetes.io/service-account-token";

/// A controller binds a claim with these to nothing but the UID in its volume.
const BINDING: [&str; 2] = [
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
];

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn namespace_id(name: &str) -> ObjectId {
    ObjectId::new("v1", "Namespace", "", name)
}

fn volume_of(claim: &ObjectSummary) -> Option<ObjectId> {
    let name = claim.details["spec"]["volumeName"].as_str()?;
    Some(ObjectId::new("v1", "PersistentVolume", "", name))
}

fn keeps_data(volume_spec: &Value) -> bool {
    volume_spec["persistentVolumeReclaimPolicy"] == "Retain"
}

/// Returns the objects without which this one can't be created or used.
pub(super) fn needs(object: &ObjectSummary) -> impl Iterator<Item = ObjectId> {
    [namespace_id(&object.id.namespace)]
        .into_iter()
        .chain(volume_of(object))
}

pub(super) fn is_controlled_pod(object: &ObjectSummary) -> bool {
    object.id.is("", "Pod") && object.controller().is_some()
}

/// The `spec` of these can't be changed, or belongs to a controller.
pub(super) fn can_be_replaced(object: &ObjectSummary) -> bool {
    let is_fixed = matches!(
        (object.id.group.as_str(), object.id.kind.as_str()),
        (
            "",
            "Pod" | "PersistentVolume" | "PersistentVolumeClaim" | "Endpoints"
        ) | ("batch", "Job")
            | ("apps", "ControllerRevision")
            | ("coordination.k8s.io", "Lease")
    );
    let is_revision = object.id.is("apps", "ReplicaSet") && object.controller().is_some();
    !(is_fixed || is_revision || object.is_derived || object.details["type"] == TOKEN)
}

/// A Service keeps the addresses that it has now.
pub(super) fn patch_for_replacement(object: &ObjectSummary) -> Value {
    if object.id.is("", "Service") && object.details["spec"]["clusterIP"] != "None" {
        json!({"spec": {"clusterIP": null, "clusterIPs": null}})
    } else {
        json!({})
    }
}

pub(super) fn why_not_served(object: &ObjectSummary) -> String {
    if object.id.group == "apiextensions.k8s.io" {
        return "These are stored in a form that the API does not accept. Apply them again"
            .to_owned();
    }
    format!(
        "These can't come back, because the cluster has no definition of {} in {}. Apply it, and run \
         this again",
        object.id.kind, object.api_version
    )
}

/// Returns the first round in which an object may be created.
pub(super) fn rank(object: &ObjectSummary) -> usize {
    match (object.id.group.as_str(), object.id.kind.as_str()) {
        ("", "Namespace" | "PersistentVolume") => 0,
        // A quota rejects everything until its controller has counted what exists.
        ("", "ResourceQuota") => 100,
        // It would be deleted before its ServiceAccount.
        ("", "Secret") if object.details["type"] == TOKEN => 2,
        ("", "Pod" | "ReplicationController") => 2,
        ("" | "networking.k8s.io" | "rbac.authorization.k8s.io", _) => 1,
        _ => 2,
    }
}

pub(super) fn expectation(
    object: &ObjectSummary,
    write: &ObjectWrite,
    must_be_bound: bool,
) -> Option<Expectation> {
    let ready_pods = ready_pods(&object.details);
    (ready_pods > 0 || must_be_bound).then(|| Expectation {
        id: write.id.clone(),
        path: write.path.clone(),
        ready_pods,
    })
}

fn ready_pods(workload: &Value) -> u64 {
    let status = &workload["status"];
    let ready = status["readyReplicas"].as_u64();
    ready.or(status["numberReady"].as_u64()).unwrap_or(0)
}

impl Expectation {
    /// Returns what the object, as it is now, lacks.
    pub fn unmet(&self, object: &Value) -> Option<String> {
        let status = &object["status"];
        if self.ready_pods == 0 {
            return (status["phase"] != "Bound")
                .then(|| "it is not bound to its volume".to_owned());
        }
        let is_seen = status["observedGeneration"].as_u64() > Some(0);
        let desired = object["spec"]["replicas"].as_u64();
        let desired = desired.or(status["desiredNumberScheduled"]
            .as_u64()
            .filter(|_| is_seen));
        let (ready, wanted) = (
            ready_pods(object),
            desired.unwrap_or(1).min(self.ready_pods),
        );
        (ready < wanted).then(|| format!("{ready} of its {wanted} pods are ready"))
    }
}

/// The facts about other objects that these kinds depend on.
pub(super) struct Kinds<'a> {
    facts: &'a Objects,
    earlier: BTreeMap<&'a ObjectId, &'a ObjectSummary>,
    /// The former UIDs of the objects that own a ReplicaSet.
    with_replica_sets: HashSet<&'a str>,
    /// The addresses and the node ports that Services have now.
    taken: BTreeSet<String>,
}

/// Returns a Service's addresses and node ports, each with the patch for its `spec` that gives it up.
fn allocations(spec: &Value) -> Vec<(String, Value)> {
    let addresses = items(&spec["clusterIPs"]).filter_map(Value::as_str);
    let addresses = addresses.filter(|it| *it != "None");
    let without_address = json!({"clusterIP": null, "clusterIPs": null});
    let mut found =
        Vec::from_iter(addresses.map(|it| (format!("address {it}"), without_address.clone())));
    let ports = items(&spec["ports"]).enumerate().map(|(index, port)| {
        (
            &port["nodePort"],
            json!({"ports": {index.to_string(): {"nodePort": null}}}),
        )
    });
    let health = (
        &spec["healthCheckNodePort"],
        json!({"healthCheckNodePort": null}),
    );
    let ports = ports.chain([health]).filter(|(port, _)| !port.is_null());
    found.extend(ports.map(|(port, patch)| (format!("node port {port}"), patch)));
    found
}

impl<'a> Kinds<'a> {
    pub(super) fn new(facts: &'a Objects) -> Self {
        let earlier = facts.earlier.iter().map(|it| &it.summary);
        let sets = earlier.clone().filter(|it| it.id.is("apps", "ReplicaSet"));
        let staying = facts.specs.iter().filter(|(id, _)| !facts.is_doomed(id));
        let taken = staying.flat_map(|(_, spec)| allocations(spec));
        Self {
            facts,
            with_replica_sets: sets
                .filter_map(|it| Some(it.controller()?.uid.as_str()))
                .collect(),
            earlier: earlier.map(|it| (&it.id, it)).collect(),
            taken: taken.map(|(what, _)| what).collect(),
        }
    }

    /// True for the ServiceAccount that a controller puts into a namespace which is coming back.
    pub(super) fn replaces_default(&self, id: &ObjectId) -> bool {
        let namespace = self.facts.existing(&namespace_id(&id.namespace));
        id.is("", "ServiceAccount")
            && id.name == "default"
            && namespace.is_none_or(|it| it.is_unfinished)
    }

    /// True for a missing object that must not come back.
    pub(super) fn is_left_out(&self, object: &ObjectSummary, notes: &mut Notes) -> bool {
        let (id, details) = (&object.id, &object.details);
        let why = match (id.group.as_str(), id.kind.as_str()) {
            ("", "Namespace") => return false,
            _ if object.is_being_deleted => "These were being deleted already, and are left out",
            ("", "Pod")
                if matches!(
                    details["status"]["phase"].as_str(),
                    Some("Succeeded" | "Failed")
                ) =>
            {
                "These had ended, and are left out, because they would run again"
            }
            ("", "PersistentVolume") if !keeps_data(&details["spec"]) => {
                "These were not retained, so they are lost with their contents"
            }
            ("", "Endpoints") => {
                let service = ObjectId::new("v1", "Service", &id.namespace, &id.name);
                let service = self.earlier.get(&service);
                return service.is_some_and(|it| it.details["spec"]["selector"].is_object());
            }
            // It would start pods of an old version beside those of its Deployment.
            ("apps", "ReplicaSet") => {
                let owner = object
                    .controller()
                    .map(|it| self.facts.owner_id(it, &id.namespace));
                let live = owner.and_then(|owner| self.facts.existing(&owner));
                if live.is_none_or(|it| it.is_unfinished) {
                    return false;
                }
                LEFT_TO_CONTROLLER
            }
            _ => return false,
        };
        notes.add(why, id.to_string());
        true
    }

    /// Changes how an object is created, and returns what has to follow.
    pub(super) fn adapt(
        &self,
        object: &ObjectSummary,
        write: &mut ObjectWrite,
        returning: &HashSet<String>,
        notes: &mut Notes,
    ) -> Finish {
        let (id, spec) = (&object.id, &object.details["spec"]);
        let resource = self.facts.resource(&object.api_version, &id.kind);
        let mut finish = Finish {
            writes_status: object.has_custom_status && resource.is_some_and(|it| it.has_status),
            // These hold data. Their owner's controller would make new ones if it came first.
            adds_owners: (id.is("", "Secret") || id.is("", "PersistentVolumeClaim"))
                && write.owners.iter().any(|it| returning.contains(&it.uid)),
            ..Finish::default()
        };
        finish.is_last = finish.adds_owners || id.is("", "Namespace");
        match (id.group.as_str(), id.kind.as_str()) {
            ("", "ServiceAccount") => write.replaces_default = self.replaces_default(id),
            ("", "Secret") if object.details["type"] == TOKEN => {
                let annotations = json!({"kubernetes.io/service-account.uid": null});
                write.patch = json!({"metadata": {"annotations": annotations}, "data": null});
                notes.add(
                    "These get new tokens, and their old ones no longer work",
                    id.to_string(),
                );
            }
            ("", "PersistentVolume") if spec["claimRef"].is_object() => {
                write.patch = json!({"spec": {"claimRef": {"uid": null, "resourceVersion": null}}});
            }
            ("", "PersistentVolumeClaim") => self.adapt_claim(object, write, returning, notes),
            ("", "Service") => self.adapt_service(object, write, notes),
            ("", "Pod") => {
                write.patch = json!({"spec": {"nodeName": null, "ephemeralContainers": null}});
            }
            // It would begin a new history before its ReplicaSets are back.
            ("apps", "Deployment")
                if spec["paused"] != true
                    && self.with_replica_sets.contains(object.uid.as_str()) =>
            {
                write.patch = json!({"spec": {"paused": true}});
                (finish.spec, finish.is_last) = (Some(json!({"paused": null})), true);
            }
            ("batch", "Job") => adapt_job(object, write, &mut finish, notes),
            _ => {}
        }
        finish
    }

    fn adapt_claim(
        &self,
        claim: &ObjectSummary,
        write: &mut ObjectWrite,
        returning: &HashSet<String>,
        notes: &mut Notes,
    ) {
        let Some(volume) = volume_of(claim) else {
            return;
        };
        let annotations = Value::from_iter(BINDING.map(|name| (name, Value::Null)));
        write.patch = json!({"metadata": {"annotations": annotations}});
        let live = self
            .facts
            .existing(&volume)
            .filter(|it| !it.is_being_deleted);
        let is_returning = self
            .earlier
            .get(&volume)
            .is_some_and(|it| returning.contains(&it.uid));
        let why = match live.and(self.facts.specs.get(&volume)) {
            None if is_returning => None,
            Some(spec) if keeps_data(spec) => {
                let (held_by, id) = (&spec["claimRef"], &claim.id);
                let is_its_own =
                    held_by["namespace"] == *id.namespace && held_by["name"] == *id.name;
                (!is_its_own && !held_by.is_null()).then_some("another claim has their volume now")
            }
            _ => Some("their volume was not retained, and its contents are lost"),
        };
        match why {
            None => write.volume = Some(volume.name),
            Some(why) => {
                write.patch["spec"] = json!({"volumeName": null});
                notes.add(
                    format!("These come back empty, because {why}"),
                    claim.id.to_string(),
                );
            }
        }
    }

    fn adapt_service(&self, service: &ObjectSummary, write: &mut ObjectWrite, notes: &mut Notes) {
        for (what, patch) in allocations(&service.details["spec"]) {
            if !self.taken.contains(&what) {
                continue;
            }
            let sentence = "Other Services have taken these, so they are replaced by new ones";
            notes.add(sentence, format!("{what} of {}", service.id));
            for (field, change) in patch.as_object().into_iter().flatten() {
                match change.as_object().and_then(|ports| ports.iter().next()) {
                    Some((index, port)) => write.patch["spec"][field][index] = port.clone(),
                    None => write.patch["spec"][field] = Value::Null,
                }
            }
        }
    }
}

/// A finished Job is created suspended, and is released only once it has its status again.
fn adapt_job(job: &ObjectSummary, write: &mut ObjectWrite, finish: &mut Finish, notes: &mut Notes) {
    let spec = &job.details["spec"];
    if spec["manualSelector"] != true {
        let labels = json!({"controller-uid": null, "batch.kubernetes.io/controller-uid": null});
        write.patch = json!({
            "metadata": {"labels": labels},
            "spec": {"selector": null, "template": {"metadata": {"labels": labels}}},
        });
    }
    let is_final =
        |it: &Value| (it["type"] == "Complete" || it["type"] == "Failed") && it["status"] == "True";
    if items(&job.details["status"]["conditions"]).any(is_final) {
        write.patch["spec"]["suspend"] = true.into();
        finish.writes_status = true;
        finish.spec = Some(json!({"suspend": spec["suspend"] == true}));
    } else {
        notes.add(
            "These had not finished, and start again",
            job.id.to_string(),
        );
    }
}
