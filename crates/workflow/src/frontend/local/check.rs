//! Checks that a front end works from this node: its configuration, the kernel state, and a probe
//! along every path.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use etcdha_balancer::dataplane::{forward_drop_chain, has_legacy_filter_table};
use etcdha_host::http::keep_alive::{RequestError, TlsTrust, get_status};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::request::FrontEndRequest;
use etcdha_model::{Diagnostic, Frontend, PlaneChoice, Severity, counted};
use tokio::task::JoinSet;

use super::certificates::check_certificates;
use super::drains::{ServerOverrides, servers};
use super::rule::Rule;
use super::setup::{FrontendError, Reachability, probe_servers, probe_vips};
use super::status::read_status;
use super::trust::trust;
use super::vip_probes::{self, probe_repeatedly};

/// What a check found.
#[derive(Clone, Debug)]
pub struct Check {
    /// The data plane.
    pub plane: PlaneChoice,
    /// How many paths were probed: through each virtual address, and to each server.
    pub tried: usize,
    /// The errors and warnings.
    pub findings: Vec<Finding>,
}

/// A problem of this node's front end.
pub(crate) type Finding = etcdha_model::Finding<Rule, ()>;

/// The controller's view of a front end.
#[derive(Clone, Debug, Default)]
pub struct ControllerView {
    /// Servers that it has taken out as unhealthy, each with its state and the reason.
    pub bad: BTreeMap<SocketAddr, (String, String)>,
    /// Services without a healthy server, each with a note if drained servers are used anyway.
    pub failed_open: Vec<(String, Option<String>)>,
    /// Why no controller runs, although one should.
    pub absent: Option<String>,
    /// Why it can't bring the kernel in sync.
    pub kernel_error: Option<String>,
}

/// Checks a front end. `warnings` come from its file; `view` is the controller's, if one runs.
///
/// # Errors
/// As for reading its status.
pub async fn check(
    frontend: &Frontend,
    warnings: &[Diagnostic],
    expected: &ServerOverrides,
    view: &ControllerView,
    timeout: Duration,
) -> Result<Check, FrontendError> {
    let status = read_status(frontend, expected)?;
    let mut findings: Vec<_> = warnings.iter().map(declaration_finding).collect();
    findings.extend(controller_findings(frontend, expected, view));
    findings.extend(status.missing.first().map(|first| Finding {
        rule: Rule::KernelDiffers,
        severity: Severity::Error,
        location: (),
        message: format!(
            "the kernel does not hold what is declared: {first} ({} to do)",
            status.missing.len()
        ),
        fix: FrontEndRequest::Once.to_string(),
    }));
    findings.extend(status.vip_conflicts.iter().map(|why| Finding {
        rule: Rule::VipIsAnAddress,
        severity: Severity::Error,
        location: (),
        message: why.clone(),
        fix: "delete it there, or choose another virtual address".to_owned(),
    }));
    let reached = probe_servers(frontend, timeout).await;
    let unreported = reached.iter().filter(|(it, _)| !view.bad.contains_key(it));
    findings.extend(unreported.filter_map(|(address, answer)| {
        Some(Finding {
            rule: Rule::ServerUnreachable,
            severity: Severity::Error,
            location: (),
            message: format!("server {address}: {}", connect_error(answer)?),
            fix: "check this apiserver and the network between".to_owned(),
        })
    }));
    let (reported, tried) = probe_paths(frontend, &reached, view, timeout).await;
    findings.extend(reported);
    if frontend.serve_remote {
        // If nftables can't be queried, nothing is known.
        let chain = forward_drop_chain().ok().flatten();
        findings.extend(forwarding(
            frontend,
            chain.as_deref(),
            has_legacy_filter_table,
        ));
    }
    if status.others > 0 && status.plane == PlaneChoice::Ipvs {
        findings.push(Finding {
            rule: Rule::IpvsShared,
            severity: Severity::Warning, location: (),
            message: format!(
                "the same table holds {} of others",
                counted(status.others, "virtual service")
            ),
            fix: "if they are kube-proxy's, it needs ipvs.excludeCIDRs with the virtual address, or it deletes ours"
                .to_owned(),
        });
    }
    Ok(Check {
        plane: status.plane,
        tried: reached.len() + tried,
        findings,
    })
}

