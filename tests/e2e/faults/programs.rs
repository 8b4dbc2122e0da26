//! The programs that run on a host, each stopped, frozen, and given a flag that it does not know.

use super::case::Case;
use super::cluster::Cluster;

/// The services that a cluster depends on, if a host runs them.
const SERVICES: [&str; 6] = [
    "containerd",
    "kubelet",
    "etcd",
    "haproxy",
    "etcdha-frontend",
    "etcdha-snapshot.timer",
];

const UNKNOWN_FLAG: &str = "--no-such-flag";

pub(super) fn cases(cluster: &Cluster, name: &str) -> Vec<Case> {
    let mut cases = Vec::new();
    for unit in SERVICES {
        if cluster
            .ask(name, &format!("systemctl is-active {unit}"))
            .trim()
            == "active"
        {
            cases.extend(of_service(cluster, name, unit));
        }
    }
    for manifest in cluster
        .ask(name, "ls -d /etc/kubernetes/manifests/*")
        .lines()
    {
        let file = manifest.rsplit('/').next().unwrap();
        cases.extend(of_static_pod(
            name,
            manifest,
            file.trim_end_matches(".yaml"),
        ));
    }
    if !cluster.ask(name, "pgrep -x kube-proxy").is_empty() {
        cases.push(frozen(name, "kube-proxy", "pkill -STOP -x kube-proxy"));
    }
    cases
}

fn frozen(name: &str, program: &str, script: &str) -> Case {
    Case::of_script(name, format!("{program} is frozen"), &[program], script)
}

fn of_service(cluster: &Cluster, name: &str, unit: &str) -> Vec<Case> {
    let stop = format!("systemctl stop {unit}");
    let stopped = Case::of_script(name, format!("{unit} is stopped"), &[unit], stop);
    let process = format!("$(systemctl show --value --property MainPID {unit})");
    let command = cluster.ask(name, &format!("tr '\\0' ' ' </proc/{process}/cmdline"));
    if command.is_empty() {
        return vec![stopped];
    }
    let drop_in = format!("/etc/systemd/system/{unit}.service.d/99-flag.conf");
    let restart = format!(
        "systemctl daemon-reload; systemctl reset-failed; systemctl restart --no-block {unit}"
    );
    let add_flag = format!(
        "mkdir -p $(dirname {drop_in}); \
         printf '[Service]\\nExecStart=\\nExecStart=%s\\n' '{command} {UNKNOWN_FLAG}' >{drop_in}; \
         {restart}"
    );
    let mistyped = Case::of_script(
        name,
        format!("{unit} has an unknown flag"),
        &[unit],
        add_flag,
    );
    let freeze = format!("pkill -STOP --parent {process} -x {unit} || true; kill -STOP {process}");
    vec![
        stopped,
        frozen(name, unit, &freeze),
        mistyped
            .for_a_person()
            .undone_by(format!("rm {drop_in}; {restart}")),
    ]
}

fn of_static_pod(name: &str, manifest: &str, program: &str) -> Vec<Case> {
    let what = format!("{program} has an unknown flag");
    let add_flag = format!("sed -i '/^    - {program}$/a\\    - {UNKNOWN_FLAG}' {manifest}");
    let remove_flag = format!("sed -i '/{UNKNOWN_FLAG}/d' {manifest}; systemctl restart kubelet");
    let process = format!("-f '^([^ ]*/)?{program} '");
    let what_else = format!("{program} is stopped");
    let mut killed = Case::of_script(
        name,
        what_else,
        &[program],
        format!("pkill -KILL {process}"),
    );
    // The kubelet starts it again.
    killed.may_be_harmless = true;
    vec![
        killed,
        frozen(name, program, &format!("pkill -STOP {process}")),
        Case::of_script(name, what, &["no-such-flag"], add_flag)
            .for_a_person()
            .undone_by(remove_flag),
    ]
}
