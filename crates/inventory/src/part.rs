//! The parts of the inventory that a command can ask for.
//!
//! Each part costs requests. The tests of a planner remove all parts that it has not asked for, so
//! they fail if it reads another one.

/// A group of facts that are collected together. Each costs requests, so a command names those that
/// it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Part {
    /// The member list, and what each member answers.
    Etcd,
    /// When the certificates that the members serve expire.
    ServedCertificates,
    /// Which of the members' ports speak TLS. It needs `Setups`.
    PortSecurity,
    V2Keys,
    /// Whether the members that serve have the same data.
    SameData,
    /// The settings in each member's files, and its process.
    Setups,
    /// The text of each member's manifest or unit.
    StartFiles,
    /// What `apply` would do about the members' fields and settings. It needs `Etcd` and `Setups`.
    Drift,
    DataDirectories,
    /// What a removal would stop and set aside on each host, and whose data that is.
    InstalledMembers,
    /// What each member's database and log say, and the release of its program. It needs `Setups`.
    Databases,
    /// What only a change of release needs, such as the version that the members have agreed on.
    Releases,
    /// What each running member would do at its next start.
    NextStarts,
    /// What the hosts show about members and pods that do not work.
    Diagnoses,
    /// What is left of each member and each control plane. It needs `Setups`, and `Diagnoses` includes it
    /// for a cluster without a quorum.
    Remains,
    Apiservers,
    Leases,
    /// The members' Nodes, and kubeadm's ConfigMap.
    Kubernetes,
    /// How each node reaches the apiservers, and whether what would take over works.
    ControlPlane,
    /// The front ends and their drains, if there is more than one apiserver.
    FrontEnds,
    /// The drains, whatever the number of apiservers, and the kubelets' own certificates.
    Leftovers,
    Certificates,
    OwnKubeconfigs,
    HostCheck,
    Schedules,
    /// The CAs, keys and revocation lists that a backup must match. It needs `Schedules`.
    Trust,
    Drills,
    /// Whether each node's files are sound, its programs run, and its requests reach the API.
    Health,
    /// The rules of `lint` that the files on the hosts break.
    Lint,
    /// The receipts of earlier runs.
    Runs,
    /// Whether etcd's CA is being rotated.
    Rotation,
}
