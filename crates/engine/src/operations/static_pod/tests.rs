//! Tests what is concluded from a host's `/proc` and `/var/log/pods`.

use std::path::PathBuf;
use std::time::SystemTime;

use etcdha_steps::{Outcome, StopPod};
use jiff::Timestamp;

use super::*;
use crate::context::Context;
use crate::operations::Operation;

const PATH: &str = "/etc/kubernetes/manifests/etcd.yaml";

struct Host(tempfile::TempDir, Node);

fn manifest(name: &str, flag: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}, namespace: kube-system}}\n\
         spec:\n  containers:\n  - name: etcd\n    command: [etcd, '{flag}']\n"
    )
}

impl Host {
    fn new(flag: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let node = Node {
            name: "m1".parse().unwrap(),
            host: etcdha_host::Host::at(root.path()),
        };
        let host = Self(root, node);
        host.write("/proc/1/cmdline", "init\0");
        host.write(PATH, &manifest("etcd", flag));
        host
    }

    fn write(&self, path: &str, text: &str) -> PathBuf {
        let path = self.0.path().join(&path[1..]);
        files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
        files::write_atomic(&path, text.as_bytes(), 0o644).unwrap();
        path
    }

    /// Writes the log of a container that started `seconds` from now.
    fn log(&self, pod: &str, uid: &str, seconds: i64, text: &str) {
        let time = Timestamp::from_second(Timestamp::now().as_second() + seconds).unwrap();
        let path = format!("/var/log/pods/kube-system_{pod}_{uid}/etcd/0.log");
        let path = self.write(&path, &format!("{time} stderr F {text}\n"));
        let directory = std::fs::File::open(path.ancestors().nth(2).unwrap()).unwrap();
        directory
            .set_modified(SystemTime::try_from(time).unwrap())
            .unwrap();
    }

    fn process(&self, pid: u32, uid: &str, flag: &str) {
        self.write(&format!("/proc/{pid}/cmdline"), &format!("etcd\0{flag}\0"));
        let mount = format!("9 8 254:0 /lib/kubelet/pods/{uid}/containers/etcd/0b /dev/log rw\n");
        self.write(&format!("/proc/{pid}/mountinfo"), &mount);
    }

    fn pod(&self) -> Pod<'_> {
        Pod::read(&self.1, Path::new(PATH)).unwrap().unwrap()
    }

    fn explained(&self) -> StepError {
        let context = Context {
            nodes: vec![self.1.clone()],
            ..Context::default()
        };
        let error = StepError::NotStarted {
            member: self.1.name.clone(),
            seconds: 5,
            last: "refused".into(),
        };
        explain(&context, ["m1"], ETCD, error)
    }
}

fn pids(processes: &[Process]) -> Vec<u32> {
    processes.iter().map(|process| process.pid).collect()
}

#[test]
fn only_the_container_of_this_static_pod_counts_as_its_process() {
    let host = Host::new("--new");
    let events = manifest("etcd-events", "--old");
    host.write("/etc/kubernetes/manifests/events.yaml", &events);
    for (pid, pod, uid, flag) in [
        (10, "etcd-m1", "aa", "--old"),
        (11, "etcd-m1", "bb", "--new"),
        (12, "etcd-events-m1", "cc", "--old"),
        (13, "etcd-0", "1111-2222", "--old"),
    ] {
        host.log(pod, uid, -3600, "");
        host.process(pid, uid, flag);
    }
    // A service of the host, which sees no mount of a container.
    host.write("/proc/14/cmdline", "etcd\0--old\0");
    assert_eq!(pids(&host.pod().processes().unwrap()), [10, 11]);
    assert_eq!(pids(&host.pod().outdated().unwrap()), [10]);

    host.write(PATH, &manifest("etcd", "--name=$(NODE)"));
    assert_eq!(
        pids(&host.pod().outdated().unwrap()),
        [0; 0],
        "it can't be told"
    );
}

