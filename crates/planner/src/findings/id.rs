//! The ids of all findings, each with its area and its usual danger.
//!
//! Operators name these ids in `doctor --ignore`, so one that has been released is never renamed.

use std::fmt;
use std::str::FromStr;

use etcdha_manifest::frontend::lint::Rule as BalancerRule;
use etcdha_manifest::lint::Rule as ManifestRule;
use etcdha_model::host::Rule as HostRule;
use etcdha_model::{Explanation, reference_table};
use etcdha_pki::check::Rule as CertificateRule;

use super::{Area, Danger};

/// Declares the enum from a table. The comment of each row is its line in `docs/reference/findings.md`.
macro_rules! finding_ids {
    ($($(#[doc = $summary:literal])+ $variant:ident $text:literal $area:ident $danger:ident;)+) => {
        /// The kind of a finding.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FindingId {
            $($(#[doc = $summary])+ $variant,)+
            /// A rule of `certs check` is violated. The rule's id is the finding's.
            CertificateRule(CertificateRule),
            /// A rule of `node check` is violated. The rule's id is the finding's.
            HostRule(HostRule),
            /// A rule of `lint` for load balancers is violated. The rule's id is the finding's.
            BalancerRule(BalancerRule),
            /// A rule of `lint` for manifests is violated. The rule's id is the finding's.
            ManifestRule(ManifestRule),
        }

        impl FindingId {
            /// The rows of the table, each with its summary.
            const TABLE: &[(Self, &str)] = &[$((Self::$variant, concat!($($summary),+)),)+];

            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)+
                    Self::CertificateRule(rule) => rule.id(),
                    Self::HostRule(rule) => rule.id(),
                    Self::BalancerRule(rule) => rule.id(),
                    Self::ManifestRule(rule) => rule.id(),
                }
            }

            pub fn area(self) -> Area {
                match self {
                    $(Self::$variant => Area::$area,)+
                    Self::CertificateRule(_) => Area::Certificates,
                    Self::HostRule(_) => Area::Hosts,
                    Self::BalancerRule(_) => Area::Kubernetes,
                    Self::ManifestRule(_) => Area::Etcd,
                }
            }

            /// Returns the usual danger. That of a rule depends on what the rule has found.
            pub fn danger(self) -> Danger {
                match self {
                    $(Self::$variant => Danger::$danger,)+
                    Self::CertificateRule(_)
                    | Self::HostRule(_)
                    | Self::BalancerRule(_)
                    | Self::ManifestRule(_) => Danger::Notice,
                }
            }
        }
    };
}

