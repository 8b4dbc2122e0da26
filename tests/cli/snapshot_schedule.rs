//! `etcdha snapshot schedule install`: what it writes, and that systemd accepts it.

#![expect(clippy::disallowed_methods, reason = "systemd judges its units itself")]

use std::process::Command;

use crate::harness::{Sandbox, expect};

const JOB: &str = "snapshot schedule install /srv/etcd --to s3://etcd-backups/prod --every 6h \
                   --at 02:30 --keep-last 28 --compress zstd --unencrypted";

#[test]
fn units_are_written_once_and_systemd_takes_them() {
    let sandbox = Sandbox::with_state();
    sandbox.file("units/keep", "");
    let install = format!("{JOB} --as systemd --out units --binary /bin/true");
    expect(0, sandbox.run(&format!("{install} --dry-run")));
    assert_eq!(sandbox.files_below("units"), ["keep"]);
    expect(0, sandbox.run(&format!("{install} --yes")));
    let again = expect(0, sandbox.run(&format!("{install} --yes")));
    assert!(
        again.stderr.contains("in place already"),
        "{}",
        again.stderr
    );
    for unit in ["etcdha-snapshot.service", "etcdha-snapshot.timer"] {
        let path = sandbox.path().join("units").join(unit);
        let verified = Command::new("systemd-analyze")
            .arg("verify")
            .arg(path)
            .output();
        let verified = verified.expect("systemd-analyze, of Debian's package systemd");
        let result = String::from_utf8_lossy(&verified.stderr);
        assert!(
            verified.status.success() && !result.contains("etcdha-snapshot"),
            "{result}"
        );
    }
    let timer = sandbox.read("units/etcdha-snapshot.timer");
    let calendar = timer
        .lines()
        .find_map(|line| line.strip_prefix("OnCalendar="));
    let parsed = Command::new("systemd-analyze")
        .args(["calendar", calendar.unwrap()])
        .output();
    assert!(parsed.unwrap().status.success(), "{timer}");

    // A new schedule replaces the units, but a file that etcdha did not write is kept.
    let other = install.replace("6h", "12h");
    expect(0, sandbox.run(&format!("{other} --yes")));
    assert!(
        sandbox
            .read("units/etcdha-snapshot.timer")
            .contains("02/12:30:00")
    );
    sandbox.file("units/etcdha-snapshot.timer", "[Timer]\n");
    let refused = expect(3, sandbox.run(&format!("{other} --yes")));
    assert!(
        refused.stderr.contains("[file-exists]"),
        "{}",
        refused.stderr
    );
}

#[test]
fn pods_are_printed_and_hold_no_secret() {
    let sandbox = Sandbox::with_state();
    let cron = format!("{JOB} --as cronjob --image registry/etcdha --secret etcdha-s3 --out -");
    let shown = expect(0, sandbox.run(&cron)).stdout;
    assert!(shown.contains("schedule: 30 2-23/6 * * *"), "{shown}");
    assert!(shown.contains("secretRef"), "{shown}");
    let pod = format!("{JOB} --as static-pod --image registry/etcdha --out -");
    let result = expect(2, sandbox.run(&pod));
    assert!(
        result.stderr.contains("--s3-credentials FILE"),
        "{}",
        result.stderr
    );
    sandbox.file("pods/keep", "");
    let pod = pod.replace(
        "--out -",
        "--out pods --yes --s3-credentials /etc/etcdha/s3",
    );
    expect(0, sandbox.run(&pod));
    expect(0, sandbox.run("lint pods/etcdha-snapshot.yaml"));
}

#[test]
fn unsupported_intervals_and_inline_secrets_are_refused() {
    let sandbox = Sandbox::with_state();
    for (more, expected) in [
        ("--every 7h", "a part of an hour or of a day"),
        ("--every 90m", "a part of an hour or of a day"),
        ("--at 25:00", "a time of day in UTC"),
        ("--jitter 7h", "less than --every"),
        ("--user root:hush", "ETCDHA_USER"),
    ] {
        let job = JOB.replace(" --every 6h --at 02:30", "");
        let result = expect(
            2,
            sandbox.run(&format!("{job} --as systemd --out - {more}")),
        );
        assert!(!result.stderr.contains("hush"), "{}", result.stderr);
        assert!(
            result.stderr.contains(expected),
            "{more}: {}",
            result.stderr
        );
    }
    let result = expect(2, sandbox.run(&format!("{JOB} --as cronjob --out -")));
    assert!(result.stderr.contains("--image"), "{}", result.stderr);
}

