//! etcdha reads a unit as systemd does: its result is compared with the process that systemd starts.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_host::node::{Node, find_service};
use etcdha_testbed::{Bed, BedConfig, wait};

use crate::support::{PROGRAM, TIMEOUT};

const UNIT: &str = "\u{feff}[Unit]\r
Environment=T_SECTION=wrong\r
[Service]\r
Environment=T_RESET=1\r
Environment=\r
Environment = T_NAME=%H \"T_SPACED=a b\" T_ESCAPED=\\x41\\s\\101 T_BOTH=unit 1T=invalid\r
EnvironmentFile=-/etc/default/%p\r
EnvironmentFile=-/etc/default/none\r
EnvironmentFile=/etc/my.d/*.env\r
ExecStart=/bin/false\r
";

const COMMAND: &str = r#"[Service]
ExecStart=
ExecStart=-/bin/sh -c 'sleep 1000; :' %n %i 100%% \
  # a comment within the command \
  --a="b c"d 'e"f' "" \
  $T_WORDS ${T_WORDS} x${T_NAME}$T_NAME$$ $T_NONE ${T_NONE}
"#;

const VARIABLES: &str = r#"# T_COMMENT=1
; T_COMMENT=2
  T_BLANKS = a b
export T_EXPORTED=1
T_HASH=a # b
T_INNER=a"b"
T_QUOTED='a
\' "\$\x" c
T_CONTINUED=a,\
  b
T_UNEXPANDED=${T_NAME}
T_WORDS="a 'b c' d\\ e"
T_BOTH=file
T_EMPTY=
"#;

#[test]
fn the_command_line_and_the_variables_are_those_of_the_process() {
    let bed = Bed::new(BedConfig::new(PROGRAM).systemd_hosts(&["m1"])).unwrap();
    let (host, name) = (bed.host("m1"), "my-etcd@a.service");
    let sets = |variable: &str| format!("[Service]\nEnvironment={variable}\n");
    for (path, text) in [
        ("/usr/lib/systemd/system/my-etcd@.service", UNIT),
        ("/etc/systemd/system/my-etcd@.service.d/a.conf", COMMAND),
        (
            "/usr/lib/systemd/system/my-.service.d/b.conf",
            &sets("T_PREFIX=1"),
        ),
        (
            "/usr/lib/systemd/system/my-etcd@a.service.d/c.conf",
            &sets("T_HIDDEN=1"),
        ),
        (
            "/etc/systemd/system/my-etcd@.service.d/c.conf",
            &sets("T_HIDES=1"),
        ),
        ("/etc/default/my-etcd", VARIABLES),
        (
            "/etc/my.d/1.env",
            "\u{feff}T_MARKED=1\r\nT_CRLF='1'\r\nT_LAST=1\r\n",
        ),
        ("/etc/my.d/2.env", "T_LAST=2"),
    ] {
        host.write(path, text).unwrap();
    }
    host.check(&["systemctl", "start", name]).unwrap();
    let pid = ["systemctl", "show", "--value", "--property=MainPID", name];
    let pid = host.check(&pid).unwrap().stdout;
    let of_process = |file: &str| {
        let path = format!("/proc/{}/{file}", pid.trim());
        let text = host.check(&["cat", &path]).unwrap().stdout;
        Vec::from_iter(text.split_terminator('\0').map(str::to_owned))
    };
    wait::until_true("the program to start", TIMEOUT, || {
        of_process("cmdline")
            .first()
            .is_some_and(|it| it == "/bin/sh")
    })
    .unwrap();

    let node = Node {
        name: "m1".parse().unwrap(),
        host: etcdha_host::Host::at(host.root()),
    };
    let found = find_service(&node, Path::new(name)).unwrap().unwrap();
    assert_eq!(found.service.command(), of_process("cmdline"));
    let real = of_process("environ");
    let real = real.iter().filter(|it| it.starts_with("T_"));
    let real = real.filter_map(|it| it.split_once('='));
    let real = BTreeMap::from_iter(real.map(|(name, it)| (name.to_owned(), it.to_owned())));
    assert_eq!(found.service.environment(), real);
}
