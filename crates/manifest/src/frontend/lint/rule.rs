//! The rules for the files of load balancers.

etcdha_model::rules! {
    /// A rule that a load balancer's configuration can break.
    table "# Findings of `etcdha lint`

Ids are stable. F003, F004 and F060 to F062 need the cluster file.

- **error**: clients are sent to an apiserver that does not answer, or are cut off from all of
  them
- **warning**: it works, but fails worse than necessary in a foreseeable case
- **info**: good to know
";

    UnknownFile "F000" "unknown-file" Error
        why "the file belongs to none of haproxy, keepalived, nginx and kube-proxy, so nothing was \
             checked"
        fix "pass haproxy.cfg, keepalived.conf, nginx.conf, or a file with a \
             KubeProxyConfiguration";
    NoApiservers "F001" "no-apiservers" Info
        why "no server in the file is recognised as an apiserver, so nothing was checked"
        fix "name the apiservers' port with a cluster file: --config etcdha.yaml";
    OneApiserver "F002" "one-apiserver" Warning
        why "with a single apiserver, nothing takes over if it fails"
        fix "list every control plane node";
    ApiserverMissing "F003" "apiserver-missing" Error
        why "a control plane node in the cluster file gets no connections, so it can't take over \
             when others fail"
        fix "add the node, or write the file again: etcdha render frontend";
    ApiserverUnknown "F004" "apiserver-unknown" Error
        why "a server is not a control plane node in the cluster file: it was removed or belongs \
             to others, and connections to it hang or reach the wrong host"
        fix "remove the server, or write the file again: etcdha render frontend";
    PortClash "F005" "port-clash" Warning
        why "on a control plane node, the apiserver uses this port on every address, so whichever \
             of the two starts second fails"
        fix "use another port for the proxy, such as 8443, in the control plane's endpoint too; or \
             a host without an apiserver";
    SameAddress "F006" "same-address" Warning
        why "one apiserver gets the connections of two, and the other gets none"
        fix "give each server its own address";
    NameNeverResolved "F007" "name-never-resolved" Error
        why "the name is resolved neither at the start nor later, so the server has no address and \
             gets no connections"
        fix "add a resolvers section and name it on the server, or use addresses instead of names";
    NoServerInUse "F008" "no-server-in-use" Error
        why "every server is disabled, down or without an address, so clients are refused"
        fix "enable the servers that work";
    CheckMissing "F010" "check-missing" Error
        why "without a health check, a dead server keeps getting its share of the connections"
        fix "ask for /readyz over TLS";
    TcpCheckOnly "F011" "tcp-check-only" Error
        why "an apiserver that starts, shuts down or has lost etcd still takes connections and \
             begins TLS, so it keeps getting clients"
        fix "ask for /readyz over TLS";
    CheckVerifyNone "F012" "check-verify-none" Warning
        why "any server that answers on that address passes, whatever certificate it has"
        fix "verify required with ca-file /etc/kubernetes/pki/ca.crt and verifyhost kubernetes";
    CheckNotReadyz "F013" "check-not-readyz" Warning
        why "only /readyz fails while an apiserver starts or shuts down: with /healthz, /livez or \
             /version it still gets clients, and a graceful shutdown breaks requests"
        fix "ask for /readyz";
    WatchesCut "F014" "watches-cut" Warning
        why "watches are quiet for minutes: a shorter timeout cuts them, and every client lists \
             everything again"
        fix "one hour for both directions";
    ConnectTimeoutLong "F015" "connect-timeout-long" Warning
        why "a client waits that long for a host that is gone before another one is tried"
        fix "one second";
    CheckSlow "F016" "check-slow" Warning
        why "a dead apiserver keeps getting connections for that long"
        fix "inter 1s fastinter 200ms fall 2 with timeout check 1s";
    NoRedispatch "F017" "no-redispatch" Warning
        why "a refused connection is retried only at the same dead server"
        fix "option redispatch 1 with retries 3";
    SessionsKept "F018" "sessions-kept" Warning
        why "clients of an apiserver that died silently wait for their own timeouts, which take up \
             to 15 minutes"
        fix "on-marked-down shutdown-sessions";
    StatsOpen "F019" "stats-open" Warning
        why "anyone who reaches the port can see the control plane's addresses and load, and with \
             stats admin can stop it"
        fix "bind to 127.0.0.1, or require a password";
    TlsEndsHere "F020" "tls-ends-here" Error
        why "client certificates don't pass a proxy that terminates TLS, so kubelets and \
             administrators appear as anonymous"
        fix "pass TCP through: mode tcp, or nginx's stream";
    CheckNeverPasses "F021" "check-never-passes" Error
        why "healthy apiservers fail this check too, because they expect TLS and a request: all \
             are taken out, and clients are refused"
        fix "option httpchk GET /readyz in the section of the servers, and check-ssl on each; \
             SSL_GET in keepalived";
    CheckElsewhere "F022" "check-elsewhere" Error
        why "another program listens on that port, and its answer says nothing about the apiserver"
        fix "remove the check's port, so that the apiserver's own port is checked";
    Preempts "F030" "preempts" Warning
        why "a host that returns takes the address back and cuts every connection a second time; \
             one that flaps does so again and again"
        fix "state BACKUP everywhere and nopreempt, with a check that has no weight";
    CheckByWeight "F031" "check-by-weight" Warning
        why "with a weight, a failed check only lowers the priority: the address moves only if \
             another host's priority is then higher, and stays if all fail alike"
        fix "remove the weight, so that a failed check gives the address up";
    SamePriority "F032" "same-priority" Error
        why "two hosts with the same priority may both hold the address for a while after every \
             change"
        fix "give each host its own priority";
    RouterIdsDiffer "F033" "router-ids-differ" Error
        why "hosts with different router ids ignore each other, and each holds the address"
        fix "use one virtual_router_id for one address";
    VrrpUnguarded "F034" "vrrp-unguarded" Warning
        why "any host in the network can claim the address"
        fix "unicast_peer with vrrp_check_unicast_src";
    NothingTracked "F035" "nothing-tracked" Error
        why "a host whose proxy is dead keeps the address"
        fix "track_script with a check of this host's own proxy";
    WrongCheck "F036" "wrong-check" Warning
        why "the check must fail exactly when this host can't serve: a running process proves \
             little, and a check through the virtual address tests another host"
        fix "ask this host's own proxy whether it has a healthy server: etcdha frontend probe \
             http://127.0.0.1:8404/healthz";
    ScriptSecurityOff "F037" "script-security-off" Warning
        why "scripts run as root even if other users can replace them"
        fix "enable_script_security and script_user";
    InhibitOnFailure "F038" "inhibit-on-failure" Error
        why "a dead apiserver stays with weight 0, so connections to it hang instead of being \
             reset"
        fix "remove inhibit_on_failure";
    AnnouncementsDropped "F039" "announcements-dropped" Error
        why "hosts that share an address drop each other's announcements unless version, \
             advert_int, password, addresses and peers match, and each holds the address"
        fix "use the same settings in every host's file, and list all other hosts under \
             unicast_peer";
    AddressDropsPackets "F040" "address-drops-packets" Error
        why "with vrrp_strict or no_accept the host that holds the address drops what is sent to \
             it, so no client gets an answer"
        fix "remove both";
    WeightTooLow "F041" "weight-too-low" Error
        why "the host keeps the address without a working proxy, because no other host then has a \
             higher priority and takes over"
        fix "remove the weight, so that a failed check gives the address up";
    RouterIdInvalid "F042" "router-id-invalid" Error
        why "keepalived exits at once if a number is missing, outside 1 to 255 or used twice on \
             one link, so the host never holds an address"
        fix "give each instance its own virtual_router_id, from 1 to 255";
    RouterIdShared "F043" "router-id-shared" Info
        why "clusters with the same number on one link drop and log each other's announcements; \
             with use_vmac they share a MAC address"
        fix "give each cluster on a link its own virtual_router_id";
    FailuresNotCounted "F050" "failures-not-counted" Warning
        why "with max_fails=0, a dead apiserver keeps getting its share of the connections"
        fix "max_fails=1 fail_timeout=5s";
    PassiveChecks "F051" "passive-checks" Info
        why "open-source nginx has no active health checks: an apiserver that hangs or is not \
             ready keeps getting its share of the connections"
        fix "if that matters, use haproxy or the kernel's front end";
    ExcludeCidrs "F060" "exclude-cidrs" Error
        why "kube-proxy in ipvs mode deletes virtual services that are not its own, including the \
             front end's"
        fix "ipvs.excludeCIDRs: [VIP/32]";
    GoawayChance "F061" "goaway-chance" Info
        why "HTTP/2 clients keep their connections, so after an apiserver restarts, all of them \
             stay with the others"
        fix "set --goaway-chance=0.001 if there is more than one apiserver";
    CertificateNames "F062" "certificate-names" Error
        why "clients that use the virtual address or the endpoint's name reject a certificate \
             without it"
        fix "issue the apiservers' certificates again with it: kubeadm's apiServer.certSANs, as \
             etcdha render kubeadm writes them";
}
