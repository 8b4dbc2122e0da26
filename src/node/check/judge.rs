//! Judges hosts, each by itself and against the others. Pure.

use std::net::IpAddr;
use std::time::Duration;

use crate::model::{LintSeverity, NodeName};
use crate::sys::probe::{Answer, Clock, Pace, Reach};

use super::facts::{Duties, NodeFacts, named};
use super::rule::Rule;

/// A host that was looked at.
#[derive(Clone, Debug)]
pub struct Checked {
    /// Its name.
    pub name: NodeName,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// What is to run there.
    pub duties: Duties,
    /// What its files tell.
    pub facts: NodeFacts,
    /// Its clock.
    pub clock: Clock,
    /// What it has found out; names and servers are those of `asked`.
    pub answer: Answer,
    /// The names it was asked for, and whose they are.
    pub names: Vec<(String, NodeName)>,
    /// The ports it was to reach: whose, and what listens there.
    pub servers: Vec<(NodeName, u16, &'static str)>,
}

/// A broken rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The rule.
    pub rule: Rule,
    /// How bad it is.
    pub severity: LintSeverity,
    /// The node.
    pub node: NodeName,
    /// What was found and expected.
    pub message: String,
    /// What to do.
    pub fix: String,
}

/// etcd's advice for its log's disk.
const GOOD_PACE: Duration = Duration::from_millis(10);
/// A leader that writes so slowly misses its own heartbeats.
const BAD_PACE: Duration = Duration::from_millis(100);
/// etcd warns from here on, and certificates are of tomorrow.
const LARGEST_DIFFERENCE: i64 = 1000;

/// What `etcdha node prepare` mends.
const PREPARE: &str = "etcdha node prepare";

/// All findings, by node in the order given.
pub fn judge(nodes: &[Checked]) -> Vec<Finding> {
    let usual = usual_clock(nodes);
    let mut found = Findings::default();
    for (index, node) in nodes.iter().enumerate() {
        found.node = Some(&node.name);
        found.kernel(node);
        found.services(node);
        found.network(node);
        found.disk(node);
        found.clock(node, usual);
        found.names(node, nodes);
        if let Some(twin) = nodes[..index]
            .iter()
            .find(|other| node.facts.is_clone_of(&other.facts))
        {
            found.warn(
                Rule::SameMachineId,
                format!("/etc/machine-id is that of {}", twin.name),
                "rm /etc/machine-id; systemd-machine-id-setup; then restart it",
            );
        }
    }
    found.all
}

/// The clock in the middle: what most hosts agree on.
fn usual_clock(nodes: &[Checked]) -> i64 {
    let mut all: Vec<_> = nodes.iter().map(|node| node.clock.ahead).collect();
    all.sort_unstable();
    all.get(all.len().saturating_sub(1) / 2)
        .copied()
        .unwrap_or_default()
}

#[derive(Default)]
struct Findings<'a> {
    node: Option<&'a NodeName>,
    all: Vec<Finding>,
}