finding_ids! {
    /// Another run of etcdha is changing the cluster.
    RunInProgress "run-in-progress" Runs Notice;
    /// A change was interrupted, and blocks all others.
    RunUnfinished "run-unfinished" Runs Warning;
    /// A rotation of keys has not been finished.
    RotationUnfinished "rotation-unfinished" Runs Warning;
    /// The cluster file has a recipient that was removed, so it is an old copy.
    FileOutdated "file-outdated" Runs Warning;
    /// The cluster file has other settings than the one that was last applied, or a removed host.
    FileNotApplied "file-not-applied" Runs Notice;
    /// A host may still have the files that start a removed member.
    RemovedMemberFiles "removed-member-files" Runs Warning;
    /// A host keeps the data of a removed member.
    RemovedMemberData "removed-member-data" Runs Notice;
    /// An abandoned run has left an apiserver drained in a front end.
    DrainLeft "drain-left" Runs Warning;
    /// The clocks differ so much that valid certificates look invalid.
    ClockDiffers "clock-differs" Certificates Critical;
    /// The client certificate in the operator's own kubeconfig has expired, or will within 30 days.
    OwnKubeconfigExpires "own-kubeconfig-expires" Certificates Warning;
    /// The operator's own kubeconfig names this cluster's server, and trusts another CA.
    OwnKubeconfigCa "own-kubeconfig-ca" Certificates Warning;
    /// The operator's own kubeconfig names a server for which an apiserver's certificate is not valid.
    OwnKubeconfigServer "own-kubeconfig-server" Certificates Warning;
    /// A ConfigMap has a CA that a rotation has replaced, as after the restore of an earlier backup.
    RetiredCaTrusted "retired-ca-trusted" Certificates Warning;
    /// kubeadm has dropped the cross certificate that pods from before a rotation need.
    CrossCertificateMissing "cross-certificate-missing" Certificates Warning;
    /// Pods have run since before Kubernetes' CA was rotated.
    PodsTrustOldCa "pods-trust-old-ca" Certificates Warning;
    /// The self-signed certificate that a kubelet serves has expired.
    KubeletServingExpired "kubelet-serving-expired" Certificates Notice;
    /// No master has the key of one of kubeadm's CAs, so its certificates can't be renewed.
    CaKeyLost "ca-key-lost" Certificates Warning;
    /// The certificates of a host could not be read.
    CertificatesNotChecked "certificates-not-checked" Certificates Notice;
    /// A server did not answer, so only its files were checked.
    CertificatesNotCompared "certificates-not-compared" Certificates Notice;
    /// No member answers.
    EtcdUnreachable "etcd-unreachable" Etcd Critical;
    /// No host has the data of a member, or the files that start one.
    EtcdNotSetUp "etcd-not-set-up" Etcd Critical;
    /// The cluster has lost its data, and has started again without any.
    StartedEmpty "started-empty" Etcd Critical;
    /// etcd's authentication keeps etcdha out.
    UserNeeded "user-needed" Etcd Warning;
    /// A host of this cluster serves a second cluster, which loses what is written to it.
    SecondCluster "second-cluster" Etcd Critical;
    /// The endpoints belong to unrelated clusters.
    TwoClusters "two-clusters" Etcd Critical;
    /// Too few members work, so the cluster accepts no writes.
    NoQuorum "no-quorum" Etcd Critical;
    /// The members have no leader.
    NoLeader "no-leader" Etcd Critical;
    /// The members answer reads, but carry out no write.
    WritesIgnored "writes-ignored" Etcd Critical;
    /// An alarm stops all writes.
    Alarm "alarm" Etcd Critical;
    /// A member has raised an alarm.
    MemberAlarm "member-alarm" Etcd Critical;
    /// A member's host shows why it does not answer.
    MemberFault "member-fault" Etcd Warning;
    /// A master's member is no longer in the cluster, as after `kubeadm reset`.
    MemberRemoved "member-removed" Etcd Warning;
    /// The member list has an entry that has never started, and that the cluster file does not name.
    MemberNeverStarted "member-never-started" Etcd Warning;
    /// A member does not serve.
    MemberDown "member-down" Etcd Warning;
    /// A member runs, but rejects etcdha's requests.
    MemberRejectsClient "member-rejects-client" Etcd Warning;
    /// A voting member is far behind the leader.
    MemberLags "member-lags" Etcd Warning;
    /// A member serves a certificate that has expired.
    MemberCertificateExpired "member-certificate-expired" Etcd Critical;
    /// A member serves a certificate that expires within 30 days.
    MemberCertificateExpires "member-certificate-expires" Etcd Warning;
    /// The members have one leader, but not the same data.
    DataDiffers "data-differs" Etcd Critical;
    /// A member has other voters in its list than the rest.
    MembersDisagree "members-disagree" Etcd Warning;
    /// The member list has an entry without a process, which counts as a member that is down.
    LeftoverEntry "leftover-entry" Etcd Warning;
    /// The member list and raft differ in whether a member votes.
    VoteDiffers "vote-differs" Etcd Warning;
    /// A member does not vote yet.
    Learner "learner" Etcd Warning;
    /// An even number of members votes.
    EvenVoters "even-voters" Etcd Warning;
    /// The only member is listed at a loopback address, so no other can join.
    PeerUrlLoopback "peer-url-loopback" Etcd Warning;
    /// A member uses less than a quarter of its database file.
    DatabaseFragmented "database-fragmented" Etcd Warning;
    /// A database has reached 80 % of its quota.
    QuotaNearlyFull "quota-nearly-full" Etcd Warning;
    /// Members talk to their clients or to each other without TLS, on more than loopback.
    PlainHttp "plain-http" Etcd Warning;
    /// Nothing compacts the history, so the database grows until it reaches its quota.
    NoCompaction "no-compaction" Etcd Notice;
    /// The members' peer port, which knows no users, accepts the certificate of any application.
    PeerPortOpen "peer-port-open" Etcd Warning;
    /// The members have different values for a setting that they should share.
    SettingsDiffer "settings-differ" Etcd Notice;
    /// A member would remove all others at its next start.
    ForceNewCluster "force-new-cluster" Etcd Warning;
    /// A member keeps its data inside its container, and loses it with that.
    DataInContainer "data-in-container" Etcd Critical;
    /// A member would start a second cluster on an empty disk.
    CouldBootstrap "could-bootstrap" Etcd Warning;
    /// After `kubeadm upgrade`, a member would start a second cluster on an empty disk.
    UpgradeWouldBootstrap "upgrade-would-bootstrap" Etcd Notice;
    /// After `kubeadm upgrade`, a member would look for its data in another directory.
    UpgradeWouldMoveData "upgrade-would-move-data" Etcd Notice;
    /// The members run different releases.
    ReleasesDiffer "releases-differ" Etcd Warning;
    /// A member's next start would run another release. This is a warning if its data would not
    /// accept that one.
    InstalledReleaseDiffers "installed-release-differs" Etcd Notice;
    /// A downgrade is enabled and not finished.
    DowngradePending "downgrade-pending" Etcd Warning;
    /// A member runs a release that this etcdha can't change.
    ReleaseTooNew "release-too-new" Etcd Notice;
    /// A member runs a release with known faults.
    ReleaseFaults "release-faults" Etcd Notice;
    /// A member runs a release that can lose data in normal operation.
    ReleaseLosesData "release-loses-data" Etcd Notice;
    /// A member runs a release whose data etcd 3.6 may not start from.
    PromotionsForgotten "promotions-forgotten" Etcd Notice;
    /// No member runs the release that the cluster file names.
    ReleaseNotInFile "release-not-in-file" Etcd Notice;
    /// The cluster file names a member that the cluster does not list.
    MemberNotListed "member-not-listed" Etcd Notice;
    /// The cluster lists a member that the cluster file does not name.
    MemberNotInFile "member-not-in-file" Etcd Notice;
    /// The removal of a member has not been finished.
    MemberLeaving "member-leaving" Etcd Notice;
    /// A member or a learner has no known host.
    MemberWithoutHost "member-without-host" Etcd Notice;
    /// A member answers, but not at the URL that it advertises.
    MemberSeenElsewhere "member-seen-elsewhere" Etcd Notice;
    /// The Node of a member is cordoned, not ready or missing.
    MemberNodeNotReady "member-node-not-ready" Etcd Notice;
    /// The cluster differs from its file: `apply` would change something, or refuse a field.
    SetupDiffers "setup-differs" Etcd Notice;
    /// A member's files have changed since it started.
    RestartPending "restart-pending" Etcd Notice;
    /// Something about the members could not be checked, or the cluster could not be compared with its file.
    EtcdNotChecked "etcd-not-checked" Etcd Notice;
    /// A master lacks a certificate, a key or another file that its control plane needs. This is
    /// critical if all masters do.
    FilesLost "files-lost" Kubernetes Warning;
    /// A master lacks the manifest of a control plane pod.
    ManifestMissing "manifest-missing" Kubernetes Warning;
    /// The manifest of a control plane pod can't be parsed, so the kubelet does not run it.
    ManifestInvalid "manifest-invalid" Kubernetes Warning;
    /// Two files in the manifest directory define the same pod, so the kubelet may run either.
    ManifestCopied "manifest-copied" Kubernetes Warning;
    /// A kubelet takes another name than that of its Node, as after a change of the host's name.
    KubeletRenamed "kubelet-renamed" Kubernetes Warning;
    /// A master's kubelet is stopped, and a control plane pod does not run.
    KubeletStopped "kubelet-stopped" Kubernetes Warning;
    /// A control plane pod exits with an error.
    ComponentExits "component-exits" Kubernetes Warning;
    /// A control plane pod does not run, and has logged no error of its own.
    ComponentNotRunning "component-not-running" Kubernetes Warning;
    /// A scheduler or a controller manager runs, and fails its own checks.
    ComponentStuck "component-stuck" Kubernetes Warning;
    /// A node's request to the server in its kubeconfig fails. This is critical if it does on all nodes.
    EndpointFails "endpoint-fails" Kubernetes Warning;
    /// An apiserver runs without becoming ready, and logs an error.
    ApiserverLogsError "apiserver-logs-error" Kubernetes Warning;
    /// An apiserver is not ready. This is critical if none is.
    ApiserverDown "apiserver-down" Kubernetes Warning;
    /// The manifest of an apiserver can't be used.
    ApiserverManifest "apiserver-manifest" Kubernetes Warning;
    /// An apiserver runs with other etcd servers than its manifest names.
    ApiserverOutdated "apiserver-outdated" Kubernetes Warning;
    /// An apiserver sends its requests to a second etcd cluster.
    ApiserverUsesSecondCluster "apiserver-uses-second-cluster" Kubernetes Critical;
    /// A master that has left the cluster still serves, with data that may be outdated.
    FormerMasterServes "former-master-serves" Kubernetes Critical;
    /// An apiserver serves a certificate that has expired.
    ApiserverCertificateExpired "apiserver-certificate-expired" Kubernetes Critical;
    /// An apiserver serves a certificate that expires within 30 days.
    ApiserverCertificateExpires "apiserver-certificate-expires" Kubernetes Warning;
    /// No scheduler or no controller manager is active.
    NoComponentLeader "no-component-leader" Kubernetes Critical;
    /// A scheduler or a controller manager has not yet been seen to work since the API has restarted.
    StillStarting "still-starting" Kubernetes Warning;
    /// An admission webhook does not answer, so that no Pod can be created or no Lease be renewed.
    WebhookFails "webhook-fails" Kubernetes Warning;
    /// An apiserver is ready, but fails to create a Pod or a Lease as a dry run.
    WriteFails "write-fails" Kubernetes Warning;
    /// An apiserver lists old data, as after a restore by hand without its restart.
    StaleCache "stale-cache" Kubernetes Critical;
    /// A kubelet has stopped renewing the Lease of its Node.
    NodeLeaseLapsed "node-lease-lapsed" Kubernetes Warning;
    /// A kubelet reports that its node is not ready, or lacks space, memory or process ids.
    NodeTakesNoPods "node-takes-no-pods" Kubernetes Warning;
    /// A kubelet fails again and again to create or replace the sandbox of a pod.
    PodsDoNotStart "pods-do-not-start" Kubernetes Warning;
    /// A pod in `kube-system`, such as CoreDNS, can't start or keeps exiting with an error, or one of the control plane fails its probes.
    SystemPodFails "system-pod-fails" Kubernetes Warning;
    /// The API refuses the credentials with which etcdha would try the cluster.
    ApiRefuses "api-refuses" Kubernetes Warning;
    /// A node can't reach the API through the Service `kubernetes`, or not with the CA that pods get.
    ServiceFails "service-fails" Kubernetes Warning;
    /// A node reaches the Service `kubernetes`, and none of its pods does. It is a notice if the cluster has network policies.
    PodNetworkFails "pod-network-fails" Kubernetes Warning;
    /// An aggregated API does not answer, so discovery is incomplete and no namespace can be deleted.
    AggregatedApiFails "aggregated-api-fails" Kubernetes Warning;
    /// The ConfigMap `cluster-info` has a wrong CA or server, so no node can join.
    JoinFails "join-fails" Kubernetes Warning;
    /// `kubeadm upgrade` has dropped a flag from the manifest of an apiserver that now fails.
    FlagsDropped "flags-dropped" Kubernetes Warning;
    /// The apiservers and the kubelets do not all run the same release.
    KubernetesReleasesDiffer "kubernetes-releases-differ" Kubernetes Notice;
    /// An apiserver runs a newer release than the cluster file names, as after `kubeadm upgrade`.
    KubernetesReleaseNotInFile "kubernetes-release-not-in-file" Kubernetes Notice;
    /// Somebody has drained an apiserver in a front end.
    DrainedByHand "drained-by-hand" Kubernetes Notice;
    /// The cluster has an endpoint that is meant to outlive any master, but does not.
    EndpointNotRedundant "endpoint-not-redundant" Kubernetes Warning;
    /// Only one apiserver exists or is ready.
    SingleApiserver "single-apiserver" Kubernetes Notice;
    /// etcd loses its quorum without a master.
    EtcdQuorum "etcd-quorum" Kubernetes Notice;
    /// The other apiservers use only the etcd member of one master.
    ApiserverEtcd "apiserver-etcd" Kubernetes Notice;
    /// The cluster has no endpoint that outlives a master.
    NoEndpoint "no-endpoint" Kubernetes Notice;
    /// A ConfigMap of Kubernetes names one master, or no endpoint.
    ConfigMap "config-map" Kubernetes Notice;
    /// A kubeconfig on a node names one master.
    Kubeconfig "kubeconfig" Kubernetes Notice;
    /// A kube-proxy uses one master, or has not synced.
    KubeProxy "kube-proxy" Kubernetes Notice;
    /// A node's front end does not work, or has only one apiserver.
    FrontEnd "front-end" Kubernetes Notice;
    /// A proxy that `apply` has installed for clients outside the cluster does not run.
    ProxyStopped "proxy-stopped" Kubernetes Warning;
    /// The endpoint's name does not resolve on a node.
    EndpointUnresolved "endpoint-unresolved" Kubernetes Notice;
    /// An apiserver's certificate lacks a name by which clients reach it.
    ApiserverCertificate "apiserver-certificate" Kubernetes Notice;
    /// A node can't reach an apiserver.
    ApiserverUnreachable "apiserver-unreachable" Kubernetes Notice;
    /// An apiserver can't read Secrets.
    ApiserverSecrets "apiserver-secrets" Kubernetes Warning;
    /// An apiserver can't reach a kubelet.
    ApiserverKubelet "apiserver-kubelet" Kubernetes Warning;
    /// An apiserver is not behind the Service `kubernetes`.
    ApiserverService "apiserver-service" Kubernetes Notice;
    /// A scheduler or a controller manager that would take over is not healthy.
    ComponentUnhealthy "component-unhealthy" Kubernetes Notice;
    /// Only one master has a scheduler or a controller manager.
    SingleComponent "single-component" Kubernetes Notice;
    /// A scheduler or a controller manager runs without leader election.
    LeaderElection "leader-election" Kubernetes Notice;
    /// All pods of cluster DNS are on one master.
    ClusterDns "cluster-dns" Kubernetes Notice;
    /// Only one master takes ordinary pods.
    SinglePodNode "single-pod-node" Kubernetes Notice;
    /// The cluster runs no CoreDNS.
    NoClusterDns "no-cluster-dns" Kubernetes Notice;
    /// No node takes ordinary pods.
    NoPodNode "no-pod-node" Kubernetes Notice;
    /// A Node is not in the cluster file, so no command checks or renews anything on it. This is
    /// a warning if the Node is not ready.
    NodeNotInFile "node-not-in-file" Kubernetes Notice;
    /// A worker has joined the cluster and has no Node, as after the restore of an earlier snapshot.
    WorkerWithoutNode "worker-without-node" Kubernetes Warning;
    /// The Node of a worker is not ready.
    WorkerNotReady "worker-not-ready" Kubernetes Warning;
    /// Something about the control plane could not be checked.
    KubernetesNotChecked "kubernetes-not-checked" Kubernetes Notice;
    /// etcdha can't log in to a host. For a worker whose kubelet still reports, this is only a notice.
    HostUnreachable "host-unreachable" Hosts Warning;
    /// A file that a program needs is missing, damaged, closed to its user, or another cluster's.
    FilesDamaged "files-damaged" Hosts Warning;
    /// A service that the cluster needs is stopped.
    ServiceStopped "service-stopped" Hosts Warning;
    /// Such a service exits with an error.
    ServiceExits "service-exits" Hosts Warning;
    /// Such a service would not start after a reboot.
    ServiceDisabled "service-disabled" Hosts Warning;
    /// A signal has suspended a program of the cluster.
    ProgramFrozen "program-frozen" Hosts Warning;
    /// The disk that etcd or the kubelet writes to is full.
    DiskFull "disk-full" Hosts Warning;
    /// A node of the cluster has been reset or installed again.
    NodeNotSetUp "node-not-set-up" Hosts Warning;
    /// A host could not be checked.
    HostsNotChecked "hosts-not-checked" Hosts Notice;
    /// No host has a snapshot schedule.
    NoSchedule "no-schedule" Backups Notice;
    /// A snapshot schedule has failed, is overdue, or is stopped.
    ScheduleFails "schedule-fails" Backups Warning;
    /// A host lacks the schedule or the continuous backup that `backup:` declares.
    ScheduleMissing "schedule-missing" Backups Warning;
    /// A host encrypts its backups for other recipients than `backup:` declares.
    RecipientsDiffer "recipients-differ" Backups Warning;
    /// The follower of a continuous backup is stopped, or reports an error.
    FollowerFails "follower-fails" Backups Warning;
    /// A continuous backup may lack the writes of more than a minute.
    FollowerLags "follower-lags" Backups Warning;
    /// No scheduled backup would survive the loss of all hosts. It is a warning if the backup is encrypted and stored elsewhere.
    BackupInsufficient "backup-insufficient" Backups Notice;
    /// The snapshot schedules of a host could not be read.
    ScheduleNotChecked "schedule-not-checked" Backups Warning;
    /// No drill shows that a snapshot can be restored.
    NoDrill "no-drill" Backups Notice;
    /// The last drill has failed.
    DrillFailed "drill-failed" Backups Warning;
    /// The last drill is more than eight days old.
    DrillOld "drill-old" Backups Warning;
    /// The cluster has keys of the v2 API, which no snapshot contains.
    V2Keys "v2-keys" Backups Warning;
}

