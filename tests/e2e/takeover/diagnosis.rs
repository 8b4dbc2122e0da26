//! `status` and `member add` name the cause of a fault, and their advice works.

use std::fs;
use std::net::Ipv4Addr;

use etcdha_testbed::{capture, wait};

use super::fixture::{Installed, assert_has, edit, etcdha, shell};
use super::layouts::Layout;
use crate::guide::{Guide, words};
use crate::support::TIMEOUT;

const CERTIFICATES: &str = "/etc/ssl/etcd/ssl";

/// Waits until `status` names the cause, and the advice after it.
fn diagnosed(cluster: &Installed, cause: &str, advice: &str) {
    let status = Guide::read("emergency/members.md").command("status");
    wait::until(cause, TIMEOUT, || {
        let output = capture(&mut cluster.hosts.etcdha(&words(&status)))?;
        let text = Vec::from_iter((output.stdout + &output.stderr).split_whitespace()).join(" ");
        anyhow::ensure!(
            text.split_once(cause)
                .is_some_and(|it| it.1.contains(advice)),
            "{text}"
        );
        Ok(())
    })
    .unwrap();
}

fn follow(cluster: &Installed, cause: &str, command: &str) {
    diagnosed(cluster, cause, &format!("fix: etcdha {command}"));
    etcdha(&cluster.hosts, 0, &format!("{command} --yes"));
    cluster.hosts.wait_healthy();
}

#[test]
fn each_fault_is_named_and_its_advice_works() {
    let cluster = Installed::new(Layout::Kubespray, 1);
    let hosts = &cluster.hosts;
    let [e1, e2, e3] = ["e1", "e2", "e3"].map(|name| hosts.host(name));
    etcdha(
        hosts,
        0,
        &format!(
            "discover e1 --member e2={} --member e3={}",
            e2.address(),
            e3.address()
        ),
    );
    faults_of_certificates(&cluster);
    an_alarm_leaves_the_roles(&cluster);
    a_member_at_localhost_is_corrected(&cluster);
    connections_are_tried_before_a_join(&cluster);

    shell(e3, "echo ETCD_LOG_LEVEL=info >>/etc/etcd.env");
    diagnosed(&cluster, "e3 has not restarted", "--log-level");
    shell(e3, "systemctl stop etcd");
    diagnosed(
        &cluster,
        "e3: etcd.service is stopped",
        "fix: etcdha node repair e3",
    );
    assert_has(
        &etcdha(hosts, 1, "member add e3 --yes"),
        "etcdha member replace",
    );
    shell(e3, "systemctl start --no-block etcd.service");
    hosts.wait_healthy();
    a_full_disk_is_named(&cluster);
    a_setting_that_etcd_rejects_is_quoted(&cluster);

    shell(
        e3,
        "systemctl stop etcd; head -c 9000 /dev/zero >/var/lib/etcd/member/snap/db; systemctl start --no-block etcd",
    );
    follow(&cluster, "member/snap/db is damaged", "member replace e3");
    cluster.assert_word("first");

    let key = format!("{CERTIFICATES}/ca-key.pem");
    fs::copy(e1.path(&key), e2.path(&key)).unwrap();
    e1.kill_all();
    assert_has(
        &etcdha(hosts, 0, "certs renew e3 --yes"),
        "the copy on e2 signs",
    );
}

fn a_setting_that_etcd_rejects_is_quoted(cluster: &Installed) {
    let e2 = cluster.hosts.host("e2");
    let restart = "systemctl restart --no-block etcd";
    shell(
        e2,
        &format!("echo ETCD_HEARTBEAT_INTERVAL=soon >>/etc/etcd.env; {restart}"),
    );
    diagnosed(
        cluster,
        "e2: etcd has exited with",
        "ETCD_HEARTBEAT_INTERVAL",
    );
    shell(e2, &format!("sed -i '$d' /etc/etcd.env; {restart}"));
    cluster.hosts.wait_healthy();
}

fn a_full_disk_is_named(cluster: &Installed) {
    let e2 = cluster.hosts.host("e2");
    shell(
        e2,
        "systemctl stop etcd; cd /var/lib; mv etcd/member .; mount -t tmpfs -o size=300M,mode=700 disk etcd
        mv member etcd; ! cat /dev/zero >etcd/filler",
    );
    let start = "systemctl start --no-block etcd.service";
    let advice = format!("fix: free up space on e2, then on e2: {start}");
    diagnosed(cluster, "e2: the disk of /var/lib/etcd is full", &advice);
    shell(e2, &format!("rm /var/lib/etcd/filler; {start}"));
    cluster.hosts.wait_healthy();
}

