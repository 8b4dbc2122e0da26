//! The rules of `frontend check`.

etcdha_model::rules! {
    /// A rule that a node's front end can break.
    table "# Findings of `etcdha frontend check`\n\nIds are stable.\n";

    /// A controller is installed, but does not answer.
    CareSilent "care-silent";
    /// The front end's file has a setting that deserves a warning.
    Declaration "declaration";
    /// No apiserver is ready, so connections go to others.
    FailedOpen "failed-open";
    /// With `serveRemote`, a chain of nftables may drop what other hosts send to the virtual address.
    ForwardingDropped "forwarding-dropped";
    /// With `serveRemote`, iptables-legacy filters on the node, and its rules can't be read.
    ForwardingUnseen "forwarding-unseen";
    /// The IPVS table also has virtual services of another program, which may delete the front end's.
    IpvsShared "ipvs-shared";
    /// The kernel's table differs from what is declared.
    KernelDiffers "kernel-differs";
    /// The apiservers were not asked for their health, because their CA can't be used.
    NotAsked "not-asked";
    /// The controller has taken an apiserver out as dead.
    ServerDead "server-dead";
    /// An apiserver was drained by hand.
    ServerDrained "server-drained";
    /// An apiserver accepts connections, but does not answer the health check.
    ServerSilent "server-silent";
    /// An apiserver accepts no connection from this node.
    ServerUnreachable "server-unreachable";
    /// An apiserver is not ready.
    ServerUnready "server-unready";
    /// An interface of the node has the virtual address.
    VipIsAnAddress "vip-is-an-address";
    /// A request to the virtual address finds no certificate that is valid for that address.
    VipNotCertified "vip-not-certified";
    /// An apiserver's certificate has neither the virtual address nor a name that resolves to it.
    VipNotInCertificate "vip-not-in-certificate";
    /// The virtual address accepts connections, but a request gets no answer.
    VipSilent "vip-silent";
    /// Connections to the virtual address don't reach an apiserver.
    VipUnreachable "vip-unreachable";
}
