//! A pod that writes to the API as most clients do: it reads its CA once, and its token from time to time.
//!
//! It opens a new connection for each write, through the front end of its node. There is no image with a
//! client, so it runs its host's curl.

use std::collections::BTreeSet;
use std::time::Instant;

use etcdha_testbed::wait;
use serde_json::{Value, json};

use crate::kubernetes::masters::{Masters, READY};
use crate::takeover::fixture::shell;
use crate::three_masters::apply::read;

const SCRIPT: &str = r#"
account=/var/run/secrets/kubernetes.io/serviceaccount
cp $account/ca.crt /out/ca.crt
write() {
  until [ -e /out/stop ]; do
    curl -sS --http1.1 --rate $3/s -m 15 --cacert /out/ca.crt -H "Authorization: Bearer $(cat $account/token)" \
      -H 'Connection: close' -H 'Content-Type: application/json' -d '{"metadata": {"generateName": "w-"}}' \
      -w '\nstatus %{http_code}\n' "$SERVER/api/v1/namespaces/writer/$2?pretty=false&n=[1-$(($3 * 15))]"
  done >/out/$1.log 2>/out/$1.errors
  touch /out/$1.done
}
write a configmaps 8 & write b configmaps 8 & write c configmaps 8 & write d secrets 1 &
wait
sleep infinity
"#;

const LOOPS: [&str; 4] = ["a", "b", "c", "d"];

pub(super) struct Writer<'a> {
    masters: &'a Masters,
    started: Instant,
}

/// What the writer has seen.
#[derive(Debug)]
pub(super) struct Writes {
    pub(super) per_second: f64,
    /// The answers and errors of the writes that were not acknowledged.
    pub(super) failed: Vec<String>,
}

impl<'a> Writer<'a> {
    /// Starts the pod on w1.
    pub(super) fn start(masters: &'a Masters) -> Self {
        let worker = masters.host("w1");
        let images = worker
            .check(&["ctr", "-n=k8s.io", "images", "ls", "-q"])
            .unwrap()
            .stdout;
        let image = images
            .lines()
            .find(|image| image.contains("/pause:"))
            .unwrap();
        let config = read(worker, "/etc/kubernetes/kubelet.conf");
        let server = config
            .lines()
            .find_map(|line| line.trim().strip_prefix("server: "))
            .unwrap();
        shell(worker, "mkdir /out");
        let paths = ["usr", "lib", "lib64", "out"]
            .into_iter()
            .filter(|name| worker.check(&["test", "-e", &format!("/{name}")]).is_ok());
        let paths = Vec::from_iter(paths);
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "writer", "namespace": "writer"},
            "spec": {
                "nodeName": "w1", "hostNetwork": true,
                "volumes": Value::from_iter(paths.iter().map(|name| json!({"name": name, "hostPath": {"path": format!("/{name}")}}))),
                "containers": [{
                    "name": "writer", "image": image, "command": ["/usr/bin/sh", "-c", SCRIPT.replace("$(", "$$(")],
                    "env": [{"name": "SERVER", "value": server}, {"name": "PATH", "value": "/usr/bin"}],
                    "volumeMounts": Value::from_iter(paths.iter().map(|name| json!({"name": name, "mountPath": format!("/{name}")}))),
                }],
            },
        });
        masters
            .host("m1")
            .write("/root/writer.json", &pod.to_string())
            .unwrap();
        super::kubectl(masters, "create namespace writer");
        super::kubectl(
            masters,
            "-n writer create rolebinding writer --clusterrole=cluster-admin --serviceaccount=writer:default",
        );
        super::wait_for_account(masters, "writer");
        super::kubectl(masters, "create -f /root/writer.json");
        wait::until("the first write", READY, || {
            worker.check(&["grep", "-q", "status 201", "/out/a.log"])
        })
        .unwrap();
        Self {
            masters,
            started: Instant::now(),
        }
    }

    /// Stops the writes, and checks that every acknowledged object exists.
    pub(super) fn stop(self) -> Writes {
        let worker = self.masters.host("w1");
        shell(worker, "touch /out/stop");
        let (mut acknowledged, mut failed) = (BTreeSet::new(), Vec::new());
        for name in LOOPS {
            wait::until("the end of the writes", READY, || {
                worker.check(&["test", "-e", &format!("/out/{name}.done")])
            })
            .unwrap();
            failed.extend(
                read(worker, &format!("/out/{name}.errors"))
                    .lines()
                    .map(str::to_owned),
            );
            let mut body = "";
            for line in read(worker, &format!("/out/{name}.log"))
                .lines()
                .filter(|line| !line.is_empty())
            {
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
        let listed = super::kubectl(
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
