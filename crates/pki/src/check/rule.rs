//! The rules, their ids and their names.
//!
//! Invariant: an id is never reused for another meaning. Ids are grouped by tens: files, keys,
//! bundles, authorities, trust, time, names, usages, strength, duplicates, nodes.

etcdha_model::rules! {
    /// A rule that a tree of certificates can break.
    table "# Findings of `etcdha certs check`\n\nIds are stable. An error fails or is unsafe today. Whether \
             a finding is an error or a\nwarning depends on the rule and, for some rules, on what the file \
             is used for.\n";

    /// A certificate or key that must be there is missing.
    MissingFile "P001" "missing-file";
    /// A file cannot be read.
    UnreadableFile "P002" "unreadable-file";
    /// A file is empty.
    EmptyFile "P003" "empty-file";
    /// A file is not PEM, the only form that etcd reads.
    NotPem "P004" "not-pem";
    /// A PEM block is damaged, or its contents are.
    DamagedPem "P005" "damaged-pem";
    /// There is text around the PEM blocks.
    StrayText "P006" "stray-text";
    /// A file does not contain what its name says.
    WrongKind "P007" "wrong-kind";
    /// A certificate has no private key beside it.
    CertificateWithoutKey "P008" "certificate-without-key";
    /// A private key has no certificate beside it.
    KeyWithoutCertificate "P009" "key-without-certificate";

    /// A private key does not belong to its certificate.
    KeyMismatch "P010" "key-mismatch";
    /// A private key can be read or written by others than its owner.
    KeyExposed "P011" "key-exposed";
    /// A private key is encrypted, which etcd cannot read.
    KeyEncrypted "P012" "key-encrypted";
    /// A certificate file also holds a private key.
    KeyInCertificateFile "P013" "key-in-certificate-file";
    /// A key file holds several private keys.
    SeveralKeys "P014" "several-keys";
    /// A private key has an unexpected owner.
    KeyOwner "P015" "key-owner";
    /// A certificate or CA file can be replaced by others than its owner.
    WritableByOthers "P016" "writable-by-others";
    /// The user that runs etcd cannot read a file that etcd needs.
    ClosedToEtcd "P017" "closed-to-etcd";

    /// A certificate's file also contains certificates that do not lead to its CA.
    SeveralCertificates "P020" "several-certificates";
    /// A trust bundle holds several CAs.
    SeveralCas "P021" "several-cas";

    /// A certificate that is trusted as a CA is not a CA certificate.
    NotACa "P030" "not-a-ca";
    /// A CA's key usage does not allow it to sign certificates.
    CaWithoutCertSign "P031" "ca-without-cert-sign";
    /// There are more CAs between certificate and root than the path length allows.
    PathLength "P032" "path-length";
    /// A server, peer or client certificate is a CA certificate.
    LeafIsCa "P033" "leaf-is-ca";
    /// A CA's extended key usage does not allow what its certificates need.
    CaUsage "P034" "ca-usage";
    /// A CA's name constraints do not allow a name in its certificate.
    NameConstraint "P035" "name-constraint";

    /// A certificate was signed by a CA that is not trusted here.
    NotSignedByCa "P040" "not-signed-by-ca";
    /// A certificate was signed by a CA of the same name but with another key.
    WrongCaSameName "P041" "wrong-ca-same-name";
    /// The key identifiers of certificate and CA differ although the signature holds.
    KeyIdMismatch "P042" "key-id-mismatch";
    /// A signature cannot be verified.
    Unverifiable "P043" "unverifiable-signature";
    /// A certificate has a critical extension that etcd's TLS library refuses.
    UnknownCritical "P044" "unknown-critical-extension";
    /// A certificate is revoked by a CRL in the tree.
    Revoked "P045" "revoked";
    /// A CRL is PEM or of version 1, with which etcd 3.6 and later reject every certificate.
    CrlFormat "P046" "crl-format";
    /// A certificate is revoked, but a member lacks that CRL or the flag that names it.
    CrlNotEnforced "P047" "crl-not-enforced";

    /// A certificate has expired.
    Expired "P050" "expired";
    /// A certificate is not valid yet.
    NotYetValid "P051" "not-yet-valid";
    /// A certificate expires soon.
    ExpiresSoon "P052" "expires-soon";
    /// A certificate outlives its CA.
    OutlivesCa "P053" "outlives-ca";
    /// A CRL is out of date.
    StaleCrl "P054" "stale-crl";

    /// A server or peer certificate lacks an address of its node.
    MissingAddress "P060" "missing-address";
    /// A server or peer certificate lacks a name of its node.
    MissingName "P061" "missing-name";
    /// A server or peer certificate lacks localhost or a loopback address.
    MissingLoopback "P062" "missing-loopback";
    /// A certificate or request contains an empty DNS name.
    EmptyName "P063" "empty-name";
    /// A server or peer certificate contains no names at all.
    NoNames "P064" "no-names";
    /// A certificate or request contains an invalid DNS name.
    MalformedName "P065" "malformed-name";

    /// A certificate lacks an extended key usage that it needs.
    MissingUsage "P070" "missing-usage";
    /// A certificate has an extended key usage that it does not need.
    NeedlessUsage "P071" "needless-usage";
    /// A certificate's key usage lacks digital signature.
    KeyUsage "P072" "key-usage";

    /// A key is too short.
    WeakKey "P080" "weak-key";
    /// A signature uses a broken hash algorithm.
    WeakSignature "P081" "weak-signature";
    /// A key is of a kind that etcd's TLS library cannot use.
    UnusableKey "P082" "unusable-key";

    /// Two certificates from one CA have the same serial number.
    DuplicateSerial "P090" "duplicate-serial";
    /// Two certificates share one key.
    SharedKey "P091" "shared-key";
    /// A certificate's serial number is negative, which newer releases of etcd refuse.
    NegativeSerial "P092" "negative-serial";

    /// Nodes trust different CAs.
    CaDiffers "P100" "ca-differs";
    /// The CA's private key is on a node that does not need it.
    CaKeyOnNode "P101" "ca-key-on-node";
    /// Nodes share one server or peer certificate.
    SharedByNodes "P102" "shared-by-nodes";
    /// A running server presents another certificate than the one in its file.
    ServedDiffers "P103" "served-differs";
}
