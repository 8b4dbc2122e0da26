//! Each proxy accepts its generated configuration, for any number of masters and both IP families.

use std::fmt::Write as _;

use super::fixture::{Fixture, check, etcdha};

fn cluster(masters: usize, families: &str) -> String {
    let vips = match families {
        "IPv4" => "  vip: 10.0.0.100\n",
        "IPv6" => "  vip: 'fd01::100'\n",
        _ => "  vip: 10.0.0.100\n  secondVip: 'fd01::100'\n  accept: [401]\n",
    };
    let hash = "$6$saltsalt$qFmFH.bQmmtXzyBY0s9v7Oicd2z4XSIecDzlB5KiA2/jctKu9YterLp8wwnSq.qc.eoxqOmSuNp2xS0ktL3nh/";
    let mut text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
         frontend:\n{vips}  port: 8443\n  proxy: {{interface: eth0, statsPassword: \"{hash}\"}}\nmembers:\n"
    );
    for index in 1..=masters {
        let (address, more) = match families {
            "IPv6" => (format!("'fd01::1{index}'"), "[]".to_owned()),
            _ => (format!("10.0.0.1{index}"), format!("['fd01::1{index}']")),
        };
        // Writing to a string does not fail.
        let _ = writeln!(
            text,
            "- {{name: m{index}, address: {address}, extraAddresses: {more}}}"
        );
    }
    text
}

#[test]
fn each_proxy_accepts_its_configuration() {
    let fixture = Fixture::new();
    let host = fixture.host("m1");
    let mut wrong = Vec::new();
    for masters in [1, 3, 5] {
        for families in ["IPv4", "IPv6", "both"] {
            let file = fixture.scratch_path("checked.yaml");
            std::fs::write(&file, cluster(masters, families)).unwrap();
            let file = file.display().to_string();
            let checks: [(&str, &str, &[&str]); 4] = [
                ("haproxy", "haproxy", &["-c", "-f", "/run/haproxy.cfg"]),
                (
                    "keepalived",
                    "keepalived",
                    &["-t", "-f", "/run/keepalived.conf"],
                ),
                (
                    "keepalived-lvs",
                    "keepalived",
                    &["-t", "-f", "/run/keepalived.conf"],
                ),
                (
                    "nginx",
                    "nginx",
                    &["-t", "-e", "stderr", "-c", "/run/nginx.conf"],
                ),
            ];
            for (kind, program, words) in checks {
                let binary = etcdha().display().to_string();
                let output = host.run(&[
                    &binary, "render", "frontend", kind, "--node", "m1", "--config", &file,
                    "--binary", &binary, "--out", "/run", "--yes",
                ]);
                let output = output.unwrap();
                assert!(
                    output.status.success(),
                    "{}{}",
                    output.stdout,
                    output.stderr
                );
                if let Err(message) = check(host, program, words) {
                    wrong.push(format!("{kind}, {masters} masters, {families}: {message}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    // keepalived-lvs and keepalived share a path: the later replaces the earlier, but a foreign
    // file is not overwritten.
    let foreign = "echo 'global_defs { }' >/run/keepalived.conf";
    host.run(&["sh", "-c", foreign]).unwrap();
    let binary = etcdha().display().to_string();
    let file = fixture.scratch_path("checked.yaml").display().to_string();
    let output = host.run(&[
        &binary,
        "render",
        "frontend",
        "keepalived",
        "--node",
        "m1",
        "--config",
        &file,
        "--out",
        "/run",
        "--yes",
    ]);
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(3), "{}", output.stderr);
    assert!(output.stderr.contains("file-exists"), "{}", output.stderr);
}
