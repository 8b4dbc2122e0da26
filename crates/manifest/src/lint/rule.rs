//! The rules for manifests. Ids are grouped by topic.

etcdha_model::rules! {
    /// A rule that a manifest can break.
    table "# Findings of `etcdha lint`

Ids are stable. Rules that need files of the host are skipped if these can't be read.

- **error**: the pod does not start, does not join the cluster, loses data or is open to anyone
- **warning**: it runs, but is unsafe or will fail in a foreseeable case
- **info**: good to know
";

    // Reported when the file is parsed, before any check.
    NotAPod "M000" "not-a-pod" Error
        why "the kubelet skips a file that is not a Pod, and only logs it"
        fix "make it one Pod in YAML or JSON";

    // Checked in `rules/pod.rs`.
    NeitherEtcdNorApiserver "M001" "neither-etcd-nor-apiserver" Info
        why "the rules cover only etcd and kube-apiserver, so nothing in this file was checked"
        fix "pass the manifests of etcd and kube-apiserver";
    HiddenFile "M002" "hidden-file" Error
        why "the kubelet ignores files whose name starts with a dot, so the pod never runs"
        fix "rename the file";
    TwoFilesOnePod "M003" "two-files-one-pod" Error
        why "the kubelet reads every file in the manifest directory, whatever its extension: a \
             backup there is a second pod with the same name, and either of them may run"
        fix "move the backup out of the manifest directory";
    WritableByOthers "M004" "writable-by-others" Error
        why "anyone who can write this file can run anything as root on this host"
        fix "chmod 600";
    ReadableByOthers "M005" "readable-by-others" Info
        why "kubeadm writes manifests with mode 0600, and security benchmarks require it"
        fix "chmod 600";
    Namespace "M006" "namespace" Warning
        why "kubeadm and monitoring look for control plane pods in kube-system"
        fix "namespace: kube-system";
    HostNetworkOff "M007" "host-network-off" Error
        why "a static pod of the control plane starts before there is a pod network, and its \
             addresses are the host's"
        fix "hostNetwork: true";
    PriorityClass "M008" "priority-class" Warning
        why "without the node's highest priority the kubelet may evict the pod when memory or disk \
             run short"
        fix "priorityClassName: system-node-critical";
    ImageTag "M009" "image-tag" Warning
        why "the registry decides which release starts, and the flags can't be checked against it"
        fix "name the release in the image's tag";
    FlagsInShell "M010" "flags-in-shell" Warning
        why "the flags are inside a script: they can't be checked, and signals do not reach the \
             program unless the script ends in exec"
        fix "make the program the command and its flags the args";

    // Checked in `rules/mounts.rs`.
    MountWithoutVolume "M011" "mount-without-volume" Error
        why "the kubelet refuses a pod with a volumeMount that names no volume"
        fix "add the volume, or correct the name";
    CertOutsideMounts "M012" "cert-outside-mounts" Error
        why "a path that no volumeMount covers is read from the image, which does not contain the \
             file"
        fix "mount its directory, or move the file into a mounted one";
    MountElsewhere "M013" "mount-elsewhere" Warning
        why "the flag's path is a different file on the host than in the pod, so tools that read \
             the manifest on the host (kubeadm, or etcdctl by hand) use the wrong file or find \
             none"
        fix "mount the directory at its own path";
    FileMissing "M014" "file-missing" Error
        why "etcd and kube-apiserver exit if a certificate or key is missing; DirectoryOrCreate \
             only creates an empty directory"
        fix "create the file, or correct the flag or the mount";
    NotAFile "M015" "not-a-file" Error
        why "there is a directory in place of the file, often because a mount created it"
        fix "remove the directory and put the file there";
    DataDirOutsideMounts "M016" "data-dir-outside-mounts" Error
        why "data in the container's own file system is lost with the container: the member \
             returns empty, which looks like a failed disk to the cluster, or worse"
        fix "mount the data directory from the host";
    HostPathType "M017" "host-path-type" Error
        why "the kubelet checks the type before it starts the pod, and an unknown one is refused"
        fix "use DirectoryOrCreate for data, Directory or DirectoryOrCreate for certificates";
    DataDirReadOnly "M018" "data-dir-read-only" Error
        why "etcd can't write its data and exits"
        fix "remove readOnly from the mount of the data directory";
    MountPathTwice "M019" "mount-path-twice" Error
        why "the kubelet refuses a container with two mounts at one path"
        fix "remove one of them";

    // Checked in `rules/authentication.rs`.
    PeerClientCertAuthOff "M020" "peer-client-cert-auth-off" Error
        why "whoever reaches the peer port can send Raft messages and read snapshots of all data"
        fix "--peer-client-cert-auth=true with --peer-trusted-ca-file";
    ClientCertAuthOff "M021" "client-cert-auth-off" Error
        why "whoever reaches the client port can read and write every Secret"
        fix "--client-cert-auth=true with --trusted-ca-file";
    TrustedCaMissing "M022" "trusted-ca-missing" Error
        why "with --client-cert-auth but no CA, etcd accepts only client certificates from the \
             image's public CAs, so your own clients are rejected"
        fix "--trusted-ca-file=…/ca.crt";
    PeerTrustedCaMissing "M023" "peer-trusted-ca-missing" Error
        why "with --peer-client-cert-auth but no CA the members refuse each other"
        fix "--peer-trusted-ca-file=…/ca.crt";
    ClientHttp "M024" "client-http" Error
        why "keys, values and Secrets cross the network in clear text, without authentication"
        fix "https in --listen-client-urls and --advertise-client-urls";
    PeerHttp "M025" "peer-http" Error
        why "members replicate all data in clear text and accept anyone as a peer"
        fix "https in --listen-peer-urls and --initial-advertise-peer-urls";
    KeyPairMissing "M026" "key-pair-missing" Error
        why "etcd exits when an https URL has no certificate and key"
        fix "--cert-file and --key-file, or --peer-cert-file and --peer-key-file";
    SelfSignedTls "M027" "self-signed-tls" Error
        why "nobody can verify a certificate that etcd generates for itself, so any server could \
             answer in its place"
        fix "use certificates from a CA instead of --auto-tls and --peer-auto-tls";
    MetricsExposed "M028" "metrics-exposed" Warning
        why "metrics and health over http need no certificate, and reveal keys, load and members"
        fix "listen on loopback, or use https";
    SanCheckOff "M029" "san-check-off" Warning
        why "any certificate from the peer CA is then accepted as a peer, from any address"
        fix "remove the flag and issue peer certificates with the right addresses";

    // Checked in `rules/urls.rs`.
    BadUrl "M030" "bad-url" Error
        why "etcd takes scheme://host:port and exits on anything else, a trailing slash included"
        fix "write https://ADDRESS:PORT, IPv6 as https://[ADDRESS]:PORT";
    ListenOnName "M031" "listen-on-name" Error
        why "etcd listens on addresses only and exits on a DNS name other than localhost"
        fix "use the address of this host";
    ListenLoopbackOnly "M032" "listen-loopback-only" Error
        why "the member advertises an address on which nothing listens, so no other host reaches \
             it"
        fix "listen on the advertised address as well";
    AdvertiseUnreachable "M033" "advertise-unreachable" Error
        why "other members and clients connect to the advertised address; 0.0.0.0 and localhost \
             lead them to themselves"
        fix "advertise the address under which others reach this host";
    ProbeAddress "M034" "probe-address" Error
        why "the probe connects to an address on which etcd does not listen, so the kubelet keeps \
             restarting a healthy etcd"
        fix "listen on the probe's address (normally loopback), or change the probe's host";
    ProbePort "M035" "probe-port" Error
        why "nothing listens on the probe's port, so the kubelet keeps restarting a healthy etcd"
        fix "probe the port of --listen-metrics-urls";
    ProbeScheme "M036" "probe-scheme" Error
        why "the port uses another protocol than the probe, or requires a client certificate, \
             which the kubelet does not have"
        fix "probe http on --listen-metrics-urls";
    AdvertiseNotListened "M037" "advertise-not-listened" Warning
        why "no listen URL matches the advertised address and port, which works only behind \
             address translation"
        fix "listen on the advertised address and port";
    PortTwice "M038" "port-twice" Error
        why "two listeners can't have one address and port: etcd exits"
        fix "give clients, peers and metrics a port each (2379, 2380, 2381)";
    AdvertiseAnnotation "M039" "advertise-annotation" Warning
        why "kubeadm finds members by this annotation: if it is missing or wrong, join, upgrade \
             and reset miss this member or contact another one"
        fix "set it to the value of --advertise-client-urls";

    // Checked in `rules/cluster.rs`.
    NameNotInInitialCluster "M040" "name-not-in-initial-cluster" Error
        why "at its first start etcd looks itself up in --initial-cluster by --name and exits when \
             it is not there"
        fix "make --name one of the names in --initial-cluster";
    MemberTwice "M041" "member-twice" Error
        why "etcd reads two entries with the same name as one member with two URLs, so a member is \
             missing"
        fix "give every member its own name";
    PeerUrlTwice "M042" "peer-url-twice" Error
        why "two members can't have one peer URL: etcd exits"
        fix "give every member its own address";
    PeerUrlDiffers "M043" "peer-url-differs" Error
        why "at its first start etcd compares the peer URLs it advertises with its entry in \
             --initial-cluster and exits when they differ"
        fix "write the same URL in --initial-advertise-peer-urls and --initial-cluster";
    InitialClusterMalformed "M044" "initial-cluster-malformed" Error
        why "--initial-cluster is NAME=URL,NAME=URL without spaces in a URL; etcd exits on \
             anything else"
        fix "write every entry as NAME=https://ADDRESS:2380";
    ClusterStateValue "M045" "cluster-state-value" Error
        why "--initial-cluster-state is new or existing; etcd exits on anything else"
        fix "write new or existing";
    ExistingAlone "M046" "existing-alone" Error
        why "a member that joins an existing cluster asks the other members at its first start; if \
             none is listed, it exits"
        fix "list every member; if this one has lost its data: etcdha member replace";
    NewWithData "M047" "new-with-data" Info
        why "the data directory holds a member, so etcd ignores the initial cluster and its state"
        fix "remove --initial-cluster-state, or write existing";
    DataOfAnotherCluster "M048" "data-of-another-cluster" Error
        why "etcd continues as the member in its data directory, whatever the flags say, and the \
             other members reject it"
        fix "move the data directory away and let the member join with an empty one";
    InitialClusterMissing "M049" "initial-cluster-missing" Error
        why "without --name and --initial-cluster, etcd expects itself at http://localhost:2380; \
             that differs from what it advertises, so it exits at its first start"
        fix "--name=NAME; the initial cluster follows from it";

    // Checked in `rules/flags.rs`.
    LiteralQuotes "M050" "literal-quotes" Error
        why "no shell removes these quotes: they are part of the value the program gets"
        fix "remove the quotes inside the value; YAML's own quotes go around the whole word";
    UnknownFlag "M051" "unknown-flag" Error
        why "etcd exits with status 2 on a flag it does not know"
        fix "correct the spelling, or remove the flag";
    FlagNotInRelease "M052" "flag-not-in-release" Error
        why "this release of etcd does not know the flag and exits with status 2"
        fix "use the flag's name in this release, or another release";
    DeprecatedFlag "M053" "deprecated-flag" Warning
        why "the next minor release does not know this name any more and will not start"
        fix "use the new name";
    FlagRepeated "M054" "flag-repeated" Warning
        why "the last value is used, without a warning; for --etcd-servers, kube-apiserver uses \
             all values"
        fix "give the flag once";
    BooleanWithSpace "M055" "boolean-with-space" Error
        why "a boolean flag takes its value only after =; a separate word ends the flags, and etcd \
             exits"
        fix "write --flag=true";
    StrayWord "M056" "stray-word" Error
        why "flags end at the first word that is not a flag, and etcd exits because of it"
        fix "remove the word, or join it to its flag with =";
    ConfigFile "M057" "config-file" Warning
        why "with --config-file etcd ignores every other flag and variable, so none was checked"
        fix "use flags, or check the file";
    FlagAndVariable "M058" "flag-and-variable" Error
        why "etcd exits when an ETCD_ variable is shadowed by the flag of the same name"
        fix "remove one of the two";
    BadValue "M059" "bad-value" Error
        why "etcd exits on a value it can't read"
        fix "write a value of the flag's type";

    // Checked in `rules/probes.rs`.
    LivenessOnQuota "M060" "liveness-on-quota" Warning
        why "/health fails while the NOSPACE alarm is on; restarting etcd does not free any space, \
             and interrupts whoever compacts and defragments it"
        fix "/livez, or /health?exclude=NOSPACE&serializable=true on older releases";
    LivenessNeedsLeader "M061" "liveness-needs-leader" Warning
        why "/health without serializable=true fails while there is no leader: when one member is \
             lost the kubelet restarts the others too, with growing back-off"
        fix "/livez, or /health?exclude=NOSPACE&serializable=true on older releases";
    LivenessReadyz "M062" "liveness-readyz" Error
        why "/readyz fails on a learner, without a leader and with a CORRUPT alarm: as a liveness \
             probe it kills the member in exactly those cases"
        fix "/livez for liveness, /readyz for readiness";
    StartupKillsLearner "M063" "startup-kills-learner" Warning
        why "a joining member is a learner until it has caught up; a startup probe that fails on \
             learners restarts it if that takes too long"
        fix "/livez as startup probe of a joining member, or a failureThreshold that covers a day";
    ProbePathUnknown "M064" "probe-path-unknown" Error
        why "this release answers 404 there, so the probe always fails and the kubelet kills etcd"
        fix "/health?exclude=NOSPACE&serializable=true";
    LivenessMissing "M065" "liveness-missing" Warning
        why "nobody restarts an etcd that hangs"
        fix "a liveness probe on /livez at the metrics port";

    // Checked in `rules/storage.rs`.
    QuotaDefault "M066" "quota-default" Warning
        why "etcd's default quota is 2 GiB; when it is used up every write is refused until \
             someone compacts, defragments and disarms the alarm"
        fix "--quota-backend-bytes=8589934592";
    QuotaTooLarge "M067" "quota-too-large" Warning
        why "etcd is designed for databases up to 8 GiB: with larger ones, starts, snapshots and \
             joins take minutes and need as much memory"
        fix "at most 8589934592";
    ForceNewCluster "M068" "force-new-cluster" Error
        why "each start removes all other members from the cluster: the flag is for a single start \
             after a disaster, but a static pod restarts"
        fix "remove the flag";
    NoFsync "M069" "no-fsync" Error
        why "acknowledged writes are lost when the host loses power, and the member votes as if \
             they were not"
        fix "remove the flag";

    // Checked in `rules/certificates.rs`.
    SanLacksAdvertised "M070" "san-lacks-advertised" Error
        why "clients and members dial the advertised address and refuse a certificate that does \
             not name it"
        fix "issue the certificate again with that address: etcdha certs renew";
    SanLacksListened "M071" "san-lacks-listened" Error
        why "clients that connect to this listen address (the local apiserver uses 127.0.0.1) \
             reject a certificate without it"
        fix "issue the certificate again with that address: etcdha certs renew";
    SanEmpty "M072" "san-empty" Error
        why "a certificate without subject alternative names is refused by every Go client since \
             1.15, common name or not"
        fix "issue the certificate again with names: an empty host in a cfssl file gives none";
    ExtendedKeyUsage "M073" "extended-key-usage" Error
        why "peers are server and client to each other, and etcd's own gateway uses the server \
             certificate as a client: both certificates need server auth and client auth"
        fix "issue the certificate again with both usages";
    CertificateValidity "M074" "certificate-validity" Error
        why "every TLS handshake with a certificate that is not valid now fails"
        fix "etcdha certs renew; and check the host's clock";
    CertificateExpires "M075" "certificate-expires" Warning
        why "when it expires every TLS handshake fails at once"
        fix "etcdha certs renew";
    CertificateIssuer "M076" "certificate-issuer" Error
        why "the other side trusts only that CA, and rejects the certificate"
        fix "issue the certificate from that CA, or add its CA to the trusted file";
    KeyMismatch "M077" "key-mismatch" Error
        why "etcd and kube-apiserver exit when the key is not the certificate's"
        fix "install a certificate and key that belong together";
    KeyReadable "M078" "key-readable" Warning
        why "anyone who can read the key can act as this member"
        fix "chmod 600";
    NotACertificate "M079" "not-a-certificate" Error
        why "etcd and kube-apiserver exit if the file contains no certificate, or a CA file \
             anything else; and nothing verifies against a file without CA certificates"
        fix "put the right file there";

    // Checked in `rules/apiserver.rs`.
    EtcdServersMissing "M080" "etcd-servers-missing" Error
        why "kube-apiserver exits without --etcd-servers"
        fix "--etcd-servers=https://127.0.0.1:2379, or every member's client URL";
    EtcdServersHttp "M081" "etcd-servers-http" Error
        why "Secrets cross the wire in clear text, to an etcd that takes writes from anyone"
        fix "https in --etcd-servers, and an etcd that requires certificates";
    EtcdServersMalformed "M082" "etcd-servers-malformed" Error
        why "kube-apiserver can't connect to an invalid URL, and exits on a malformed override"
        fix "https://ADDRESS:2379,… and GROUP/RESOURCE#https://ADDRESS:2379;…";
    EtcdCafileMissing "M083" "etcd-cafile-missing" Error
        why "without --etcd-cafile etcd's certificate is checked against the image's public CAs, \
             and no connection succeeds"
        fix "--etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt";
    EtcdClientPairMissing "M084" "etcd-client-pair-missing" Error
        why "etcd requires a client certificate, and kube-apiserver has none"
        fix "--etcd-certfile and --etcd-keyfile of apiserver-etcd-client";
    EtcdClientUsage "M085" "etcd-client-usage" Error
        why "etcd refuses a client certificate whose extended key usage lacks client auth"
        fix "issue apiserver-etcd-client again with client auth";
    EtcdClientIssuer "M086" "etcd-client-issuer" Error
        why "etcd accepts only certificates from its own CA, and kube-apiserver verifies etcd only \
             with the CA in --etcd-cafile; a wrong CA takes the apiserver down for 20 s and more"
        fix "issue apiserver-etcd-client from etcd's CA, and name that CA in --etcd-cafile";
    EtcdServersUnknown "M087" "etcd-servers-unknown" Error
        why "none of the given members serves clients at this URL"
        fix "use the members' advertised client URLs";
    LocalMemberOnly "M088" "local-member-only" Info
        why "kubeadm's default for stacked etcd: this apiserver is down whenever its own member \
             is, even if the cluster is not"
        fix "fine behind a load balancer; otherwise: etcdha etcd repoint";
    EtcdServersMixed "M089" "etcd-servers-mixed" Error
        why "the servers belong to different clusters: reads and writes go to either of them, \
             which silently corrupts the data"
        fix "list members of one cluster";

    // Checked in `rules/nodes.rs`.
    InitialClusterDisagrees "M090" "initial-cluster-disagrees" Error
        why "members that start with different initial clusters form different clusters, or refuse \
             each other"
        fix "list the same members at the same URLs everywhere; a joining member lists all of them";
    NameOnTwoNodes "M091" "name-on-two-nodes" Error
        why "two members of one name take each other's entry in --initial-cluster"
        fix "give every member its own name";
    UrlOnTwoNodes "M092" "url-on-two-nodes" Error
        why "two members advertise one address, so clients and peers reach the wrong one"
        fix "advertise each host's own address";
    TokenDiffers "M093" "token-differs" Error
        why "the token determines the cluster id: members that start a new cluster with different \
             tokens form different clusters"
        fix "use one --initial-cluster-token";
    CaDiffers "M094" "ca-differs" Error
        why "members that trust different CAs refuse each other's certificates"
        fix "install the same CA file on every host";
    ReleasesApart "M095" "releases-apart" Error
        why "etcd supports members at most one minor release apart; a newer one refuses to join"
        fix "upgrade one minor release at a time";
    DataOfTwoClusters "M096" "data-of-two-clusters" Error
        why "the data directories belong to different clusters, so the members refuse each other \
             whatever the flags say"
        fix "move the wrong one away and let that member join with an empty directory";
    EvenMembers "M097" "even-members" Warning
        why "an even number of members tolerates no more failures than one member fewer, and there \
             is one more that can fail"
        fix "use one, three or five members";
    NewOnJoin "M098" "new-on-join" Error
        why "with state new, a member that should join a running cluster starts a new one instead, \
             and the other members reject it"
        fix "--initial-cluster-state=existing";
    DataCopied "M099" "data-copied" Error
        why "two hosts have a copy of the same member's data: both would act as that member, and \
             its vote would count twice"
        fix "remove the copy, and let that host join as a member of its own";

    // Checked in `rules/operation.rs`.
    AdvertiseMissing "M100" "advertise-missing" Error
        why "etcd exits if --listen-client-urls is set without --advertise-client-urls"
        fix "--advertise-client-urls=https://ADDRESS:2379";
    SingleMemberOutOfReach "M101" "single-member-out-of-reach" Warning
        why "a single member works with loopback addresses, but no second one can join it"
        fix "listen on this host's address and advertise it, before the cluster grows";
    ClientCertificatesImplied "M102" "client-certificates-implied" Info
        why "a trusted CA alone already makes etcd require client certificates, but people and \
             security scanners can't see that from the flags"
        fix "--client-cert-auth=true and --peer-client-cert-auth=true";
    ReleaseOutOfSupport "M103" "release-out-of-support" Warning
        why "releases before 3.4 get no fixes, not even for lost data, and their flags can't be \
             checked"
        fix "upgrade one minor release at a time";
    LoopbackNotListened "M104" "loopback-not-listened" Warning
        why "kubeadm points the apiserver beside etcd at 127.0.0.1: after its next upgrade or join \
             that apiserver finds no etcd"
        fix "add https://127.0.0.1:2379 to --listen-client-urls";
    KeyUnreadable "M105" "key-unreadable" Error
        why "etcd and kube-apiserver exit if they can't read the key, and accept no passphrase for \
             it"
        fix "install a key without a passphrase, with mode 0600";
    FlagInBothSpellings "M106" "flag-in-both-spellings" Error
        why "etcd 3.6 exits on an experimental flag beside its new name or its feature gate, even \
             with equal values"
        fix "remove the experimental flag, also from etcd.local.extraArgs in kubeadm-config";
}
