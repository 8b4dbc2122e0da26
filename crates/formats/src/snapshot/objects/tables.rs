//! The fields of stored objects that `restore --only` reads or changes. All others keep their bytes.
//!
//! The numbers are those of the files `generated.proto` in k8s.io/api and k8s.io/apimachinery. Kubernetes
//! never gives a number to another field.

use crate::snapshot::stored_objects::Type::{
    Boolean, List, Message, Number, OneOf, OptionalBoolean, Text,
};
use crate::snapshot::stored_objects::{Fields, TEXTS, Type};

const OWNER: Fields = &[
    (1, "kind", Text),
    (3, "name", Text),
    (4, "uid", Text),
    (5, "apiVersion", Text),
    (6, "controller", OptionalBoolean),
    (7, "blockOwnerDeletion", OptionalBoolean),
];

const MANAGER: Fields = &[
    (1, "manager", Text),
    (2, "operation", Text),
    (3, "apiVersion", Text),
    (6, "fieldsType", Text),
    (7, "fieldsV1", OneOf(&[(1, "json", Text)])),
    (8, "subresource", Text),
];

const METADATA: (u32, &str, Type) = (
    1,
    "metadata",
    Message(&[
        (1, "name", Text),
        (3, "namespace", Text),
        (5, "uid", Text),
        (6, "resourceVersion", Text),
        (9, "deletionTimestamp", Message(&[])),
        (10, "deletionGracePeriodSeconds", Number),
        (11, "labels", TEXTS),
        (12, "annotations", TEXTS),
        (13, "ownerReferences", List(&Message(OWNER))),
        (17, "managedFields", List(&Message(MANAGER))),
    ]),
);

/// What every kind has.
pub(super) const ANY_KIND: Fields = &[METADATA];

const fn object(spec: Fields, status: Fields) -> [(u32, &'static str, Type); 3] {
    [
        METADATA,
        (2, "spec", Message(spec)),
        (3, "status", Message(status)),
    ]
}

const PHASE: Fields = &[(1, "phase", Text)];
const SECRET: Fields = &[METADATA, (2, "data", Message(&[])), (3, "type", Text)];
const CLAIM: Fields = &object(&[(3, "volumeName", Text)], PHASE);

const CLAIM_REFERENCE: Fields = &[
    (2, "namespace", Text),
    (3, "name", Text),
    (4, "uid", Text),
    (6, "resourceVersion", Text),
];

const VOLUME: Fields = &object(
    &[
        (4, "claimRef", Message(CLAIM_REFERENCE)),
        (5, "persistentVolumeReclaimPolicy", Text),
    ],
    PHASE,
);

const SERVICE: Fields = &object(
    &[
        (1, "ports", List(&Message(&[(5, "nodePort", Number)]))),
        (2, "selector", TEXTS),
        (3, "clusterIP", Text),
        (12, "healthCheckNodePort", Number),
        (18, "clusterIPs", List(&Text)),
    ],
    &[],
);

const POD: Fields = &object(
    &[
        (10, "nodeName", Text),
        (34, "ephemeralContainers", List(&Message(&[]))),
    ],
    PHASE,
);

const JOB: Fields = &object(
    &[
        (4, "selector", Message(&[])),
        (5, "manualSelector", OptionalBoolean),
        (6, "template", Message(ANY_KIND)),
        (10, "suspend", OptionalBoolean),
    ],
    &[(
        1,
        "conditions",
        List(&Message(&[(1, "type", Text), (2, "status", Text)])),
    )],
);

const DEPLOYMENT: Fields = &object(&[(7, "paused", Boolean)], &[(7, "readyReplicas", Number)]);
const STATEFUL_SET: Fields = &object(&[], &[(3, "readyReplicas", Number)]);
const DAEMON_SET: Fields = &object(&[], &[(4, "numberReady", Number)]);

/// Returns the fields of a kind of which more than the metadata is needed.
pub(super) fn of_kind(api_version: &str, kind: &str) -> Option<Fields> {
    Some(match (api_version, kind) {
        ("v1", "Secret") => SECRET,
        ("v1", "PersistentVolumeClaim") => CLAIM,
        ("v1", "PersistentVolume") => VOLUME,
        ("v1", "Service") => SERVICE,
        ("v1", "Pod") => POD,
        ("batch/v1", "Job") => JOB,
        ("apps/v1", "Deployment") => DEPLOYMENT,
        ("apps/v1", "StatefulSet") => STATEFUL_SET,
        ("apps/v1", "DaemonSet") => DAEMON_SET,
        _ => return None,
    })
}