#[test]
fn a_job_may_write_where_it_has_to() {
    let sandbox = Sandbox::with_state();
    let install = |kind: &str, scratch: &str| {
        let job = "snapshot schedule install /srv/etcd --image registry/etcdha --out -";
        expect(
            0,
            sandbox.run(&format!("{job} --as {kind} --scratch {scratch}")),
        )
        .stdout
    };
    let unit = install("systemd", "/data/scratch");
    for line in [
        "RequiresMountsFor=/srv/etcd\n",
        "ExecStartPre=+/bin/mkdir -p -m 0700 -- /data/scratch /srv/etcd\n",
        "ReadWritePaths=-/data/scratch\n",
        "ReadWritePaths=-/srv/etcd\n",
    ] {
        assert!(unit.contains(line), "{line}: {unit}");
    }
    assert!(!install("systemd", "/var/tmp").contains("=/var/tmp"));
    for kind in ["cronjob", "static-pod"] {
        let pod = install(kind, "/data/scratch");
        assert!(pod.contains("mountPath: /data/scratch"), "{pod}");
        assert_eq!(
            install(kind, "/var/tmp")
                .matches("mountPath: /var/tmp")
                .count(),
            1
        );
    }
}

#[test]
fn a_pod_finds_the_program_and_the_state_directory_of_its_host() {
    let sandbox = Sandbox::with_state();
    let job = "snapshot schedule install /srv/etcd --image localhost/etcdha --out -";
    for kind in ["cronjob", "static-pod"] {
        let pod = expect(0, sandbox.run(&format!("{job} --as {kind}"))).stdout;
        for part in [
            "- etcdha\n",
            "/usr/local/bin:/usr/bin:/",
            "mountPath: /var/lib/etcdha\n",
        ] {
            assert!(pod.contains(part), "{part}: {pod}");
        }
    }
    let idle = expect(
        0,
        sandbox.run(&format!("{job} --as static-pod --secret s3")),
    );
    assert!(
        idle.stderr.contains("--secret has no effect"),
        "{}",
        idle.all()
    );
}

/// Two members with mounted roots, of which m1 has its certificates.
fn members() -> Sandbox {
    let sandbox = Sandbox::with_state();
    sandbox.file(
        "etcdha.yaml",
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\nmembers:\n\
         - {name: m1, address: 203.0.113.1, root: m1}\n- {name: m2, address: 203.0.113.2, root: m2}\n",
    );
    for name in ["m1", "m2"] {
        sandbox.file(&format!("{name}/etc/systemd/system/keep"), "");
    }
    expect(0, sandbox.run("certs gen m1 --on hosts --yes"));
    sandbox
}

