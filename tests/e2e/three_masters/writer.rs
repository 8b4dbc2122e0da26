//! A client that writes to the API as most do: it reads its CA once, and its token from time to time.
//!
//! It opens a new connection for each write. There is no image with a client, so a pod runs its host's curl.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use etcdha_testbed::{Host, wait};
use serde_json::{Value, json};

use super::rotation::{kubectl, wait_for_account};
use crate::guide::words;
use crate::kubernetes::masters::{Masters, READY};
use crate::takeover::fixture::shell;
use crate::three_masters::apply::read;

const SCRIPT: &str = r#"
account=${ACCOUNT:-/var/run/secrets/kubernetes.io/serviceaccount}
cd $OUT
cp $account/ca.crt ca.crt
write() {
  until [ -e stop ]; do
    curl -sS --http1.1 --rate $3/s -m 15 --cacert ca.crt -H "Authorization: Bearer $(cat $account/token)" \
      -H 'Connection: close' -H 'Content-Type: application/json' -d '{"metadata": {"generateName": "w-"}}' \
      -w '\nstatus %{http_code}\n' "$SERVER/api/v1/namespaces/writer/$2?pretty=false&n=[1-$(($3 * 15))]"
  done >>$1.log 2>>$1.errors
  touch $1.done
}
write a configmaps 8 & write b configmaps 8 & write c configmaps 8 & write d secrets 1 &
wait
sleep infinity
"#;

const LOOPS: [&str; 4] = ["a", "b", "c", "d"];

pub(super) struct Writer<'a> {
    masters: &'a Masters,
    /// The directory with its logs, as this machine sees it.
    out: PathBuf,
    started: Instant,
}

/// What the writer has seen.
#[derive(Debug)]
pub(super) struct Writes {
    pub(super) per_second: f64,
    /// The answers and errors of the writes that were not acknowledged.
    pub(super) failed: Vec<String>,
}

impl Writes {
    /// A leader of etcd that hands over drops the proposals that reach it, which no client can prevent.
    /// No other write may have failed, and no more than the writer sends in half a second.
    pub(super) fn assert_served(&self) {
        let signs = ["proposal dropped", "request timed out", "leader changed"];
        let is_dropped = |failure: &String| signs.iter().any(|sign| failure.contains(sign));
        assert!(self.failed.iter().all(is_dropped), "{self:?}");
        assert!(self.failed.len() <= 12, "{self:?}");
        assert!(self.per_second >= 20.0, "{self:?}");
    }
}

/// Returns the `spec` of a pod that runs a shell script with its host's programs and network.
pub(super) fn pod_of_script(host: &Host, script: &str) -> Value {
    let images = host
        .check(&words("ctr -n=k8s.io images ls -q"))
        .unwrap()
        .stdout;
    let image = images.lines().find(|image| image.contains("/pause:"));
    let paths = ["usr", "lib", "lib64", "out"].into_iter();
    let paths = paths.filter(|name| host.check(&["test", "-e", &format!("/{name}")]).is_ok());
    let paths = Vec::from_iter(paths);
    json!({
        "hostNetwork": true,
        "terminationGracePeriodSeconds": 1,
        "volumes": Value::from_iter(paths.iter().map(|name| json!({"name": name, "hostPath": {"path": format!("/{name}")}}))),
        "containers": [{
            "name": "script", "image": image.unwrap(),
            "command": ["/usr/bin/sh", "-c", format!("PATH=/usr/bin\n{}", script.replace("$(", "$$("))],
            "volumeMounts": Value::from_iter(paths.iter().map(|name| json!({"name": name, "mountPath": format!("/{name}")}))),
        }],
    })
}

fn endpoint(worker: &Host) -> String {
    let config = read(worker, "/etc/kubernetes/kubelet.conf");
    let mut lines = config.lines();
    let server = lines.find_map(|line| line.trim().strip_prefix("server: "));
    server.unwrap().to_owned()
}

