//! The refusals of the commands that set up a host.

use super::{Section, explain};

pub(super) const BUNDLE: Section = Section {
    heading: "etcdha bundle",
    before: "\
It also refuses with `certificate-invalid`, `manifest-impossible` and `file-exists`.",
    refusals: explain! {
        CertificatesMissing
            found "A file is missing in `pki/nodes/NAME`"
            why "A bundle packs certificates and does not issue them"
            fix "`etcdha certs gen NAME`";
        BundleDamaged
            found "The bundle is cut short, has a wrong digest, or holds a link or an unexpected \
                   path"
            why "It is not what was made"
            fix "Copy it again, or create it again";
        BundleEncrypted
            found "The bundle is encrypted to a key that was not given"
            why "It can't be read"
            fix "`--identity FILE`";
        NameDropped
            found "A certificate of the bundle lacks a name or address that the host's certificate \
                   has, and that its etcd or apiserver uses"
            why "Clients and peers could no longer verify the member"
            fix "Correct the cluster file, then `etcdha certs renew NAME --on operator` and \
                 `etcdha bundle create NAME`";
        BundleOfAnother
            found "This machine does not have the node's address, or trusts another CA"
            why "It would get the keys of another node or cluster"
            fix "Apply it on its own node";
    },
    after: "",
};

pub(super) const JOIN: Section = Section {
    heading: "etcdha node join",
    before: "\
It also refuses with the ids of `frontend install`, and with these:

- `apiserver-ca-differs` if the master's CA does not have the given hash.
- `host-of-other-cluster` if the host has another Kubernetes CA.
- `host-unfit` if the host is a master, or lacks kubeadm, the kubelet or systemd.
- `node-name-taken` if the host has the name of a master.
- `no-apiserver` if the endpoint does not answer, and `apply` has published no front end.",
    refusals: explain! {
        TokenRejected
            found "The master does not accept the bootstrap token"
            why "The kubelet would get no certificate"
            fix "Make a new one with `kubeadm token create` on a master";
    },
    after: "",
};

pub(super) const PREPARE: Section = Section {
    heading: "etcdha node prepare",
    before: "It also refuses with `hosts-name-taken` and `hosts-block-torn`.",
    refusals: explain! {
        HostFilesOnly
            found "Only the files of a host can be reached (`root:`)"
            why "Its kernel can't be changed through them"
            fix "Run it on that host, or set `ssh:`";
        SettingOverruled
            found "Another file sets a kernel setting differently each time the host starts, and \
                   is read last"
            why "The setting would be lost with the next restart"
            fix "Delete the line from that file";
        FileMasked
            found "A file to be written is a link to `/dev/null`"
            why "Somebody has switched it off"
            fix "Remove the link, or make the changes in a file of your own";
        SwapPolicyUnknown
            found "The host has swap, and the kubelet's configuration is not valid"
            why "The kubelet may allow swap, and pods may need it"
            fix "Repair the file named in the message";
    },
    after: "",
};

pub(super) const PACKAGES: Section = Section {
    heading: "Packages",
    before: "\
`node packages` and `--packages` also refuse with `file-exists`, `release-differs`, `disk-space`,
`host-files-only`, and `file-masked` for a masked unit. See
[Hosts without a network](../guides/offline.md).",
    refusals: explain! {
        PackagesDamaged
            found "The archive or directory is cut short, differs from its `packages.json` or from \
                   `--packages-sha256`, holds a link or an unexpected path, or has a later format"
            why "It is not what was made, or would write outside its place"
            fix "Copy it again, or make it again";
        PackagesIncomplete
            found "The source lacks a program, a unit, an image or a layer of an image that a node \
                   needs"
            why "A host without a network could not get it"
            fix "Install, pull or add what the message names";
        PackagesUnfit
            found "A host has another architecture, no systemd, another runtime than containerd, \
                   or a read-only directory for a file; or neither it nor the packages have \
                   containerd"
            why "The programs would not run, or the images could not be imported"
            fix "Make packages for that host, or prepare it without them";
        ProgramShadowed
            found "A host has another kubeadm, kubelet or containerd in a directory that is \
                   searched first"
            why "It would be run in the place of the installed one"
            fix "Remove the file named in the message";
    },
    after: "",
};