#[test]
fn a_member_s_job_gets_all_it_needs_or_nothing_is_written() {
    let sandbox = members();
    let install = "snapshot schedule install --as systemd s3://etcd-backups/prod --unencrypted --node m1,m2 --yes";
    let refused = |line: &str, missing: &str| {
        let said = expect(3, sandbox.run(line)).stderr;
        assert!(
            said.contains("[schedule-file-missing]") && said.contains(missing),
            "{said}"
        );
        assert_eq!(sandbox.files_below("m1/etc/systemd/system"), ["keep"]);
    };
    refused(install, "snapshot.env");
    sandbox.file("s3.env", "A=b\nexport AWS_SECRET_ACCESS_KEY=hush\n");
    let said = expect(
        2,
        sandbox.run(&format!("{install} --environment-file s3.env")),
    )
    .stderr;
    assert!(
        said.contains("line 2 of") && !said.contains("hush"),
        "{said}"
    );
    sandbox.file("s3.env", "AWS_SECRET_ACCESS_KEY=hush\n");
    let install = format!("{install} --environment-file s3.env");
    refused(&install, "m2 has no");

    expect(0, sandbox.run("certs gen m2 --on hosts --yes"));
    let done = expect(0, sandbox.run(&format!("{install} -o json")));
    assert!(!done.all().contains("hush"), "{}", done.all());
    let service = sandbox.read("m2/etc/systemd/system/etcdha-snapshot.service");
    for part in [
        "EnvironmentFile=-/etc/etcdha/snapshot/environment\n",
        " --endpoints https://203.0.113.1:2379,https://203.0.113.2:2379 ",
        " --key /etc/kubernetes/pki/etcd/healthcheck-client.key ",
        " --cluster-name prod --share 2/2 ",
    ] {
        assert!(service.contains(part), "{part}: {service}");
    }
    let copy = "m2/etc/etcdha/snapshot/environment";
    assert_eq!(sandbox.read(copy), sandbox.read("s3.env"));
    expect(0, sandbox.run("undo --yes"));
    assert!(!sandbox.path().join(copy).exists());
}

#[test]
fn a_job_that_fails_before_it_connects_records_why() {
    let sandbox = Sandbox::with_state();
    let run = "snapshot schedule run b --once --every 5m --cacert missing.crt --status-file new/last.json";
    expect(1, sandbox.run(run));
    let record: serde_json::Value = serde_json::from_str(&sandbox.read("new/last.json")).unwrap();
    assert!(
        record["error"].as_str().unwrap().contains("missing.crt"),
        "{record}"
    );
}

#[test]
fn lint_warns_of_files_of_the_store_that_this_machine_lacks() {
    let sandbox = members();
    let backup =
        "backup: {location: 's3://etcd/prod', store: {credentials: keys, ca: store.crt}}\n";
    sandbox.file("etcdha.yaml", &(sandbox.read("etcdha.yaml") + backup));
    sandbox.file("store.crt", "");
    let said = expect(0, sandbox.run("lint etcdha.yaml")).all();
    assert!(
        said.contains("backup.store.credentials: this machine has no"),
        "{said}"
    );
    assert!(!said.contains("backup.store.ca"), "{said}");
}

#[test]
fn a_schedule_is_removed_with_every_copy_of_its_credentials() {
    let sandbox = members();
    expect(0, sandbox.run("certs gen m2 --on hosts --yes"));
    sandbox.file("s3.env", "AWS_SECRET_ACCESS_KEY=hush\n");
    sandbox.file("m1/var/backups/etcd/old.db", "a snapshot");
    let install = "snapshot schedule install /var/backups/etcd --to s3://etcd-backups/prod \
                   --unencrypted --environment-file s3.env --node m1,m2 --yes";
    expect(0, sandbox.run(install));
    // The hosts keep a backup of the credentials that these replace.
    sandbox.file("s3.env", "AWS_SECRET_ACCESS_KEY=hush-hush\n");
    expect(0, sandbox.run(install));
    let has_credentials = || {
        let mut grep = Command::new("grep");
        let grep = grep
            .args(["-rq", "hush", "m1", "m2"])
            .current_dir(sandbox.path());
        grep.status().unwrap().success()
    };
    assert!(has_credentials());
    let installed = |node: &str| {
        let files = [
            "etc/systemd/system/etcdha-snapshot.service",
            "etc/systemd/system/etcdha-snapshot.timer",
            "etc/etcdha/snapshot/environment",
        ];
        let files = files.iter();
        files
            .filter(|file| sandbox.has(&format!("{node}/{file}")))
            .count()
    };
    let remove = |more: &str| expect(0, sandbox.run(&format!("snapshot schedule remove {more}")));
    let plan = remove("m1 m2 --dry-run").all();
    assert!(plan.contains("schedule from m1, m2"), "{plan}");
    assert_eq!(["m1", "m2"].map(installed), [3, 3]);

    let done = remove("m1 m2 m1 --yes").all();
    assert!(
        done.contains("is removed") && !done.contains("hush"),
        "{done}"
    );
    assert_eq!(["m1", "m2"].map(installed), [0, 0]);
    assert!(sandbox.has("m1/var/backups/etcd/old.db"));
    let again = remove("m1 m2 --yes").all();
    assert!(again.contains("no schedule was found"), "{again}");

    assert!(!has_credentials());

    expect(3, sandbox.run("undo --yes"));
    expect(0, sandbox.run(install));
    assert_eq!(["m1", "m2"].map(installed), [3, 3]);
    assert_eq!(sandbox.mode("m2/etc/etcdha/snapshot/environment"), 0o600);
    let plan = remove("--dry-run").all();
    assert!(plan.contains("schedule from m1, m2"), "{plan}");

    let file = sandbox.read("etcdha.yaml");
    sandbox.file(
        "etcdha.yaml",
        &file.replace("root: m2", "root: m2, state: absent"),
    );
    let done = remove("m2 --yes").all();
    assert!(done.contains("without state: absent"), "{done}");
    assert_eq!(["m1", "m2"].map(installed), [3, 0]);
    expect(2, sandbox.run("snapshot schedule remove m1,m2 --yes"));
}