impl<'a> Writer<'a> {
    /// Starts a pod on w1 that uses the front end of its node.
    pub(super) fn start(masters: &'a Masters) -> Self {
        Self::in_pod(masters, &endpoint(masters.host("w1")))
    }

    /// Starts a pod on w1 that uses this server.
    pub(super) fn in_pod(masters: &'a Masters, server: &str) -> Self {
        let worker = masters.host("w1");
        shell(worker, "mkdir /out");
        let mut spec = pod_of_script(worker, &format!("OUT=/out SERVER={server}{SCRIPT}"));
        spec["nodeName"] = "w1".into();
        let metadata = json!({"name": "writer", "namespace": "writer"});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
        let m1 = masters.host("m1");
        m1.write("/root/writer.json", &pod.to_string()).unwrap();
        kubectl(masters, "create namespace writer");
        kubectl(
            masters,
            "-n writer create rolebinding writer --clusterrole=cluster-admin --serviceaccount=writer:default",
        );
        wait_for_account(masters, "writer");
        kubectl(masters, "create -f /root/writer.json");
        Self::once_it_writes(masters, worker.path("/out"))
    }

    /// Starts a second client with the pod's account. It runs on w2, but in no pod.
    pub(super) fn outside(&self, server: &str) -> Self {
        let (masters, host) = (self.masters, self.masters.host("w2"));
        let token = kubectl(masters, "-n writer create token default --duration 3h");
        shell(
            host,
            "mkdir -p /out/account; cp /etc/kubernetes/pki/ca.crt /out/account",
        );
        host.write("/out/account/token", &token).unwrap();
        let script = format!("OUT=/out ACCOUNT=account SERVER={server}{SCRIPT}");
        host.write("/out/script", &script).unwrap();
        shell(host, "systemd-run sh /out/script");
        Self::once_it_writes(masters, host.path("/out"))
    }

    fn once_it_writes(masters: &'a Masters, out: PathBuf) -> Self {
        let has_written =
            || fs::read_to_string(out.join("a.log")).is_ok_and(|it| it.contains("status 201"));
        wait::until_true("the first write", READY, has_written).unwrap();
        Self {
            masters,
            out,
            started: Instant::now(),
        }
    }

    /// Stops the writes, and checks that every acknowledged object exists.
    pub(super) fn stop(self) -> Writes {
        fs::write(self.out.join("stop"), "").unwrap();
        let (mut acknowledged, mut failed) = (BTreeSet::new(), Vec::new());
        for name in LOOPS {
            let file = |ending| self.out.join(format!("{name}.{ending}"));
            wait::until_true("the end of the writes", READY, || file("done").exists()).unwrap();
            let [errors, log] = ["errors", "log"].map(|it| fs::read_to_string(file(it)).unwrap());
            failed.extend(errors.lines().map(str::to_owned));
            let mut body = "";
            for line in log.lines().filter(|line| !line.is_empty()) {
                match line.strip_prefix("status ") {
                    Some("201") => drop(
                        acknowledged.insert(
                            crate::support::json(body)["metadata"]["name"]
                                .as_str()
                                .unwrap()
                                .to_owned(),
                        ),
                    ),
                    // curl has described this one among its errors.
                    Some("000") => {}
                    Some(status) => failed.push(format!("{status} {body}")),
                    None => body = line,
                }
            }
        }
        let seconds = self.started.elapsed().as_secs_f64();
        let listed = kubectl(
            self.masters,
            "-n writer get configmaps,secrets --no-headers -o custom-columns=:metadata.name",
        );
        let listed = BTreeSet::from_iter(listed.lines().map(str::to_owned));
        assert_eq!(
            acknowledged.difference(&listed).next(),
            None,
            "an acknowledged write is lost"
        );
        Writes {
            per_second: acknowledged.len() as f64 / seconds,
            failed,
        }
    }
}
