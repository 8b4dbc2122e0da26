//! Reading and editing the ways in which units start etcd.

use proptest::prelude::*;

use super::*;

/// A service with these settings, and an environment file.
pub(crate) fn etcd(settings: &str, file: &str) -> EtcdService {
    let text = format!("[Service]\nExecStart=/usr/bin/etcd $DAEMON_ARGS\n{settings}");
    let mut service = Service::of_files(vec![file_with(&text)], &Specifiers::default());
    service.files.push(ServiceFile {
        path: "/etc/etcd.env".into(),
        mode: 0o600,
        text: file.into(),
    });
    EtcdService {
        service,
        config: None,
    }
}

fn file_with(text: &str) -> ServiceFile {
    ServiceFile {
        text: text.into(),
        ..ServiceFile::default()
    }
}

fn shown(etcd: &EtcdService) -> String {
    match etcd.settings() {
        Ok(all) => Vec::from_iter(all.iter().map(|(k, v)| format!("{k}={v}"))).join(" "),
        Err(why) => why,
    }
}

#[test]
fn each_way_to_start_etcd_gives_the_same_settings() {
    for (settings, file) in [
        ("", "ETCD_NAME=e1\nETCD_DATA_DIR=/d$\nETCD_WAL_DIR=\n"),
        (
            "Environment=ETCD_NAME=old",
            "ETCD_NAME=e1\nETCD_DATA_DIR=/d$",
        ),
        ("", "DAEMON_ARGS='--name e1 -data-dir=/d$'"),
        (
            "ExecStart=/opt/etcd \\\n --name=e1 \\\n --data-dir /d$$",
            "",
        ),
        (
            "ExecStart=/usr/bin/docker run --name etcd --rm image /bin/etcd --name=e1 --data-dir=/d$",
            "",
        ),
        (
            r#"ExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\"${N}\"""#,
            "N=e1\nETCD_DATA_DIR=/d$",
        ),
        ("ExecStart=/opt/start", "ETCD_NAME=e1\nETCD_DATA_DIR=/d$"),
    ] {
        let found = shown(&etcd(settings, file));
        assert_eq!(found, "data-dir=/d$ name=e1", "{settings} {file}");
    }
}

#[test]
fn what_the_files_leave_open_is_an_error() {
    for (settings, file, why) in [
        ("ExecStart=/opt/start", "", "hides etcd's flags"),
        (
            "ExecStart=/bin/sh -c 'etcd --name=e1 `cat /etc/flags`'",
            "",
            "a shell",
        ),
        ("EnvironmentFile=/etc/%H", "", "resolve %H"),
        ("", "# x \\\nETCD_NAME=e1", "ends with a backslash"),
        ("", "ETCD_CONFIG_FILE=/e.yaml", "/e.yaml does not exist"),
    ] {
        let found = etcd(settings, file).settings().unwrap_err();
        assert!(found.contains(why), "{found}");
    }
}

#[test]
fn behind_a_script_the_data_directory_is_that_of_the_process_or_unknown() {
    for script in ["/opt/start", "/opt/etcd-start.sh"] {
        let mut service = etcd(&format!("ExecStart={script}"), "ETCD_NAME=e1\n");
        assert!(service.is_behind_script());
        assert_eq!(service.unresolved(), ["data-dir"]);
        assert_eq!(shown(&service), "name=e1");

        let arguments = ["--data-dir", "/data"].map(str::to_owned);
        service.service.set_script_arguments(Some(arguments.into()));
        service.set("name", Some("e2")).unwrap();
        assert_eq!(shown(&service), "data-dir=/data name=e2");
        assert!(service.set("data-dir", Some("/other")).is_err());
    }
}

