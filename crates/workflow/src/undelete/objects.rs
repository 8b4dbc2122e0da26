//! Reads the earlier objects from the snapshot, and asks the API what exists of them.

use std::collections::BTreeSet;

use etcdha_clients::apiserver::{ApiAccess, ApiError, Pages, resources_of};
use etcdha_engine::{ObjectWriter, Undeletion};
use etcdha_formats::snapshot::undelete::{Selected, Selection, StoredKey};
use etcdha_inventory::undeleting::{EarlierObject, LiveObject, Objects};
use etcdha_model::kubernetes::{ApiResource, ObjectId};
use etcdha_model::{Refusal, RefusalId};
use etcdha_planner::commands::restore::undelete::{Undelete, changed_fields, replaceable, wanted};
use etcdha_steps::RestoreObjects;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use super::{Kubernetes, PARALLEL, UndeleteError};

/// The most objects that one run reads.
const MAX_OBJECTS: usize = 50_000;

/// The kinds of which any object, in any namespace, may hold what a returning one had.
const SHARED_KINDS: [&str; 2] = ["Service", "PersistentVolume"];

pub(super) async fn collect(
    request: &Undelete,
    keys: Vec<StoredKey>,
    selection: &Selection,
    kubernetes: &Kubernetes,
    work: &Undeletion,
) -> Result<Objects, UndeleteError> {
    let mut facts = read_earlier(keys, selection, work)?;
    add_live(&mut facts, &kubernetes.shared_api()).await?;
    if request.replaces {
        let writer = &ObjectWriter::connect(work).await?;
        let previews = stream::iter(replaceable(&facts)).map(async |(write, is_secret)| {
            let difference = match writer.preview(&write).await? {
                Ok([now, earlier]) => Ok(changed_fields(&now, &earlier, is_secret)),
                Err(_) if is_secret => Err("the API rejects the change".to_owned()),
                Err(why) => Err(why),
            };
            Ok::<_, UndeleteError>((write.id, difference))
        });
        facts.differences = previews.buffered(PARALLEL).try_collect().await?;
    }
    Ok(facts)
}

fn read_earlier(
    keys: Vec<StoredKey>,
    selection: &Selection,
    work: &Undeletion,
) -> Result<Objects, UndeleteError> {
    let mut facts = Objects {
        includes_dependents: matches!(selection.selected, Selected::Object { .. }),
        ..Objects::default()
    };
    // Only events and the apiservers' own addresses have leases.
    for stored in keys.into_iter().filter(|it| !it.has_lease) {
        let (is_named, value) = (selection.names(&stored.key), stored.value(&*work.snapshot)?);
        match work.storage_keys.open(&stored.key, &value) {
            Ok(object) => facts
                .earlier
                .extend(object.summary().map(|summary| EarlierObject {
                    stored,
                    summary,
                    is_named,
                })),
            Err(why) if is_named => facts
                .unreadable
                .entry(why)
                .or_default()
                .push(stored.shown()),
            Err(_) => {}
        }
        if facts.earlier.len() > MAX_OBJECTS {
            let what = format!("{selection} concerns more than {MAX_OBJECTS} objects");
            let fix =
                "bring them back in parts, each named by a prefix such as /registry/secrets/shop/";
            return Err(Refusal::new(RefusalId::SelectionUnsupported, what, fix).into());
        }
    }
    Ok(facts)
}

async fn add_live(facts: &mut Objects, api: &ApiAccess) -> Result<(), ApiError> {
    // Each has the version, the kind and the namespace of a wanted object or of its owner.
    let mut places = BTreeSet::new();
    for EarlierObject { summary, .. } in wanted(facts) {
        let owners = summary.owners.iter().map(|it| (&it.api_version, &it.kind));
        for (version, kind) in owners.chain([(&summary.api_version, &summary.id.kind)]) {
            places.insert((version.clone(), kind.clone(), summary.id.namespace.clone()));
        }
    }
    let versions = BTreeSet::from_iter(places.iter().map(|(version, ..)| version));
    let resources = versions
        .into_iter()
        .map(|version| resources_of(api, version));
    facts.resources = try_join_all(resources).await?.concat();
    let served = places.iter().filter_map(|(version, kind, namespace)| {
        Some((facts.resource(version, kind)?, namespace.as_str()))
    });
    let lists =
        stream::iter(served).map(|(resource, namespace)| list_live(api, resource, namespace));
    let live: Vec<_> = lists.buffered(PARALLEL).try_concat().await?;
    facts.live.extend(live);
    for kind in SHARED_KINDS {
        let is_needed = places.iter().any(|(_, wanted, _)| wanted == kind);
        if let Some(resource) = facts.resource("v1", kind).filter(|_| is_needed).cloned() {
            let spec = |it: &Value| (id_of(&resource, &it["metadata"]), it["spec"].clone());
            let specs = Pages::new(api, &resource.collection(""))
                .collect(spec)
                .await?;
            facts.specs.extend(specs);
        }
    }
    Ok(())
}

fn id_of(resource: &ApiResource, metadata: &Value) -> ObjectId {
    let [namespace, name] =
        ["namespace", "name"].map(|it| metadata[it].as_str().unwrap_or_default());
    ObjectId::new(&resource.api_version, &resource.kind, namespace, name)
}

async fn list_live(
    api: &ApiAccess,
    resource: &ApiResource,
    namespace: &str,
) -> Result<Vec<(ObjectId, LiveObject)>, ApiError> {
    let live = |metadata: &Value| (id_of(resource, metadata), live_object(metadata));
    api.list_metadata(&resource.collection(namespace), live)
        .await
}

pub(super) fn live_object(metadata: &Value) -> LiveObject {
    LiveObject {
        uid: metadata["uid"].as_str().unwrap_or_default().to_owned(),
        is_being_deleted: !metadata["deletionTimestamp"].is_null(),
        is_unfinished: !metadata["labels"][RestoreObjects::UNFINISHED_LABEL].is_null(),
    }
}
