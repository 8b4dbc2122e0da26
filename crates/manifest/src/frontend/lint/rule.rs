//! The lint rules, with their stable ids and documentation.

use std::fmt::Write as _;

pub use etcdha_model::Severity;

/// One rule.
#[derive(Debug, PartialEq, Eq)]
pub struct Rule {
    /// `F` and three digits; never reused.
    pub id: &'static str,
    /// Its name in kebab case.
    pub name: &'static str,
    /// How bad a violation is.
    pub severity: Severity,
    /// Why it fails.
    pub why: &'static str,
    /// What to do.
    pub fix: &'static str,
}

macro_rules! rules {
    ($($constant:ident $id:literal $name:literal $severity:ident $why:literal $fix:literal;)*) => {
        $(pub(super) const $constant: &Rule = &Rule {
            id: $id,
            name: $name,
            severity: Severity::$severity,
            why: $why,
            fix: $fix,
        };)*
        /// Every rule in the order of ids.
        pub const RULES: &[&Rule] = &[$($constant),*];
    };
}

rules! {
    UNKNOWN_FILE "F000" "unknown-file" Error
        "the file belongs to none of haproxy, keepalived, nginx and kube-proxy, so nothing was checked"
        "pass haproxy.cfg, keepalived.conf, nginx.conf, or a file with a KubeProxyConfiguration";
    NO_SERVERS "F001" "no-apiservers" Info
        "no server in the file is recognised as an apiserver, so nothing was checked"
        "name the apiservers' port with a cluster file: --config etcdha.yaml";
    ONE_SERVER "F002" "one-apiserver" Warning
        "with a single apiserver, nothing takes over if it fails"
        "list every control plane node";
    SERVER_MISSING "F003" "apiserver-missing" Error
        "a control plane node in the cluster file gets no connections, so it can't take over when others fail"
        "add the node, or write the file again: etcdha render frontend";
    SERVER_UNKNOWN "F004" "apiserver-unknown" Error
        "a server is not a control plane node in the cluster file: it was removed or belongs to others, and connections to it hang or reach the wrong host"
        "remove the server, or write the file again: etcdha render frontend";
    PORT_CLASH "F005" "port-clash" Warning
        "on a control plane node, the apiserver uses this port on every address, so whichever of the two starts second fails"
        "use another port for the proxy, such as 8443, in the control plane's endpoint too; or a host without an apiserver";
    SAME_ADDRESS "F006" "same-address" Warning
        "one apiserver gets the connections of two, and the other gets none"
        "give each server its own address";
    NEVER_RESOLVED "F007" "name-never-resolved" Error
        "the name is resolved neither at the start nor later, so the server has no address and gets no connections"
        "add a resolvers section and name it on the server, or use addresses instead of names";
    NONE_IN_USE "F008" "no-server-in-use" Error
        "every server is disabled, down or without an address, so clients are refused"
        "enable the servers that work";
    CHECK_MISSING "F010" "check-missing" Error
        "without a health check, a dead server keeps getting its share of the connections"
        "ask for /readyz over TLS";
    TCP_CHECK "F011" "tcp-check-only" Error
        "an apiserver that starts, shuts down or has lost etcd still takes connections and begins TLS, so it keeps getting clients"
        "ask for /readyz over TLS";
    VERIFY_NONE "F012" "check-verify-none" Warning
        "any server that answers on that address passes, whatever certificate it has"
        "verify required with ca-file /etc/kubernetes/pki/ca.crt and verifyhost kubernetes";
    NOT_READY_PATH "F013" "check-not-readyz" Warning
        "only /readyz fails while an apiserver starts or shuts down: with /healthz, /livez or /version it still gets clients, and a graceful shutdown breaks requests"
        "ask for /readyz";
    SHORT_TIMEOUT "F014" "watches-cut" Warning
        "watches are quiet for minutes: a shorter timeout cuts them, and every client lists everything again"
        "one hour for both directions";
    LONG_CONNECT "F015" "connect-timeout-long" Warning
        "a client waits that long for a host that is gone before another one is tried"
        "one second";
    SLOW_CHECK "F016" "check-slow" Warning
        "a dead apiserver keeps getting connections for that long"
        "inter 1s fastinter 200ms fall 2 with timeout check 1s";
    NO_REDISPATCH "F017" "no-redispatch" Warning
        "a refused connection is retried only at the same dead server"
        "option redispatch 1 with retries 3";
    SESSIONS_KEPT "F018" "sessions-kept" Warning
        "clients of an apiserver that died silently wait for their own timeouts, which take up to 15 minutes"
        "on-marked-down shutdown-sessions";
    STATS_OPEN "F019" "stats-open" Warning
        "anyone who reaches the port can see the control plane's addresses and load, and with stats admin can stop it"
        "bind to 127.0.0.1, or require a password";
    HTTP_MODE "F020" "tls-ends-here" Error
        "client certificates don't pass a proxy that terminates TLS, so kubelets and administrators appear as anonymous"
        "pass TCP through: mode tcp, or nginx's stream";
    CHECK_FAILS "F021" "check-never-passes" Error
        "healthy apiservers fail this check too, because they expect TLS and a request: all are taken out, and clients are refused"
        "option httpchk GET /readyz in the section of the servers, and check-ssl on each; SSL_GET in keepalived";
    CHECK_ELSEWHERE "F022" "check-elsewhere" Error
        "another program listens on that port, and its answer says nothing about the apiserver"
        "remove the check's port, so that the apiserver's own port is checked";
    PREEMPTS "F030" "preempts" Warning
        "a host that returns takes the address back and cuts every connection a second time; one that flaps does so again and again"
        "state BACKUP everywhere and nopreempt, with a check that has no weight";
    WEIGHT "F031" "check-by-weight" Warning
        "with a weight, a failed check only lowers the priority: the address moves only if another host's priority is then higher, and stays if all fail alike"
        "remove the weight, so that a failed check gives the address up";
    SAME_PRIORITY "F032" "same-priority" Error
        "two hosts with the same priority may both hold the address for a while after every change"
        "give each host its own priority";
    ROUTER_ID "F033" "router-ids-differ" Error
        "hosts with different router ids ignore each other, and each holds the address"
        "use one virtual_router_id for one address";
    UNGUARDED "F034" "vrrp-unguarded" Warning
        "any host in the network can claim the address"
        "unicast_peer with vrrp_check_unicast_src";
    NO_TRACKING "F035" "nothing-tracked" Error
        "a host whose proxy is dead keeps the address"
        "track_script with a check of this host's own proxy";
    WRONG_CHECK "F036" "wrong-check" Warning
        "the check must fail exactly when this host can't serve: a running process proves little, and a check through the virtual address tests another host"
        "ask this host's own proxy whether it has a healthy server: etcdha frontend probe http://127.0.0.1:8404/healthz";
    SCRIPT_SECURITY "F037" "script-security-off" Warning
        "scripts run as root even if other users can replace them"
        "enable_script_security and script_user";
    INHIBIT "F038" "inhibit-on-failure" Error
        "a dead apiserver stays with weight 0, so connections to it hang instead of being reset"
        "remove inhibit_on_failure";
    NOT_HEARD "F039" "announcements-dropped" Error
        "hosts that share an address drop each other's announcements unless version, advert_int, password, addresses and peers match, and each holds the address"
        "use the same settings in every host's file, and list all other hosts under unicast_peer";
    DEAF "F040" "address-drops-packets" Error
        "with vrrp_strict or no_accept the host that holds the address drops what is sent to it, so no client gets an answer"
        "remove both";
    WEIGHT_TOO_LOW "F041" "weight-too-low" Error
        "the host keeps the address without a working proxy, because no other host then has a higher priority and takes over"
        "remove the weight, so that a failed check gives the address up";
    ROUTER_ID_INVALID "F042" "router-id-invalid" Error
        "keepalived exits at once if a number is missing, outside 1 to 255 or used twice on one link, so the host never holds an address"
        "give each instance its own virtual_router_id, from 1 to 255";
    ROUTER_ID_SHARED "F043" "router-id-shared" Info
        "clusters with the same number on one link drop and log each other's announcements; with use_vmac they share a MAC address"
        "give each cluster on a link its own virtual_router_id";
    NO_FAILURES "F050" "failures-not-counted" Warning
        "with max_fails=0, a dead apiserver keeps getting its share of the connections"
        "max_fails=1 fail_timeout=5s";
    PASSIVE "F051" "passive-checks" Info
        "open-source nginx has no active health checks: an apiserver that hangs or is not ready keeps getting its share of the connections"
        "if that matters, use haproxy or the kernel's front end";
    EXCLUDE_CIDRS "F060" "exclude-cidrs" Error
        "kube-proxy in ipvs mode deletes virtual services that are not its own, including the front end's"
        "ipvs.excludeCIDRs: [VIP/32]";
    GOAWAY_CHANCE "F061" "goaway-chance" Info
        "HTTP/2 clients keep their connections, so after an apiserver restarts, all of them stay with the others"
        "set --goaway-chance=0.001 if there is more than one apiserver";
    CERTIFICATE_NAMES "F062" "certificate-names" Error
        "clients that use the virtual address or the endpoint's name reject a certificate without it"
        "issue the apiservers' certificates again with it: kubeadm's apiServer.certSANs, as etcdha render kubeadm writes them";
}

/// Generates `docs/reference/frontend-rules.md`.
pub fn document() -> String {
    let mut text = String::from(
        "# Findings of `etcdha lint`\n\nIds are stable. F003, F004 and F060 to F062 need the cluster file.\n\n\
         - **error**: clients are sent to an apiserver that does not answer, or are cut off from all of\n  them\n\
         - **warning**: it works, but fails worse than necessary in a foreseeable case\n\
         - **info**: good to know\n\n| Id | Name | Severity | Why | Fix |\n|---|---|---|---|---|\n",
    );
    for rule in RULES {
        let Rule {
            id,
            name,
            severity,
            why,
            fix,
        } = rule;
        // Writing to a string can't fail.
        let _ = writeln!(
            text,
            "| {id} | {name} | {} | {why} | {fix} |",
            severity.as_str()
        );
    }
    text
}