fn faults_of_certificates(cluster: &Installed) {
    let (hosts, e1) = (&cluster.hosts, cluster.hosts.host("e1"));
    let ca = fs::read_to_string(e1.path(format!("{CERTIFICATES}/ca.pem"))).unwrap();
    hosts.operator().write("ca.pem", &ca).unwrap();
    fs::rename(hosts.file("etcdha.yaml"), hosts.file("away")).unwrap();
    let anonymous = format!(
        "status --cacert ca.pem --endpoints https://{}:2379",
        e1.address()
    );
    assert_has(
        &etcdha(hosts, 1, &anonymous),
        "etcd wants a client certificate",
    );
    fs::rename(hosts.file("away"), hosts.file("etcdha.yaml")).unwrap();

    let script =
        "openssl x509 -x509toreq -copy_extensions copy -in member-e1.pem -key member-e1-key.pem |
        openssl x509 -req -copy_extensions copy -CA ca.pem -CAkey ca-key.pem -days 0 -out expired";
    let mut expire = std::process::Command::new("sh");
    expire.args(["-ec", script]);
    assert!(
        capture(expire.current_dir(e1.path(CERTIFICATES)))
            .unwrap()
            .status
            .success()
    );
    shell(e1, &format!("cd {CERTIFICATES}; mv expired member-e1.pem"));
    // The unit counts, also if the cluster file names other files.
    edit(hosts, "etcdha.yaml", "member-{node}", "other-{node}");
    follow(cluster, "member-e1.pem expired", "certs renew e1");
    diagnosed(
        cluster,
        "apply would refuse the cluster file",
        "other-{node}",
    );
    edit(hosts, "etcdha.yaml", "other-{node}", "member-{node}");

    shell(e1, &format!("rm {CERTIFICATES}/member-e1.pem"));
    follow(
        cluster,
        "member-e1.pem does not exist",
        "certs gen e1 --on hosts --force",
    );
}

fn an_alarm_leaves_the_roles(cluster: &Installed) {
    let e1 = cluster.hosts.host("e1");
    shell(
        e1,
        "echo ETCD_QUOTA_BACKEND_BYTES=1000 >>/etc/etcd.env; systemctl restart etcd",
    );
    let put = "/usr/local/bin/etcdctl --endpoints https://127.0.0.1:2379 --cacert ca.pem --cert admin-e1.pem --key admin-e1-key.pem put a b";
    shell(e1, &format!("cd {CERTIFICATES}; ! {put}"));
    diagnosed(cluster, " leader ", "etcdha etcd defrag --nospace");
    shell(e1, "sed -i /QUOTA/d /etc/etcd.env; systemctl restart etcd");
    follow(cluster, "NOSPACE", "etcd defrag --nospace");
}

fn a_member_at_localhost_is_corrected(cluster: &Installed) {
    cluster.etcdctl("e1", "snapshot save /root/a.db");
    cluster.lose_data("e1");
    shell(
        cluster.hosts.host("e1"),
        "/usr/local/bin/etcdctl snapshot restore /root/a.db --data-dir /var/lib/etcd; systemctl start etcd",
    );
    assert_has(
        &etcdha(&cluster.hosts, 3, "member add --yes"),
        "[peer-url-loopback]",
    );
    follow(
        cluster,
        "e1 is listed at http://localhost:2380",
        "member update e1",
    );
}

fn connections_are_tried_before_a_join(cluster: &Installed) {
    let hosts = &cluster.hosts;
    let [e1, e2, e3] = ["e1", "e2", "e3"].map(|name| hosts.host(name));
    e2.partition(e3).unwrap();
    assert_has(&etcdha(hosts, 3, "member add --yes"), "e2 can't reach e3");
    e2.heal_partition(e3).unwrap();
    let [source, _] = [e1, e2].map(|host| {
        let source = host.add_address().unwrap();
        shell(
            host,
            &format!("ip route add {} dev eth0 src {source}", e3.address()),
        );
        source
    });
    let refused = etcdha(hosts, 3, "member add --yes");
    assert_has(&refused, &format!("add {source} to extraNames of e1"));
    edit(
        hosts,
        "etcdha.yaml",
        "extraNames: [e1.lab",
        &format!("extraNames: [{source}, e1.lab"),
    );
    etcdha(hosts, 0, "certs renew e1 --yes");

    // The kernel of e1 knows nothing of this address when it picks one.
    let translated = Ipv4Addr::from_bits(source.to_bits() + 100);
    shell(
        e1,
        &format!(
            "ip address add {translated}/24 dev eth0
            iptables -t nat -A POSTROUTING -d {} -p tcp --dport 2380 -j SNAT --to {translated}",
            e2.address()
        ),
    );
    let failed = etcdha(hosts, 1, "member add --yes");
    assert_has(
        &failed,
        &format!("add {translated} to that member's extraNames"),
    );
    assert_eq!(cluster.etcdctl("e1", "member list").lines().count(), 1);
    let names = format!("extraNames: [{source}");
    edit(
        hosts,
        "etcdha.yaml",
        &names,
        &format!("{names}, {translated}"),
    );
    etcdha(hosts, 0, "certs renew --yes");
    etcdha(hosts, 0, "member add --yes");
    let log = e3.check(&["journalctl", "-u", "etcd"]).unwrap().stdout;
    assert!(!log.contains("does not match any of DNSNames"), "{log}");
}