impl Findings<'_> {
    fn error(&mut self, rule: Rule, message: String, fix: impl Into<String>) {
        self.push(LintSeverity::Error, rule, message, fix.into());
    }

    fn warn(&mut self, rule: Rule, message: String, fix: impl Into<String>) {
        self.push(LintSeverity::Warning, rule, message, fix.into());
    }

    fn push(&mut self, severity: LintSeverity, rule: Rule, message: String, fix: String) {
        self.all.extend(self.node.map(|node| Finding {
            rule,
            severity,
            node: node.clone(),
            message,
            fix,
        }));
    }

    fn kernel(&mut self, node: &Checked) {
        let facts = &node.facts;
        if node.duties.pods && !facts.may_swap {
            if !facts.swaps.is_empty() {
                let what = format!("swap is on: {}", facts.swaps.join(", "));
                self.error(Rule::SwapOn, what, PREPARE);
            }
            for line in &facts.kept_swaps {
                let what = format!("/etc/fstab turns swap on at the next boot: {line}");
                self.warn(Rule::SwapReturns, what, PREPARE);
            }
        }
        for module in &facts.modules {
            let name = module.name;
            match (module.is_loaded, module.is_kept) {
                (false, _) => {
                    let what = format!("the kernel module {name} is not loaded");
                    self.warn(Rule::ModuleMissing, what, PREPARE);
                }
                (true, false) => {
                    let what = format!("{name} is loaded, but will not be after a reboot");
                    self.warn(Rule::ModuleNotKept, what, PREPARE);
                }
                _ => {}
            }
        }
        for setting in &facts.settings {
            let (name, wanted) = (setting.name, setting.wanted);
            match &setting.found {
                Some(found) if found != wanted => {
                    let what = format!("{name} is {found}, expected {wanted}");
                    self.error(Rule::SettingWrong, what, PREPARE);
                }
                Some(_) if !setting.is_kept => {
                    let what = format!("{name} is {wanted}, but will not be after a reboot");
                    self.warn(Rule::SettingNotKept, what, PREPARE);
                }
                _ => {}
            }
        }
    }

    fn services(&mut self, node: &Checked) {
        let facts = &node.facts;
        for port in &facts.taken {
            let what = format!("port {port} is taken, and not by etcd");
            let fix = format!(
                "stop what listens there (ss -ltnp 'sport = :{port}'), or choose another port"
            );
            self.error(Rule::PortTaken, what, fix);
        }
        if let Some(member) = &facts.leftovers {
            let what = format!("data of member {member} is there, and no etcd runs");
            let fix = "to let it join again: etcdha member replace; it sets that data aside";
            self.warn(Rule::Leftovers, what, fix);
        }
        if !node.duties.pods {
            return;
        }
        if !facts.has_runtime {
            let what = "no containerd, CRI-O or Docker runs".to_owned();
            self.error(
                Rule::NoRuntime,
                what,
                "install and start one: systemctl enable --now containerd",
            );
        }
        if !facts.has_kubelet {
            let what = "no kubelet runs".to_owned();
            let fix = "systemctl enable --now kubelet";
            match facts.has_joined {
                true => self.error(Rule::NoKubelet, what, fix),
                // It starts once kubeadm has written its configuration.
                false => self.warn(
                    Rule::NoKubelet,
                    what,
                    format!("{fix}; kubeadm join starts it, too"),
                ),
            }
        }
    }

    fn network(&mut self, node: &Checked) {
        for ((other, port, what), reach) in node.servers.iter().zip(&node.answer.servers) {
            if let Reach::Silent(why) = reach {
                let what = format!("port {port} of {other} ({what}) can't be reached: {why}");
                self.error(
                    Rule::PortClosed,
                    what,
                    format!(
                        "let {} connect there: look at firewalls and routes",
                        node.name
                    ),
                );
            }
        }
    }

    fn disk(&mut self, node: &Checked) {
        let Some(measured) = &node.answer.disk else {
            return;
        };
        let fix = "give etcd's data a faster disk, or one of its own";
        match measured {
            Ok(Pace { p99, .. }) if *p99 > GOOD_PACE => {
                let what = format!(
                    "the 99th percentile of fsync is {} ms; etcd needs less than {} ms",
                    p99.as_millis(),
                    GOOD_PACE.as_millis()
                );
                match *p99 > BAD_PACE {
                    true => self.error(Rule::SlowDisk, what, fix),
                    false => self.warn(Rule::SlowDisk, what, fix),
                }
            }
            Err(error) => {
                let what = format!("the disk could not be measured: {error}");
                self.error(
                    Rule::SlowDisk,
                    what,
                    "make room there, or let etcdha write there",
                );
            }
            Ok(_) => {}
        }
    }

    fn clock(&mut self, node: &Checked, usual: i64) {
        let difference = node.clock.ahead - usual;
        let within = i64::try_from(node.clock.within.as_millis()).unwrap_or(i64::MAX);
        if difference.abs().saturating_sub(within) <= LARGEST_DIFFERENCE {
            return;
        }
        let way = if difference > 0 { "ahead of" } else { "behind" };
        #[expect(
            clippy::cast_precision_loss,
            reason = "a tenth of a second is all that is shown"
        )]
        let seconds = difference.abs() as f64 / 1000.0;
        let what = format!("the clock is {seconds:.1} s {way} the others");
        self.error(
            Rule::ClockDiffers,
            what,
            "set it, and keep it: systemctl enable --now chrony",
        );
    }

    fn names(&mut self, node: &Checked, nodes: &[Checked]) {
        for ((name, owner), found) in node.names.iter().zip(&node.answer.names) {
            let fix = format!("{PREPARE}, or correct the DNS records");
            let is_own = *owner == node.name;
            if found.is_empty() {
                let knows = |other: &&Checked| {
                    let mut names = other.names.iter().zip(&other.answer.names);
                    names.any(|((known, _), found)| known == name && !found.is_empty())
                };
                let others: Vec<_> = nodes
                    .iter()
                    .filter(knows)
                    .map(|other| &other.name)
                    .collect();
                if !others.is_empty() {
                    let what = format!("the name {name} is not known; it is on {}", named(&others));
                    self.warn(Rule::NameDiffers, what, fix);
                }
                continue;
            }
            let Some(host) = nodes.iter().find(|other| other.name == *owner) else {
                continue;
            };
            let is_right = |address: &IpAddr| {
                host.addresses.contains(address) || (is_own && address.is_loopback())
            };
            if !found.iter().any(is_right) {
                let found: Vec<_> = found.iter().map(ToString::to_string).collect();
                let what = format!(
                    "the name {name} resolves to {}, expected {}",
                    found.join(", "),
                    host.addresses
                        .first()
                        .map(ToString::to_string)
                        .unwrap_or_default()
                );
                self.error(Rule::NameDiffers, what, fix);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::facts::{Module, Setting};
    use super::*;

    fn name(number: u8) -> NodeName {
        format!("m{number}").parse().unwrap()
    }

    /// A host with which nothing is wrong.
    fn good(number: u8) -> Checked {
        let address = |number| IpAddr::from([10, 0, 0, number]);
        Checked {
            name: name(number),
            addresses: vec![address(number)],
            duties: Duties {
                etcd_ports: vec![2379, 2380],
                pods: true,
                ..Duties::default()
            },
            facts: NodeFacts {
                modules: vec![Module {
                    name: "overlay",
                    is_loaded: true,
                    is_kept: true,
                }],
                settings: vec![Setting {
                    name: "net.ipv4.ip_forward",
                    wanted: "1",
                    found: Some("1".into()),
                    is_kept: true,
                    overruled_by: None,
                }],
                has_kubelet: true,
                has_joined: true,
                has_runtime: true,
                machine_id: Some(format!("id {number}")),
                ..NodeFacts::default()
            },
            clock: Clock {
                ahead: 0,
                within: Duration::from_millis(1),
            },
            answer: Answer {
                disk: Some(Ok(Pace {
                    p50: Duration::from_millis(1),
                    p99: Duration::from_millis(4),
                })),
                names: (1..=3).map(|number| vec![address(number)]).collect(),
                servers: vec![Reach::Open],
            },
            names: (1..=3)
                .map(|number| (name(number).to_string(), name(number)))
                .collect(),
            servers: vec![(name(number % 3 + 1), 2380, "etcd's members")],
        }
    }

    /// What is told of m2 when it alone is not good.
    fn told(change: impl FnOnce(&mut Checked)) -> Vec<(String, LintSeverity, String)> {
        let mut nodes = [1, 2, 3].map(good);
        change(&mut nodes[1]);
        let found = judge(&nodes);
        assert!(
            found.iter().all(|finding| finding.node == nodes[1].name),
            "{found:?}"
        );
        let told = |finding: Finding| {
            (
                finding.rule.id().to_owned(),
                finding.severity,
                finding.message,
            )
        };
        found.into_iter().map(told).collect()
    }

    fn one(change: impl FnOnce(&mut Checked)) -> (String, LintSeverity, String) {
        let told = told(change);
        assert_eq!(told.len(), 1, "{told:?}");
        told.into_iter().next().unwrap()
    }

    #[test]
    fn a_good_host_is_passed_over() {
        assert_eq!(told(|_| {}), []);
        // Its own name may lead to itself by any way.
        assert_eq!(
            told(|node| node.answer.names[1] = vec![[127, 0, 1, 1].into()]),
            []
        );
        let fine = told(|node| {
            node.facts.swaps = vec!["/dev/sda2".into()];
            node.facts.may_swap = true;
        });
        assert_eq!(fine, []);
    }

    #[test]
    fn each_rule_finds_its_own() {
        use LintSeverity::{Error, Warning};
        type Case = (&'static str, LintSeverity, &'static str, fn(&mut Checked));
        let cases: [Case; 17] = [
            ("N002", Error, "/dev/sda2", |it| {
                it.facts.swaps = vec!["/dev/sda2".into()];
            }),
            ("N003", Warning, "/etc/fstab", |it| {
                it.facts.kept_swaps = vec!["x".into()];
            }),
            ("N004", Warning, "overlay is not", |it| {
                it.facts.modules[0].is_loaded = false;
            }),
            ("N005", Warning, "overlay is loaded", |it| {
                it.facts.modules[0].is_kept = false;
            }),
            ("N006", Error, "is 0, expected 1", |it| {
                it.facts.settings[0].found = Some("0".into());
            }),
            ("N007", Warning, "after a reboot", |it| {
                it.facts.settings[0].is_kept = false;
            }),
            ("N008", Error, "port 2379 is taken", |it| {
                it.facts.taken = vec![2379];
            }),
            ("N009", Error, "port 2380 of m3", |it| {
                it.answer.servers = vec![Reach::Silent("timed out".into())];
            }),
            ("N010", Warning, "is 40 ms", |it| {
                it.answer.disk = Some(Ok(Pace {
                    p50: GOOD_PACE,
                    p99: GOOD_PACE * 4,
                }));
            }),
            ("N010", Error, "is 200 ms", |it| {
                it.answer.disk = Some(Ok(Pace {
                    p50: GOOD_PACE,
                    p99: BAD_PACE * 2,
                }));
            }),
            ("N011", Error, "5.0 s behind", |it| it.clock.ahead = -5000),
            (
                "N012",
                Error,
                "m3 resolves to 10.9.9.9, expected 10.0.0.3",
                |it| {
                    it.answer.names[2] = vec![[10, 9, 9, 9].into()];
                },
            ),
            ("N012", Warning, "it is on m1, m3", |it| {
                it.answer.names[0] = Vec::new();
            }),
            ("N013", Error, "no kubelet", |it| {
                it.facts.has_kubelet = false;
            }),
            ("N014", Error, "no containerd", |it| {
                it.facts.has_runtime = false;
            }),
            ("N015", Warning, "member 8e9e", |it| {
                it.facts.leftovers = Some("8e9e".into());
            }),
            ("N016", Warning, "that of m1", |it| {
                it.facts.machine_id = Some("id 1".into());
            }),
        ];
        for (rule, severity, words, change) in cases {
            let (id, found, message) = one(change);
            assert_eq!((id.as_str(), found), (rule, severity), "{message}");
            assert!(message.contains(words), "{message}");
        }
    }

    #[test]
    fn a_clock_is_as_exact_as_its_answer_was_quick() {
        let slow = |node: &mut Checked| {
            node.clock = Clock {
                ahead: 1500,
                within: Duration::from_secs(1),
            };
        };
        assert_eq!(told(slow), []);
    }
}