const RECIPIENT: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

#[test]
fn a_job_that_a_release_has_installed_is_rendered_with_the_same_bytes() {
    let sandbox = Sandbox::with_state();
    let members = (1..=3).map(|n| format!("- {{name: m{n}, address: 10.0.0.1{n}, root: m{n}}}\n"));
    let head = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: released\n\
                etcd: {version: 3.5.16}\nmembers:\n";
    sandbox.file(
        "etcdha.yaml",
        &format!("{head}{}", String::from_iter(members)),
    );
    for name in ["m1", "m2", "m3"] {
        sandbox.file(&format!("{name}/etc/systemd/system/keep"), "");
    }
    expect(0, sandbox.run("certs gen m2 --on hosts --yes"));
    let install = "snapshot schedule install /var/backups/etcd --keep-last 4 --compress zstd \
                   --metrics-file /var/lib/node_exporter/etcdha.prom --node m2 --out -";
    let released = [
        include_str!("../released/cc048fb/hosts/m2/etc/systemd/system/etcdha-snapshot.service"),
        include_str!("../released/cc048fb/hosts/m2/etc/systemd/system/etcdha-snapshot.timer"),
    ];
    assert_eq!(
        expect(0, sandbox.run(install)).stdout,
        released.join("---\n")
    );
}

#[test]
fn the_declared_schedule_follows_the_cluster_file() {
    let sandbox = members();
    expect(0, sandbox.run("certs gen m2 --on hosts --yes"));
    let install = |code| expect(code, sandbox.run("snapshot schedule install --yes")).all();
    assert!(install(2).contains("no LOCATION"));
    let file = format!(
        "{}backup:\n  location: s3://etcd-backups/prod\n  recipients: [{RECIPIENT}]\n  \
         continuous: true\n  store: {{credentials: s3}}\n",
        sandbox.read("etcdha.yaml")
    );
    sandbox.file("etcdha.yaml", &file);
    assert!(install(3).contains("backup.store"));
    sandbox.file("s3", "hush");
    assert!(install(3).contains("can't be used as credentials"));
    let flag = expect(2, sandbox.run("snapshot schedule install --every 1h"));
    assert!(flag.stderr.contains("--every needs a LOCATION"));

    sandbox.file(
        "s3",
        "aws_access_key_id = a\naws_secret_access_key = hush\n",
    );
    assert!(!install(0).contains("hush"));
    let copies = |node: &str| sandbox.files_below(&format!("{node}/etc/etcdha/snapshot"));
    let first = copies("m2");
    assert!(
        first.len() == 2 && first[0].starts_with("cluster-files-"),
        "{first:?}"
    );
    let follower = "m2/etc/systemd/system/etcdha-follow.service";
    let unit = sandbox.read(follower);
    for part in [" schedule follow s3://", " --share 2/2 ", &first[0]] {
        assert!(unit.contains(part), "{part}: {unit}");
    }
    let verified = Command::new("systemd-analyze")
        .arg("verify")
        .arg(sandbox.path().join(follower))
        .output();
    let result = String::from_utf8(verified.unwrap().stderr).unwrap();
    assert!(!result.contains("etcdha-follow.service:1"), "{result}");
    // A colleague who lacks the credentials finds nothing to do either.
    std::fs::remove_file(sandbox.path().join("s3")).unwrap();
    assert!(install(0).contains("in place already"));

    let changed = file.replace("continuous: true", "continuous: false");
    sandbox.file(
        "etcdha.yaml",
        &changed.replace("root: m1", "root: m1, state: absent"),
    );
    install(0);
    let second = copies("m2");
    assert!(second.len() == 2 && second[0] != first[0], "{second:?}");
    assert!(!sandbox.has(follower));
    assert_eq!(sandbox.files_below("m1/etc/systemd/system"), ["keep"]);
    expect(0, sandbox.run("snapshot schedule remove --yes"));
    assert!(copies("m1").is_empty() && copies("m2").is_empty());
}

