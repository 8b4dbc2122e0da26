//! The refusals of `certs`.

use super::{Section, explain};

pub(super) const CERTS: Section = Section {
    heading: "etcdha certs",
    before: "\
`certs gen`, `renew`, `csr`, `sign` and `revoke` also refuse with `ca-unusable`,
`template-unusable`, `unknown-member` and `locked`.",
    refusals: explain! {
        ForeignCa
            found "A node trusts neither the signing CA nor its root, the key of a separate CA for \
                   peers is missing, or `pki.ca` names the root of a certificate that an \
                   intermediate CA has issued"
            why "The node would not trust the new certificates, or they would lose their chain"
            fix "Name the CA that has signed under `pki.ca`, or add the new one to the node's file";
        KeyUnusable
            found "An existing private key is damaged or encrypted, or other users could read it"
            why "etcdha replaces no key unasked, and must not issue a certificate for this one"
            fix "Move it away, or put an unencrypted key with mode 0600 there";
        KeyMismatch
            found "The key beside a signing request does not belong to it"
            why "Certificate and key would not match"
            fix "Make the request again: `etcdha certs csr`";
        RequestRefused
            found "A request asks for something that the profile does not allow, such as a CA \
                   certificate"
            why "The requester must not decide what the CA signs"
            fix "Correct the request, pass `--names`, or choose a profile that allows it";
        CertificateInUse
            found "`certs revoke` finds the certificate on a node, or etcdha itself connects with \
                   it"
            why "The members would cut that node off"
            fix "`etcdha certs renew --new-key` first, then revoke it with `--serial`";
        CertificatesExpired
            found "`renew-ca` or `rotate` finds an expired certificate on a host"
            why "Restarts in turn need a cluster that works"
            fix "`etcdha certs renew --all` first";
        CertificateUnreadable
            found "A certificate file or a kubeconfig is damaged, or `rotate` finds no certificate \
                   to probe a member with"
            why "Only a certificate that can be read can be signed again"
            fix "Restore it, or reissue it: etcd's with `etcdha certs renew` or `certs gen --on \
                 hosts`, the others with kubeadm";
        CaRotating
            found "`ca-rotation.pem` lies beside the key of etcd's CA, or a master has \
                   `key-rotation.json`"
            why "A renewal would drop the cross certificate, or sign with the wrong key"
            fix "Finish the rotation: `etcdha certs rotate etcd-ca`, or `etcdha certs rotate` for \
                 the second file";
        KeyNotRotatable
            found "An apiserver is not ready, serves a certificate of another CA, or names \
                   another copy of a key than the controller manager. For a CA: it is \
                   external, has `pathlen` 0, or has a second purpose. For `ca` and \
                   `service-accounts`: a node can't be reached, or is not in the cluster file. For \
                   `encryption`: the configuration has a KMS provider or a wildcard, differs \
                   between masters, or is under `apiserver.files`. Or a webhook or a policy \
                   rejects an object that the rotation has to write"
            why "A node would be locked out, or the old key would stay in use"
            fix "Correct that, or name only the other keys";
        OtherClients
            found "`rotate` finds another host connected to etcd, or an apiserver that is no \
                   static pod"
            why "They get no new certificates, and would be locked out"
            fix "`--keep-old` [gives them \
                 time](../guides/certificates.md#if-etcd-has-other-clients) if the old CA can \
                 cross-sign. `--allow-other-clients` goes on";
    },
    after: "\
`certs renew --all`, `renew-ca` and `rotate` also refuse as [`member restart`](#maintenance)
does, and with:

- `clock-skew`: a host's clock differs from this machine's by five minutes or more, or a certificate
  is not valid yet. Correct the clocks.
- `host-files-only`: a host is only mounted, so nothing can be restarted there. Give it `ssh:`.
- `ca-unusable`: a certificate has less than 30 days left, and its issuer's key was not found. For
  etcd's CA: Kubernetes uses the same CA, the members' certificates are not all signed by one CA,
  that is an intermediate CA, `--peers` finds no separate CA, or `pki.ca` does not name two files on
  one host. It also refuses if a key that it would replace is encrypted, and `ETCDHA_CA_PASSPHRASE`
  does not open it.",
};