impl FindingId {
    /// Returns every id, those of the rules included.
    pub fn all() -> impl Iterator<Item = Self> {
        let own = Self::TABLE.iter().map(|(id, _)| *id);
        let certificates = CertificateRule::ALL.iter().copied();
        let hosts = HostRule::ALL.iter().copied();
        own.chain(certificates.map(Self::CertificateRule))
            .chain(hosts.map(Self::HostRule))
            .chain(ManifestRule::ALL.iter().copied().map(Self::ManifestRule))
            .chain(BalancerRule::ALL.iter().copied().map(Self::BalancerRule))
    }

    /// Explains every id that is not a rule's.
    pub fn explanations() -> Vec<Explanation> {
        let explain = |&(id, summary): &(Self, &'static str)| Explanation {
            id: id.as_str(),
            name: None,
            texts: vec![
                ("Area", id.area().as_str()),
                ("Danger", id.danger().as_str()),
                ("Found", summary.trim()),
            ],
        };
        Self::TABLE.iter().map(explain).collect()
    }

    /// Renders the Markdown page that lists the ids.
    pub fn document() -> String {
        let opening = "# Findings

Every finding of [`etcdha doctor`](../guides/monitoring.md) has one of these ids, or the id of a
rule of [`certs check`](certificate-rules.md), [`node check`](node-rules.md) or
[`lint`](lint-rules.md), also [for load balancers](frontend-rules.md).
`doctor --ignore ID` accepts a finding. The danger below is the usual one;
it is higher where a fault stops the whole cluster.
";
        format!("{opening}\n{}", reference_table(&Self::explanations()))
    }
}

impl fmt::Display for FindingId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The text is not the id of a finding.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected the id that doctor shows after a finding, such as no-drill")]
pub struct UnknownFindingId;

impl FromStr for FindingId {
    type Err = UnknownFindingId;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_named = |id: &Self| id.as_str().eq_ignore_ascii_case(text);
        Self::all().find(is_named).ok_or(UnknownFindingId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_id_is_unique_and_is_read_back() {
        for id in FindingId::all() {
            assert_eq!(id.as_str().parse(), Ok(id));
        }
        assert_eq!("no-dril".parse::<FindingId>(), Err(UnknownFindingId));
    }
}
