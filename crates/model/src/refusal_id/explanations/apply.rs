//! The refusals of `apply` and `reset`.

use super::{Section, explain};

pub(super) const APPLY: Section = Section {
    heading: "etcdha apply",
    before: "\
It also has the refusals of `node prepare`, `certs gen`, `config upload`, `frontend install`,
`render frontend`, `member add`, `member remove`, `member restart` and `etcd upgrade`.
`etcdha reset` has some of them.",
    refusals: explain! {
        EndpointByHand
            found "The default endpoint or `pki.ca` can't be added to the cluster file, which has \
                   an alias there"
            why "Other commands must know them"
            fix "Add the keys from the message";
        KubeadmConfigUnusable
            found "The file `kubeadm.config` is missing or is no configuration of kubeadm, or it \
                   disagrees with the cluster file. Or kubeadm can't write a control plane from \
                   the ConfigMap `kubeadm-config`"
            why "One of the two would be overridden silently"
            fix "Correct the line or the field that the message names";
        AddonUnusable
            found "A file under `addons` is missing, is a URL, is not YAML, or has the name of \
                   another"
            why "It could not be applied"
            fix "Correct or download it";
        ComponentSettingUnusable
            found "A flag, volume or file under `apiserver`, `controllerManager` or `scheduler` \
                   can't work on every master, or the flag that decrypts Secrets was deleted from \
                   the file"
            why "The component would not start, or could not read its data"
            fix "Correct the field that the message names";
        NetworksOverlap
            found "The networks of a new cluster's pods and Services overlap, or contain the address of a node"
            why "Packets would go to the wrong place, and the networks can't be changed later"
            fix "Give each a network of its own under `networking`";
        ClusterExists
            found "`apply` would create a cluster, but a host is a node or has etcd's files, or \
                   the hosts of an etcd without Kubernetes have lost the CA that the cluster file \
                   names"
            why "A new cluster would take the place of one that may be restored"
            fix "Correct the cluster file, run `etcdha restore`, or run `etcdha reset`; for an \
                 empty etcd with a new CA, delete `pki.ca`";
        BackupIncomplete
            found "The backup lacks a CA, a key, a manifest, a file that a flag names or an \
                   encryption key, or has a key that is damaged"
            why "The new masters could not serve the old nodes, or could not read the Secrets"
            fix "Use another backup; `etcdha snapshot verify` also checks its keys. Or [supply the \
                 keys](restore.md#a-snapshot-without-files) yourself";
        OldMasterServes
            found "An apiserver or etcd still answers at the address of a master that a rebuild \
                   replaces"
            why "The nodes would be torn between two clusters"
            fix "Switch that host off, or repair the cluster from it with `etcdha recover`";
        NoApiserver
            found "No master has `admin.conf` and a ready apiserver"
            why "Nodes join through the API"
            fix "See `etcdha status`";
        EndpointInUse
            found "A master is to leave, and a node's server leads to no master that stays, or it \
                   alone has the endpoint's address, or a node that `apply` has not reached may \
                   still use it, or your load balancer reaches no other master, or a DaemonSet \
                   names it"
            why "Those nodes would lose the API"
            fix "Run `etcdha apply` first, or as the message says";
        EndpointUnusable
            found "`node clean --hand-back` has no endpoint for nodes with a front end, or one that a \
                   node can't reach, or one that etcdha itself serves"
            why "The nodes would lose the API"
            fix "Name a load balancer for the apiservers, or one master's address and port";
        EtcdPartlyReset
            found "`reset` names all masters, and some but not all members of an external etcd"
            why "That etcd could lose its quorum"
            fix "Name all members or none, or remove them first";
        PodRejected
            found "kube-proxy has to restart, and the apiserver rejects a trial of its new pod, \
                   for example because an admission webhook is down"
            why "Each node would be left without kube-proxy"
            fix "Repair the webhook or the policy, or exempt `kube-system` from it";
        KubeconfigUnreadable
            found "A kubeconfig in `/etc/kubernetes` has no usable server"
            why "It is unknown what that node depends on"
            fix "Repair the file";
        HostOfOtherCluster
            found "A host has another Kubernetes CA"
            why "It belongs to another cluster, or did"
            fix "Correct the cluster file, or run `kubeadm reset` there";
        HostUnexpected
            found "A master is declared as a worker, lacks `kubelet.conf` or a manifest, starts a \
                   component through a shell, or runs other flags than its manifest has. Or its \
                   apiserver would call a new host through an HTTP proxy. Or two entries are the \
                   same Node"
            why "Joining it again would overwrite what is left, and an untested manifest must not \
                 be passed on"
            fix "As the message says";
        EndpointDiffers
            found "The cluster has an endpoint or a virtual address, and the file has another or \
                   none"
            why "An outdated file would take it away"
            fix "Put it into the file. To change it, run `etcdha config upload` or `etcdha \
                 frontend install` first";
        FieldDiffers
            found "A key of the cluster file has another value than the running cluster, and \
                   `apply` [can't change it](apply.md#changes-of-the-cluster-file)"
            why "The file would seem to be in effect, and a new host would get other settings than \
                 the others"
            fix "Give the key the value that the message shows, or delete it";
        NodeUndeclared
            found "A master is not in the cluster file. Or kube-proxy is to use the front end, and \
                   a running Node is not in the file or is absent. A Node that can't be reached \
                   counts only if the endpoint is an address or has another port than the \
                   apiservers"
            why "The front ends would drop that master, or that kube-proxy would lose the API"
            fix "Add the node; one that is gone with `state: absent`";
        NodeJoinedLater
            found "An entry has `state: absent`, and its node has joined after an earlier removal \
                   of that name"
            why "The entry may be a forgotten one, and the node a new one that is in use"
            fix "Delete `state: absent`, or remove the node with `etcdha apply --remove-again \
                 NODE`";
        NodeNameTaken
            found "A host has not joined, or is absent and can't be reached, but its Node is ready"
            why "The Node of a running kubelet would be deleted"
            fix "Correct the cluster file. If that machine is gone, wait a minute";
        KubernetesMissing
            found "A new host has no kubeadm or no kubelet, a master has no kubectl for an \
                   add-on, or a host has no way to get the programs of an upgrade"
            why "The step would fail"
            fix "Install it, or use `--packages`";
        ReleaseDiffers
            found "kubeadm on a new host or a running apiserver has another minor release than the \
                   cluster, or a kubelet is newer or more than three behind"
            why "Kubernetes does not support that"
            fix "Install the cluster's release, or finish the upgrade";
        UpgradeUnsupported
            found "`kubernetes.version` is more than one minor release ahead or older than 1.32, \
                   or nodes are to join or leave in the same run"
            why "Kubernetes skips no minor release, an older kubeadm can't leave the restarts to \
                 etcdha, and a new node would meet two releases"
            fix "Take one step in each run of `etcdha apply`";
        HostUnfit
            found "`node check` finds no container runtime, another cgroup driver than the \
                   kubelet's, a taken or closed port, or a wrong clock; a new master fails one of \
                   kubeadm's checks, or can't resolve the endpoint; etcdha would have to be copied \
                   to a read-only file system; SELinux would block a proxy; or the proxy `lvs` \
                   meets kube-proxy in the mode `ipvs`"
            why "The join would fail, or pods would keep restarting"
            fix "As the message says";
        ImageMissing
            found "A new master can't pull an image. With `--packages`: they have images, but not \
                   one that a new node needs and lacks"
            why "Its pods would never start"
            fix "Correct the version or the repository, or bring the image";
        MasterNotReproducible
            found "A running master, or the one in a backup, has a setting that a new one can't be \
                   given: an address without a counterpart, a server or a socket on the host \
                   itself, or a file of its kubelet"
            why "The new master would not start, or would behave differently"
            fix "As the message says";
        KubeadmConfigIncomplete
            found "Before Kubernetes 1.22, a running master's pod differs from what kubeadm would \
                   write"
            why "That kubeadm takes no patches, so new masters would behave differently"
            fix "Put the settings into the ConfigMap `kubeadm-config`, or upgrade";
        SharedFileMissing
            found "The running master lacks a CA's key or the service account key, or the first \
                   master of a new cluster a file that a flag names, or a new master a file that \
                   the pods write to. For `restore`: no host and no backup has a lost file, or an \
                   apiserver that it would stop lacks one"
            why "kubeadm can't issue a new master's certificates, and a reset could delete the \
                 last copy"
            fix "Copy it there, or [name a backup](../emergency/restore.md#a-host-has-lost-files)";
        SharedFileDiffers
            found "A new master or member has a shared file with other contents, or a backup has \
                   another CA than the masters"
            why "The masters would disagree"
            fix "Move it away, or name a later backup";
        VipInUse
            found "Something answers at the virtual address before any front end is installed, or \
                   a host has the proxies' address"
            why "The front end would hide it"
            fix "Choose another address, or name your load balancer as the endpoint";
    },
    after: "",
};