#[test]
fn a_static_pod_carries_the_files_and_can_not_follow() {
    let sandbox = members();
    let pod = format!(
        "snapshot schedule install /srv/etcd --as static-pod --image localhost/etcdha --node m1 \
         --recipient {RECIPIENT} --out -"
    );
    let shown = expect(0, sandbox.run(&pod)).stdout;
    for part in ["- --carried-files\n", "mountPath: /etc/etcdha/snapshot\n"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    let refused = expect(2, sandbox.run(&format!("{pod} --continuous")));
    assert!(refused.stderr.contains("only under systemd"));
}

#[test]
fn without_a_cluster_file_the_plan_says_where_the_job_goes_and_what_it_lacks() {
    let sandbox = Sandbox::with_state();
    let plan = expect(
        0,
        sandbox.run("snapshot schedule install /srv/etcd --dry-run"),
    )
    .all();
    let plan = Vec::from_iter(plan.split_whitespace()).join(" ");
    for part in [
        "only on this machine",
        "except for: 4 last, 14 daily, 8 weekly",
        "Without --recipient",
    ] {
        assert!(plan.contains(part), "{part}: {plan}");
    }
}

const SERVICE: &str = "m2/etc/systemd/system/etcdha-snapshot.service";

/// Two members with their certificates, whose cluster file ends with this text.
fn members_with(section: &str) -> Sandbox {
    let sandbox = members();
    expect(0, sandbox.run("certs gen m2 --on hosts --yes"));
    sandbox.file("etcdha.yaml", &(sandbox.read("etcdha.yaml") + section));
    sandbox.file(
        "s3",
        "aws_access_key_id = a\naws_secret_access_key = hush\n",
    );
    sandbox
}

#[test]
fn a_new_schedule_has_a_retention_and_an_installed_one_gets_none_unasked() {
    let usual = " --keep-last 4 --keep-daily 14 --keep-weekly 8 ";
    // scripts/package makes the Debian package's unit like this.
    let packaged =
        "snapshot schedule install --as systemd /var/backups/etcd --binary /usr/bin/etcdha --out -";
    assert!(
        expect(0, Sandbox::with_state().run(packaged))
            .stdout
            .contains(usual)
    );

    let sandbox = members_with("backup: {location: /var/backups/etcd}\n");
    let install = |more: &str| {
        let said = expect(
            0,
            sandbox.run(&format!("snapshot schedule install --yes {more}")),
        );
        (said.all(), sandbox.read(SERVICE))
    };
    assert!(install("").1.contains(usual));
    install("/var/backups/etcd --node m1,m2 --keep-last 0");
    for again in ["/var/backups/etcd --node m1,m2 --every 1h", ""] {
        let (said, unit) = install(again);
        assert!(!unit.contains("--keep-"), "{unit}");
        assert!(said.contains("No snapshot is ever deleted"), "{said}");
    }
}

#[test]
fn a_store_gets_nothing_unencrypted_unless_that_is_asked_for() {
    let sandbox = Sandbox::with_state();
    sandbox.file(
        "s3",
        "aws_access_key_id = a\naws_secret_access_key = hush\n",
    );
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    std::fs::set_permissions(sandbox.path().join("s3"), private).unwrap();
    // The store is a port of this test, on which nothing answers.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    let run = |command: &str| {
        let places = format!("--endpoints {server} --s3-endpoint {server} --s3-credentials s3");
        sandbox.run(&format!("snapshot {command} {places}"))
    };
    for command in [
        "save s3://etcd/prod",
        "save backups/ --to s3://etcd/prod",
        "schedule run s3://etcd/prod --once",
        "schedule follow s3://etcd/prod",
        "schedule install s3://etcd/prod --out -",
    ] {
        let said = expect(2, run(command)).stderr;
        assert!(said.contains("to s3://etcd/prod unencrypted"), "{said}");
    }
    // An installed job starts, and fails only because the port for its metrics is taken.
    let taken = listener.local_addr().unwrap().to_string();
    let installed =
        "schedule run s3://etcd/prod --every 360m --at 00:00 --jitter 300s --timeout 5s";
    let said = expect(1, run(&format!("{installed} --metrics-listen {taken}"))).stderr;
    assert!(said.contains(&taken), "{said}");

    let sandbox = members_with("backup:\n  location: s3://etcd/prod\n  store: {credentials: s3}\n");
    let said = expect(2, sandbox.run("snapshot schedule install --yes")).stderr;
    assert!(
        said.contains("backup.unencrypted") && !sandbox.has(SERVICE),
        "{said}"
    );
    sandbox.file(
        "etcdha.yaml",
        &(sandbox.read("etcdha.yaml") + "  unencrypted: true\n"),
    );
    expect(0, sandbox.run("snapshot schedule install --yes"));
}