/// Probes the reachable servers and the virtual addresses. Returns the findings, and the number of
/// connections made through virtual addresses.
async fn probe_paths(
    frontend: &Frontend,
    reached: &Reachability,
    view: &ControllerView,
    timeout: Duration,
) -> (Vec<Finding>, usize) {
    let error = match trust(frontend) {
        Ok(trust) => {
            let open = reached
                .iter()
                .filter(|(_, it)| **it == TcpProbeResult::Open);
            let open = open.map(|(address, _)| *address).collect();
            return probe_health(frontend, &trust, open, view, timeout).await;
        }
        Err(error) => error,
    };
    let unreported = Finding {
        rule: Rule::NotAsked,
        severity: Severity::Warning,
        location: (),
        message: format!("apiservers were connected to, but not asked for their health: {error}"),
        fix: "probe.ca of the front end's file names the apiservers' CA".to_owned(),
    };
    let vips = probe_vips(frontend, timeout).await;
    let silent = vips.iter().filter_map(|(address, answer)| {
        Some(Finding {
            rule: Rule::VipUnreachable,
            severity: Severity::Error,
            location: (),
            message: format!("virtual address {address}: {}", connect_error(answer)?),
            fix: format!("{} shows what the kernel holds", FrontEndRequest::Status),
        })
    });
    (
        std::iter::once(unreported).chain(silent).collect(),
        vips.len(),
    )
}

/// Sends a health request to every server that accepts connections, concurrently, because a hung
/// server accepts them too. Then sends requests through the virtual addresses. Returns the
/// findings, and the number of requests through virtual addresses.
async fn probe_health(
    frontend: &Frontend,
    trust: &TlsTrust,
    addresses: BTreeSet<SocketAddr>,
    view: &ControllerView,
    timeout: Duration,
) -> (Vec<Finding>, usize) {
    let mut requests = JoinSet::new();
    for address in addresses {
        let (trust, path) = (trust.clone(), frontend.probe.path.clone());
        requests.spawn(async move {
            let answer = get_status(&mut None, address, &trust, &path, timeout, || {}).await;
            (address, answer)
        });
    }
    let answers: BTreeMap<_, _> = requests.join_all().await.into_iter().collect();
    let is_good = |answer: &Result<u16, RequestError>| {
        answer
            .as_ref()
            .is_ok_and(|status| frontend.probe.is_healthy(*status))
    };
    let ready = answers.iter().filter(|(_, answer)| is_good(answer));
    let ready: BTreeSet<_> = ready.map(|(address, _)| *address).collect();
    let unreported = answers
        .into_iter()
        .filter(|(address, _)| !view.bad.contains_key(address));
    let mut findings: Vec<_> = unreported
        .filter_map(|(address, answer)| health_finding(frontend, address, answer))
        .collect();
    let through = probe_repeatedly(frontend, trust, timeout).await;
    findings.extend(vip_probes::findings(frontend, &through, &ready));
    if !frontend.probe.trust.insecure {
        findings.extend(check_certificates(frontend, &ready, timeout).await);
    }
    (findings, through.len())
}

fn health_finding(
    frontend: &Frontend,
    address: SocketAddr,
    answer: Result<u16, RequestError>,
) -> Option<Finding> {
    let path = &frontend.probe.path;
    let (rule, message) = match answer {
        Ok(status) if frontend.probe.is_healthy(status) => return None,
        Ok(status) => (
            Rule::ServerUnready,
            format!("server {address} answers {status} to {path}"),
        ),
        Err(failure) => (
            Rule::ServerSilent,
            format!(
                "server {address} accepts connections but gives no answer to {path}: {failure}"
            ),
        ),
    };
    Some(Finding {
        rule,
        severity: Severity::Error,
        location: (),
        message,
        fix: "check the apiserver, and whether its certificate covers the name that clients use"
            .to_owned(),
    })
}

/// Warns about filters that may block other hosts' traffic through this node: no rule of ours can
/// accept what another chain drops. `chain` is such a chain in nftables; `legacy` reports whether
/// iptables-legacy filters IPv4 (`true`) or IPv6 (`false`).
fn forwarding(
    frontend: &Frontend,
    chain: Option<&str>,
    legacy: impl Fn(bool) -> bool,
) -> Vec<Finding> {
    let vips: BTreeSet<_> = frontend.services.keys().map(|key| key.vip).collect();
    let program = |vip: &IpAddr| {
        if vip.is_ipv4() {
            "iptables"
        } else {
            "ip6tables"
        }
    };
    let dropped = chain.map(|chain| Finding {
        rule: Rule::ForwardingDropped,
        severity: Severity::Warning, location: (),
        message: format!(
            "serveRemote: the chain {chain} drops what this node forwards, unless a rule of it lets others through to the virtual address"
        ),
        fix: vips
            .iter()
            .map(|vip| accepting(program(vip), vip))
            .collect::<Vec<_>>()
            .join(" && "),
    });
    let unseen = vips.iter().filter(|vip| legacy(vip.is_ipv4())).map(|vip| {
        let program = format!("{}-legacy", program(vip));
        Finding {
            rule: Rule::ForwardingUnseen,
            severity: Severity::Warning, location: (),
            message: format!(
                "serveRemote: {program} filters on this node, and nobody else can read its rules: with the policy DROP in its chain \
                 FORWARD, others do not get through to {vip}"
            ),
            fix: format!(
                "{program} -S FORWARD; if that says -P FORWARD DROP: {}",
                accepting(&program, vip)
            ),
        }
    });
    dropped.into_iter().chain(unseen).collect()
}