#[test]
fn a_configuration_file_replaces_flags_and_variables() {
    let mut etcd = etcd(
        "WorkingDirectory=/etc\nExecStart=/bin/etcd --config-file e.yaml --data-dir=/ignored",
        "ETCD_NAME=ignored",
    );
    assert_eq!(etcd.config_path(), Some("/etc/e.yaml".into()));
    let config = "name: 'e1' # ours\r\nwal-dir:\r\nlog-outputs: [a, b]\r\n\
                      client-transport-security: {cert-file: /s}\r\n\
                      peer-transport-security: {cert-file: /p, allowed-cn: [e]}\r\n";
    etcd.config = Some(file_with(config));
    assert_eq!(
        shown(&etcd),
        "cert-file=/s log-outputs=a,b name=e1 peer-cert-allowed-cn=e peer-cert-file=/p"
    );
    let changes = [
        ("name", "e2"),
        ("wal-dir", "/w"),
        ("peer-cert-file", "/q"),
        ("data-dir", "/d"),
        ("client-cert-auth", "true"),
    ];
    let (_, text) = etcd
        .edit(&changes.map(|(flag, it)| (flag, Some(it.to_owned()))))
        .unwrap();
    let expected = config
        .replace("e1", "e2")
        .replace("wal-dir:", "wal-dir: /w")
        .replace("/p", "/q")
        .replace("{cert-file: /s", "{client-cert-auth: true, cert-file: /s");
    assert_eq!(text, expected + "data-dir: /d\r\n");
}

/// A service that has this configuration file.
pub(crate) fn configured(config: &str) -> EtcdService {
    let mut etcd = etcd("ExecStart=/bin/etcd --config-file=/e.yaml", "");
    etcd.config = Some(file_with(config));
    etcd
}

#[test]
fn a_configuration_file_has_keys_and_types_of_its_own() {
    for (flag, value, entry) in [
        (
            "experimental-snapshot-catchup-entries",
            "9",
            "experimental-snapshot-catch-up-entries: 9",
        ),
        (
            "peer-skip-client-san-verification",
            "true",
            "peer-transport-security:\n  skip-client-san-verification: true",
        ),
        (
            "peer-cert-allowed-cn",
            "a,b",
            "peer-transport-security:\n  allowed-cn: [a, b]",
        ),
        ("log-outputs", "stderr", "log-outputs: [stderr]"),
        (
            "distributed-tracing-instance-id",
            "1",
            "distributed-tracing-instance-id: \"1\"",
        ),
    ] {
        let mut etcd = configured("name: e1\n");
        etcd.set(flag, Some(value)).unwrap();
        let text = |etcd: &EtcdService| etcd.config.clone().unwrap().text;
        assert_eq!(text(&etcd), format!("name: e1\n{entry}\n"));
        etcd.set(flag, None).unwrap();
        assert_eq!(text(&etcd), "name: e1\n");
    }
    let words = configured("force-new-cluster: yes\nproxy: off\n");
    assert_eq!(shown(&words), "force-new-cluster=true proxy=off");
}

#[test]
fn a_flag_is_not_added_beside_its_empty_variable() {
    let unit = "ExecStart=/bin/etcd --debug\nEnvironment=ETCD_NAME=";
    let mut etcd = etcd(unit, "");
    etcd.service.files.clear();
    let (_, text) = etcd.edit(&[("name", Some("e1".to_owned()))]).unwrap();
    assert!(text.ends_with(&format!("{unit}e1")), "{text}");
}

#[test]
fn an_edit_goes_to_the_file_that_counts_or_is_refused() {
    let rename = [("name", Some("e2".to_owned()))];
    let mut two = etcd("", "ETCD_NAME=e1\n");
    two.service.files.push(ServiceFile {
        text: "ETCD_DEBUG=true\n".into(),
        ..ServiceFile::default()
    });
    let (file, text) = two.edit(&rename).unwrap();
    assert_eq!((file, &*text), (&two.service.files[0], "ETCD_NAME=e2\n"));
    let mut latin1 = etcd("", "");
    latin1.service.files[0].text = b"ETCD_NAME=e1\n# B\xfcro".to_vec().into();
    let (file, text) = latin1.edit(&rename).unwrap();
    assert_eq!(
        file.text.edited(&text).as_bytes(),
        b"ETCD_NAME=e2\n# B\xfcro"
    );
    let spread = etcd("ExecStart=/bin/etcd --data-dir=/d", "ETCD_NAME=e1");
    let why = spread
        .edit(&[rename[0].clone(), ("data-dir", None)])
        .unwrap_err();
    assert!(why.starts_with("both"), "{why}");
}