#[test]
fn one_command_makes_a_key_and_encrypts_the_schedule_that_is_installed() {
    let sandbox = members_with("");
    sandbox.file("s3.env", "AWS_SECRET_ACCESS_KEY=hush\n");
    let by_flags = "snapshot schedule install s3://etcd/prod --unencrypted --environment-file s3.env \
                    --s3-endpoint https://s3.example --every 1h --keep-last 9 --node m1,m2 --yes";
    expect(0, sandbox.run(by_flags));
    let before = sandbox.read("etcdha.yaml");
    let install = |code, more: &str| {
        let line = format!("snapshot schedule install --backup-key {more}");
        expect(code, sandbox.run(&line)).all()
    };
    install(0, "backup.key --dry-run");
    assert!(!sandbox.has("backup.key") && sandbox.read("etcdha.yaml") == before);

    let said = install(0, "backup.key --yes");
    assert!(
        said.contains("/backup.key") && !said.contains("AGE-SECRET"),
        "{said}"
    );
    assert_eq!(sandbox.mode("backup.key"), 0o600);
    let key = expect(0, sandbox.run("snapshot keygen backup.key")).stdout;
    let recipient = key
        .split_whitespace()
        .find(|it| it.starts_with("age1"))
        .unwrap();
    let unit = sandbox.read(SERVICE);
    for part in [
        " run s3://etcd/prod --every 60m ",
        " --keep-last 9 --recipient ",
        recipient,
        " --s3-endpoint https://s3.example ",
        "EnvironmentFile=-/etc/etcdha/snapshot/environment\n",
    ] {
        assert!(unit.contains(part), "{part}: {unit}");
    }
    assert!(sandbox.read("etcdha.yaml").starts_with(&before));
    assert!(install(0, "backup.key --yes").contains("in place already"));
    let declared = expect(0, sandbox.run("snapshot schedule install --yes"));
    assert!(declared.all().contains("in place already"));
    assert!(install(3, "other.key --yes").contains("other recipients"));
    assert!(!sandbox.has("other.key"));

    expect(0, sandbox.run("undo --yes"));
    assert!(sandbox.has("backup.key") && sandbox.read("etcdha.yaml") == before);
}