fn accepting(program: &str, vip: &IpAddr) -> String {
    format!("{program} -I FORWARD -m conntrack --ctorigdst {vip} -j ACCEPT")
}

/// Returns the findings that are known without probing: the controller's view, and manual drains.
fn controller_findings(
    frontend: &Frontend,
    expected: &ServerOverrides,
    view: &ControllerView,
) -> Vec<Finding> {
    let known = servers(frontend);
    let bad = view.bad.iter().filter(|(it, _)| known.contains(it));
    let bad = bad.map(|(address, (state, why))| Finding {
        rule: if state == "dead" {
            Rule::ServerDead
        } else {
            Rule::ServerUnready
        },
        severity: Severity::Error,
        location: (),
        message: format!("server {address} is {state}: {why}"),
        fix: "check this apiserver and the network between".to_owned(),
    });
    let drained = expected.drains.servers().filter(|it| known.contains(it));
    let drained = drained.map(|address| Finding {
        rule: Rule::ServerDrained,
        severity: Severity::Warning,
        location: (),
        message: format!("server {address} is drained by hand"),
        fix: format!(
            "when it may have connections again: {}",
            FrontEndRequest::Undrain(vec![address.to_string()])
        ),
    });
    let open = view.failed_open.iter().map(|(service, fallback)| Finding {
        rule: Rule::FailedOpen,
        severity: Severity::Error,
        location: (),
        message: match fallback {
            Some(words) => format!("{service}: {words}"),
            None => format!("{service}: no server is ready, so others are tried"),
        },
        fix: "check the apiservers and the network between".to_owned(),
    });
    let kernel = view.kernel_error.iter().map(|why| Finding {
        rule: Rule::KernelDiffers,
        severity: Severity::Error,
        location: (),
        message: format!("the controller can't bring the kernel in sync: {why}"),
        fix: format!("{} shows details", FrontEndRequest::Once),
    });
    let absent = view.absent.iter().map(|why| Finding {
        rule: Rule::CareSilent,
        severity: Severity::Error,
        location: (),
        message: why.clone(),
        fix: "check its pod or unit".to_owned(),
    });
    let all = absent.chain(kernel).chain(open);
    all.chain(bad).chain(drained).collect()
}

fn declaration_finding(diagnostic: &Diagnostic) -> Finding {
    Finding {
        rule: Rule::Declaration,
        severity: Severity::Warning,
        location: (),
        message: diagnostic.to_string(),
        fix: diagnostic.fix.clone().unwrap_or_default(),
    }
}

fn connect_error(answer: &TcpProbeResult) -> Option<String> {
    match answer {
        TcpProbeResult::Open => None,
        TcpProbeResult::Refused => Some("connection refused".to_owned()),
        TcpProbeResult::NoResponse(why) => Some(why.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarding_filters_are_reported_for_both_iptables_backends() {
        let text = "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nserveRemote: true\nservices:\n\
            - {vip: 169.254.247.1, servers: [{address: 10.0.0.11}]}\n\
            - {vip: 'fd65::1', servers: [{address: 'fd00::11'}]}\n";
        let frontend = Frontend::parse(text).unwrap().frontend;
        let reported = |chain, legacy: fn(bool) -> bool| {
            let found = forwarding(&frontend, chain, legacy).into_iter();
            let lines = found.map(|it| format!("{}: {}", it.rule, it.fix));
            lines.collect::<Vec<_>>().join("\n")
        };
        assert_eq!(reported(None, |_| false), "");
        insta::assert_snapshot!(reported(Some("filter FORWARD"), |is_ipv4| is_ipv4), @r"
        forwarding-dropped: iptables -I FORWARD -m conntrack --ctorigdst 169.254.247.1 -j ACCEPT && ip6tables -I FORWARD -m conntrack --ctorigdst fd65::1 -j ACCEPT
        forwarding-unseen: iptables-legacy -S FORWARD; if that says -P FORWARD DROP: iptables-legacy -I FORWARD -m conntrack --ctorigdst 169.254.247.1 -j ACCEPT
        ");
    }
}
