//! The ids of all refusals. Each needs a row in `explanations/`.
//!
//! Scripts match on these ids, so an id that has been released is never renamed or removed.

mod explanations;

use std::fmt;

use serde::{Deserialize, Serialize};

/// Declares the enum together with the text of each id, so that the two can't get out of step.
macro_rules! refusal_ids {
    ($($variant:ident $text:literal,)*) => {
        /// The reason for which etcdha has decided not to act.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum RefusalId {
            $(#[serde(rename = $text)] $variant,)*
        }

        impl RefusalId {
            /// Every id, in alphabetical order.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the id as it is printed in messages.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        }
    };
}

refusal_ids! {
    AddonUnusable "addon-unusable",
    AddressInUse "address-in-use",
    AlarmRaised "alarm-raised",
    AlreadyMember "already-member",
    ApiserverCaDiffers "apiserver-ca-differs",
    ApiserverManifestAmbiguous "apiserver-manifest-ambiguous",
    ApiserverManifestForeign "apiserver-manifest-foreign",
    ApiserverManifestMissing "apiserver-manifest-missing",
    ApiserverUnverifiable "apiserver-unverifiable",
    BackupIncomplete "backup-incomplete",
    BackupOfOtherCluster "backup-of-other-cluster",
    BackupOriginUnproven "backup-origin-unproven",
    BringsBack "brings-back",
    BumpTooSmall "bump-too-small",
    BundleDamaged "bundle-damaged",
    BundleEncrypted "bundle-encrypted",
    BundleOfAnother "bundle-of-another",
    CaRotating "ca-rotating",
    CaUnusable "ca-unusable",
    CareRuns "care-runs",
    CertificateInUse "certificate-in-use",
    CertificateInvalid "certificate-invalid",
    CertificateUnreadable "certificate-unreadable",
    CertificatesExpired "certificates-expired",
    CertificatesMissing "certificates-missing",
    ChangedMeanwhile "changed-meanwhile",
    ClockSkew "clock-skew",
    ClusterExists "cluster-exists",
    ClusterFileReadOnly "cluster-file-read-only",
    ClusterLives "cluster-lives",
    ClusterStartedEmpty "cluster-started-empty",
    ComponentSettingUnusable "component-setting-unusable",
    DataDirOccupied "data-dir-occupied",
    DataInconsistent "data-inconsistent",
    DefragUnsafe "defrag-unsafe",
    DeletionNotFound "deletion-not-found",
    DigestMismatch "digest-mismatch",
    DigestMissing "digest-missing",
    DiskSpace "disk-space",
    EncryptionKeyMissing "encryption-key-missing",
    EndpointByHand "endpoint-by-hand",
    EndpointDiffers "endpoint-differs",
    EndpointInUse "endpoint-in-use",
    EndpointPortDiffers "endpoint-port-differs",
    EndpointUnusable "endpoint-unusable",
    EtcdManifestAmbiguous "etcd-manifest-ambiguous",
    EtcdManifestDiffers "etcd-manifest-differs",
    EtcdManifestMissing "etcd-manifest-missing",
    EtcdMissing "etcd-missing",
    EtcdPartlyReset "etcd-partly-reset",
    EtcdReleaseDiffers "etcd-release-differs",
    EtcdServerLearner "etcd-server-learner",
    EtcdServerUnusable "etcd-server-unusable",
    EtcdTooNew "etcd-too-new",
    EtcdUnknown "etcd-unknown",
    FactUnknown "fact-unknown",
    FieldDiffers "field-differs",
    FileExists "file-exists",
    FileMasked "file-masked",
    FileNotInPod "file-not-in-pod",
    FlagUnsupported "flag-unsupported",
    ForeignCa "foreign-ca",
    ForeignEtcd "foreign-etcd",
    FrontEndFileForeign "front-end-file-foreign",
    FrontEndUnrenderable "front-end-unrenderable",
    HostFilesOnly "host-files-only",
    HostIsAnother "host-is-another",
    HostNotGivenUp "host-not-given-up",
    HostOfOtherCluster "host-of-other-cluster",
    HostRootMissing "host-root-missing",
    HostUnexpected "host-unexpected",
    HostUnfit "host-unfit",
    HostUnproven "host-unproven",
    HostUnreachable "host-unreachable",
    HostsBlockTorn "hosts-block-torn",
    HostsDisagree "hosts-disagree",
    HostsNameTaken "hosts-name-taken",
    HostsShareRoot "hosts-share-root",
    ImageMissing "image-missing",
    KeyMismatch "key-mismatch",
    KeyNotRotatable "key-not-rotatable",
    KeyUnusable "key-unusable",
    KubeadmConfigByHand "kubeadm-config-by-hand",
    KubeadmConfigIncomplete "kubeadm-config-incomplete",
    KubeadmConfigUnread "kubeadm-config-unread",
    KubeadmConfigUnusable "kubeadm-config-unusable",
    KubeconfigUnreadable "kubeconfig-unreadable",
    KubeletDown "kubelet-down",
    KubernetesMissing "kubernetes-missing",
    LastMember "last-member",
    LastServer "last-server",
    LearnerLimit "learner-limit",
    LeftOutLives "left-out-lives",
    LintError "lint-error",
    Locked "locked",
    ManifestChanged "manifest-changed",
    ManifestImpossible "manifest-impossible",
    ManifestNotEditable "manifest-not-editable",
    ManifestPresent "manifest-present",
    MasterNotReproducible "master-not-reproducible",
    MemberDiffers "member-differs",
    MemberIsLearner "member-is-learner",
    MemberLives "member-lives",
    MemberRemoved "member-removed",
    MemberRuns "member-runs",
    MemberUnhealthy "member-unhealthy",
    MembersDisagree "members-disagree",
    MembersUnnamed "members-unnamed",
    MigrationDiffers "migration-differs",
    MomentAmbiguous "moment-ambiguous",
    MomentNotRestorable "moment-not-restorable",
    NameDropped "name-dropped",
    NameInUse "name-in-use",
    NetworksOverlap "networks-overlap",
    NewerDataLeft "newer-data-left",
    NoAddressOfFamily "no-address-of-family",
    NoApiserver "no-apiserver",
    NoApiserverCa "no-apiserver-ca",
    NoControlPlaneMembers "no-control-plane-members",
    NoEtcdServers "no-etcd-servers",
    NoHealthyMember "no-healthy-member",
    NoInterface "no-interface",
    NoOtherVoter "no-other-voter",
    NoQuorum "no-quorum",
    NoServices "no-services",
    NoSnapshot "no-snapshot",
    NoVip "no-vip",
    NoWayBack "no-way-back",
    NodeAboutToFail "node-about-to-fail",
    NodeJoinedLater "node-joined-later",
    NodeNameTaken "node-name-taken",
    NodeUndeclared "node-undeclared",
    NotAProxyNode "not-a-proxy-node",
    NotCompared "not-compared",
    NotEtcd "not-etcd",
    NotStarted "not-started",
    NothingLeft "nothing-left",
    NothingToKeep "nothing-to-keep",
    NothingToRestore "nothing-to-restore",
    OldMasterServes "old-master-serves",
    OtherClients "other-clients",
    OtherCluster "other-cluster",
    OverrideUnusable "override-unusable",
    OwnerNeedsRoot "owner-needs-root",
    PackagesDamaged "packages-damaged",
    PackagesIncomplete "packages-incomplete",
    PackagesUnfit "packages-unfit",
    PeerUrlInUse "peer-url-in-use",
    PeerUrlLoopback "peer-url-loopback",
    PodRejected "pod-rejected",
    PortInUse "port-in-use",
    ProgramMissing "program-missing",
    ProgramShadowed "program-shadowed",
    PromotionsForgotten "promotions-forgotten",
    ProxyPortTaken "proxy-port-taken",
    QuorumAtRisk "quorum-at-risk",
    QuorumLives "quorum-lives",
    QuorumUnknown "quorum-unknown",
    QuotaTooSmall "quota-too-small",
    ReleaseDiffers "release-differs",
    RequestRefused "request-refused",
    RestoredBefore "restored-before",
    RevisionAhead "revision-ahead",
    RevisionOverflow "revision-overflow",
    ScheduleFileMissing "schedule-file-missing",
    ScheduleInvalid "schedule-invalid",
    SelectionUnsupported "selection-unsupported",
    SettingOverruled "setting-overruled",
    SharedFileDiffers "shared-file-differs",
    SharedFileMissing "shared-file-missing",
    SnapshotDamaged "snapshot-damaged",
    SnapshotNewer "snapshot-newer",
    SourceAddress "source-address",
    StateNotTrusted "state-not-trusted",
    StoredMembersDiffer "stored-members-differ",
    SwapPolicyUnknown "swap-policy-unknown",
    TemplateUnusable "template-unusable",
    TlsFileUnsupported "tls-file-unsupported",
    TokenRejected "token-rejected",
    TooManyProxyNodes "too-many-proxy-nodes",
    TopologyDiffers "topology-differs",
    TwoClusters "two-clusters",
    TwoVoters "two-voters",
    UnfinishedRun "unfinished-run",
    UnknownMember "unknown-member",
    UnknownServer "unknown-server",
    UpdateByHand "update-by-hand",
    UpgradeUnsupported "upgrade-unsupported",
    UserNeeded "user-needed",
    UserUnknown "user-unknown",
    V2Data "v2-data",
    VersionMismatch "version-mismatch",
    VipInNodeNetwork "vip-in-node-network",
    VipInUse "vip-in-use",
    VipInsideNode "vip-inside-node",
    VipIsAnAddress "vip-is-an-address",
}

impl fmt::Display for RefusalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_are_sorted_and_each_is_spelled_like_its_variant() {
        assert!(RefusalId::ALL.is_sorted_by(|one, next| one.as_str() < next.as_str()));
        for id in RefusalId::ALL {
            let variant = format!("{id:?}").to_lowercase();
            assert_eq!(id.as_str().replace('-', ""), variant);
        }
    }
}
