//! Restarts, space, releases, CAs and monitoring, on members that run as services. The same on
//! Kubernetes is in `three_masters/maintenance.rs`.

mod authority;
mod disagreement;
mod external_ca;
mod inherited;
mod monitoring;
mod prediction;
pub(crate) mod releases;
mod restart;
mod single_master;
mod space;
mod without_file;
mod worst_day;
mod wrong_release;

use crate::kubernetes::masters::Masters;
use crate::member_remove::run_with_kills;
use crate::takeover::fixture::{Installed, NAMES, edit, etcdha};
use crate::takeover::layouts::Layout;

fn discovered(layout: Layout) -> Installed {
    let cluster = Installed::new(layout, 3);
    cluster.assert_word("first");
    etcdha(&cluster.hosts, 0, "discover e1");
    cluster
}

/// Adds a line under `etcd:` in the cluster file.
fn declare(hosts: &Masters, line: &str) {
    edit(
        hosts,
        "etcdha.yaml",
        "\netcd:\n",
        &format!("\netcd:\n  {line}\n"),
    );
}

/// Kills a command once in each step, until it finishes.
fn with_kills(hosts: &Masters, line: &str) {
    let killed_at =
        run_with_kills(|| hosts.etcdha(&Vec::from_iter(line.split(' ').chain(["--yes"]))));
    assert!(killed_at.len() > 2, "{killed_at:?}");
}

fn processes(hosts: &Masters) -> [String; 3] {
    NAMES.map(|name| {
        hosts
            .host(name)
            .check(&["systemctl", "show", "-p", "MainPID", "etcd"])
            .unwrap()
            .stdout
    })
}