#[test]
fn what_systemd_reads_differently_from_a_shell_is_named() {
    let urls = "ETCD_ADVERTISE_CLIENT_URLS=https://10.0.0.1:2379";
    let utf16 = "\u{feff}ETCD_NAME=e1".encode_utf16();
    for (bytes, cause) in [
        (
            format!("{urls}  # ours").into_bytes(),
            "the comment after ETCD_ADVERTISE_CLIENT_URLS",
        ),
        (utf16.flat_map(u16::to_le_bytes).collect(), "is in UTF-16"),
    ] {
        let mut etcd = etcd("", "");
        etcd.service.files[0].text = bytes.into();
        let why = etcd.settings().unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
    // etcd starts with this name, and a later assignment replaces the one with the comment.
    let harmless = etcd("", &format!("ETCD_NAME=e#1\n{urls} # old\n{urls}\n"));
    assert_eq!(harmless.settings().unwrap()["name"], "e#1");
}

#[test]
fn an_unresolved_value_hides_no_other() {
    for settings in [
        "Environment=ETCD_NAME=%u",
        "ExecStart=/bin/sh -c 'etcd --name=`hostname`'",
        "ExecStart=/bin/sh -c 'etcd --name $(hostname -f)'",
    ] {
        let etcd = etcd(settings, "ETCD_DATA_DIR=/d");
        assert_eq!(shown(&etcd), "data-dir=/d", "{settings}");
        assert_eq!(etcd.unresolved(), ["name"]);
    }
}

#[test]
fn a_setting_is_edited_where_it_stands() {
    let lines = "ExecStart=/bin/etcd \\\n  --debug \\\n  --name=e1\nRestart=always";
    let unnamed = "ExecStart=/bin/etcd \\\n  --debug\nRestart=always";
    for (settings, file, name, end) in [
        (lines, "", Some("e2"), "  --name=e2\nRestart=always"),
        (lines, "", None, unnamed),
        (
            "ExecStart=/bin/etcd --name e1 --debug",
            "",
            None,
            "etcd --debug",
        ),
        (
            unnamed,
            "A='open",
            Some("e2"),
            "\\\n  --name=e2 \\\n  --debug\nRestart=always",
        ),
        (
            "",
            "# e1\nDAEMON_ARGS=--name=e1",
            Some("e2"),
            "# e1\nDAEMON_ARGS=--name=e2",
        ),
        (
            "ExecStart=/bin/etcd --name ${N}",
            "N=e1",
            Some("e2"),
            "N=e2",
        ),
        (
            "ExecStart=/bin/etcd --name=${N} --data-dir=${N}",
            "N=e1",
            Some("e2"),
            "--name=e2 --data-dir=${N}",
        ),
        (
            "Environment=ETCD_NAME=e1",
            "ETCD_DEBUG=1",
            None,
            "Environment=ETCD_NAME=",
        ),
    ] {
        let (_, text) = etcd(settings, file)
            .edit(&[("name", name.map(str::to_owned))])
            .unwrap();
        assert!(text.ends_with(end), "{text}");
    }
}

proptest! {
    #[test]
    fn an_edit_changes_one_setting_and_nothing_else_of_the_unit(
        arguments in "( (\\\\\n )?--(name|data-dir)[= ](e1|'e1'|\\$\\{N\\}|%u)| --debug){0,4}",
        file in "((N|ETCD_NAME|#)=(e1|\\PC{0,3})\r?\n){0,3}",
        name in proptest::option::of("[a-z %$\"]{1,4}"),
    ) {
        let before = etcd(&format!("ExecStart=/bin/etcd{arguments}\nUser=e1"), &file);
        let mut after = before.clone();
        if after.set("name", name.as_deref()).is_ok() {
            let (mut old, mut new) = (before.settings().unwrap(), after.settings().unwrap());
            old.remove("name");
            prop_assert_eq!(new.remove("name"), name);
            prop_assert_eq!(new, old);
            prop_assert_eq!(after.service.user.as_deref(), Some("e1"));
        }
    }
}