#[test]
fn an_earlier_pod_that_only_crashed_is_not_the_new_one() {
    let host = Host::new("--new");
    std::assert_matches!(host.explained(), StepError::NotStarted { .. });

    host.log("etcd-m1", "aa", -3600, "panic: of the old data");
    assert!(!host.pod().has_appeared().unwrap());
    let StepError::Pod { reasons, fixes, .. } = host.explained() else {
        panic!("no reason was found");
    };
    assert!(!reasons[0].contains("of the old data"), "{reasons:?}");
    assert!(fixes[0].ends_with("run on m1 as root: systemctl restart kubelet"));

    host.log("etcd-m1", "bb", 60, "panic: of the new data");
    assert!(host.pod().has_appeared().unwrap());
    let failure = etcd_failure(&host.1);
    assert_eq!(failure.as_deref(), Some("panic: of the new data"));
    insta::assert_snapshot!(host.explained(), @r"
    m1 did not start within 5 s: refused
    etcd on m1 logged: panic: of the new data
    ");
}

#[test]
fn an_old_process_that_cannot_be_signalled_is_named_as_the_reason() {
    let host = Host::new("--new");
    host.log("etcd-m1", "aa", -3600, "");
    host.process(10, "aa", "--old");
    let message = host.explained().to_string();
    assert!(
        message.contains("the old etcd pod on m1 still runs"),
        "{message}"
    );
}

#[test]
fn a_copy_of_a_manifest_outside_the_kubelets_directory_is_not_a_pod() {
    let (host, copy) = (Host::new("--old"), "/root/etcd.yaml");
    host.write(copy, &manifest("etcd", "--new"));
    assert!(Pod::read(&host.1, Path::new(copy)).unwrap().is_none());
}

#[test]
fn a_stopped_pod_that_the_kubelet_starts_once_more_is_not_the_new_one() {
    let host = Host::new("--new");
    host.log("etcd-m1", "aa", 60, "ready to serve");
    let directory = host.0.path().join("var/log/pods/kube-system_etcd-m1_aa");
    let directory = std::fs::File::open(directory).unwrap();
    directory.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let appearance = || appearance_after_stop(&host.pod()).unwrap();
    assert!(host.pod().has_appeared().unwrap());
    assert_eq!(appearance(), Appearance::No);

    host.process(10, "aa", "--new");
    assert_eq!(appearance(), Appearance::Undecided);
    host.log("etcd-m1", "bb", 60, "");
    assert_eq!(appearance(), Appearance::Yes);
}

#[tokio::test]
async fn no_step_takes_the_log_of_a_stopped_pod_for_the_start_of_its_manifest() {
    let host = Host::new("--same");
    host.log("etcd-m1", "aa", 60, "ready to serve");
    let directory = host.0.path().join("var/log/pods/kube-system_etcd-m1_aa");
    let directory = std::fs::File::open(directory).unwrap();
    directory.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let context = Context {
        nodes: vec![host.1.clone()],
        ..Context::default()
    };
    let (path, text) = (Path::new(PATH), manifest("etcd", "--same"));
    let stop = StopPod {
        path: path.to_owned(),
        mode: 0o644,
        contents: text.clone(),
        old_data: None,
        release: None,
    };
    let undo = stop.undo(&context, "m1", &Outcome::Plain);
    assert!(tokio::time::timeout(INTERVAL * 2, undo).await.is_err());

    files::remove(host.1.path(path)).unwrap();
    let write = || Ok(host.write(PATH, &text));
    let put_back = change(&context.hosts, &host.1, path, &drop, write);
    assert!(tokio::time::timeout(INTERVAL * 2, put_back).await.is_err());

    // If the host shows no processes, the log is all that there is to go by.
    std::fs::remove_dir_all(host.0.path().join("proc")).unwrap();
    assert_eq!(appearance_after_stop(&host.pod()).unwrap(), Appearance::Yes);
}

#[test]
fn the_exit_of_a_pod_that_the_kubelet_has_started_late_is_not_that_of_the_new_one() {
    let (host, first_exit) = (Host::new("--new"), FirstExit::default());
    let exit = || explain::exit_of_pod(&host.1, &first_exit, std::time::Instant::now());
    host.log("etcd-m1", "aa", 2, "the old pod fails");
    host.log("etcd-m1", "bb", 4, "the new pod starts");
    assert_eq!(exit(), None);

    let time = Timestamp::from_second(Timestamp::now().as_second() + 6).unwrap();
    let restart = "/var/log/pods/kube-system_etcd-m1_bb/etcd/1.log";
    host.write(restart, &format!("{time} stderr F it starts again\n"));
    assert_eq!(exit().unwrap(), ["the new pod starts"]);
}

#[test]
fn a_single_exit_counts_only_if_no_other_pod_follows() {
    let (first_exit, begin) = (FirstExit::default(), std::time::Instant::now());
    let looks = [
        ("old", 0),
        ("old", 19),
        ("new", 25),
        ("new", 44),
        ("new", 45),
    ];
    let counts = looks.map(|(log, seconds)| {
        let now = begin + Duration::from_secs(seconds);
        explain::has_stayed(&first_exit, Path::new(log), now)
    });
    assert_eq!(counts, [false, false, false, false, true]);
}

#[test]
fn a_container_restarts_at_once_unless_its_kubelet_remembers_an_earlier_restart() {
    let host = Host::new("--a");
    host.log("etcd-m1", "aa", -5, "started");
    host.process(10, "aa", "--a");
    let pod = host.pod();
    let mut process = pod.processes().unwrap().remove(0);
    process.age_seconds = Some(5);
    assert!(pod.restarts_soon(&process).unwrap());
    host.write("/var/log/pods/kube-system_etcd-m1_aa/etcd/1.log", "");
    assert!(!pod.restarts_soon(&process).unwrap());
    process.age_seconds = Some(601);
    assert!(pod.restarts_soon(&process).unwrap());
}

#[test]
fn a_container_that_has_just_exited_is_about_to_start_unless_it_keeps_crashing() {
    let host = Host::new("--a");
    host.log("etcd-m1", "aa", -5, "started");
    assert!(!host.pod().is_about_to_start().unwrap(), "the pod is gone");
    host.write("/var/lib/kubelet/pods/aa/etc-hosts", "");
    assert!(host.pod().is_about_to_start().unwrap());
    host.write("/var/log/pods/kube-system_etcd-m1_aa/etcd/5.log", "");
    assert!(!host.pod().is_about_to_start().unwrap());
}
