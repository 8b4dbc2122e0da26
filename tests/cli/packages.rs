//! Packages as they are made from a directory, and as they may arrive: damaged, or by HTTP.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::thread;

use etcdha_host::files::write_atomic;

use crate::harness::{Sandbox, expect};
use crate::snapshot_packed::shell;

const ARCHIVE: &str = "kubernetes-v1.34.3-amd64.tar.gz";

/// The refusal that follows once packages are verified. Nothing can be installed below a `root:`.
const ACCEPTED: &str = "[host-files-only]";

/// The header of a program for this `e_machine`.
fn program(machine: char) -> String {
    format!("\x7fELF\x02\x01{}{machine}\0", "\0".repeat(12))
}

/// A cluster file, and packages in the directory `d`.
fn sandbox() -> Sandbox {
    let sandbox = Sandbox::with_state();
    sandbox.file(
        "etcdha.yaml",
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\n\
         members:\n- {name: m1, address: 203.0.113.1, root: m1}\n",
    );
    sandbox.file("m1/etc/hostname", "m1\n");
    sandbox.file("d/files/usr/bin/kubeadm", &program('>'));
    sandbox.file("d/files/usr/bin/kubelet", &program('>'));
    sandbox.file("d/files/etc/systemd/system/kubelet.service", "[Service]\n");
    let images = r#"[{"RepoTags": ["registry.k8s.io/kube-proxy:v1.34.3"]}]"#;
    sandbox.file("manifest.json", images);
    shell(
        &sandbox,
        "mkdir d/images && tar cf d/images/proxy.tar manifest.json",
    );
    sandbox
}

fn prepare(sandbox: &Sandbox, code: i32, source: &str, expected: &str) {
    let line = format!("node prepare --yes --packages {source}");
    let said = expect(code, sandbox.run(&line)).stderr;
    assert!(said.contains(expected), "{line}: {said}");
    assert_eq!(sandbox.files_below("m1"), ["etc/hostname"]);
}

fn pack(sandbox: &Sandbox) -> Vec<u8> {
    expect(0, sandbox.run("node packages --from-dir d"));
    fs::read(sandbox.path().join(ARCHIVE)).unwrap()
}

#[test]
fn apply_refuses_a_host_of_which_only_the_files_are_here() {
    let sandbox = sandbox();
    for line in ["apply --yes", "apply --yes --packages d", "reset --yes"] {
        let said = expect(3, sandbox.run(line)).stderr;
        assert!(said.contains(ACCEPTED), "{line}: {said}");
        assert_eq!(sandbox.files_below("m1"), ["etc/hostname"]);
    }
}

#[test]
fn a_directory_gives_the_same_archive_each_time() {
    let sandbox = sandbox();
    let shown = expect(0, sandbox.run("node packages --from-dir d --dry-run"));
    insta::assert_snapshot!(shown.stdout, @r"
    Kubernetes v1.34.3 for amd64

    FILE OR IMAGE                        SIZE
    /etc/systemd/system/kubelet.service  10 B
    /usr/bin/kubeadm                     20 B
    /usr/bin/kubelet                     20 B
    registry.k8s.io/kube-proxy:v1.34.3   10 KiB

    would write  kubernetes-v1.34.3-amd64.tar.gz
    ");
    let first = pack(&sandbox);
    let again = expect(3, sandbox.run("node packages --from-dir d"));
    assert!(again.stderr.contains("[file-exists]"), "{}", again.stderr);

    shell(
        &sandbox,
        &format!("mkdir x && tar xf {ARCHIVE} -C x && tar czf again -C x ."),
    );
    let made = expect(0, sandbox.run("node packages --from-dir x second -o json"));
    assert!(fs::read(sandbox.path().join("second")).unwrap() == first);
    let made: serde_json::Value = serde_json::from_str(&made.stdout).unwrap();
    assert_eq!(made["files"][1]["mode"], "0755");
    let pinned = format!(
        "second --packages-sha256 {}",
        made["sha256"].as_str().unwrap()
    );
    for source in ["d", "x", "again", &pinned] {
        prepare(&sandbox, 3, source, ACCEPTED);
    }
    prepare(
        &sandbox,
        3,
        &pinned.replace("second", "again"),
        "its SHA-256 is",
    );
}

#[test]
fn a_damaged_archive_is_refused() {
    let sandbox = sandbox();
    let whole = pack(&sandbox);
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    let cuts = [0, 20, whole.len() / 2, whole.len() - 1].map(|length| &whole[..length]);
    for bytes in cuts.into_iter().chain([&flipped[..], b"<html>"]) {
        write_atomic(sandbox.path().join("bad"), bytes, 0o644).unwrap();
        prepare(
            &sandbox,
            3,
            "bad",
            "refused [packages-damaged]: nothing was changed\n  bad: ",
        );
    }
    for (change, expected) in [
        ("echo >>files/usr/bin/kubelet", "has 21 bytes, expected 20"),
        ("sed -i s/ELF/FLE/ files/usr/bin/kubelet", "has sha256 "),
        ("rm images/proxy.tar", "\"images/proxy.tar\" is missing"),
        ("touch files/etc/more", "is not listed"),
        ("ln -s kubelet files/usr/bin/link", "is not a regular file"),
        ("sed -i s,dev/v1,dev/v2, packages.json", "this etcdha reads"),
    ] {
        let extract = format!("rm -rf x && mkdir x && cd x && tar xf ../{ARCHIVE}");
        shell(
            &sandbox,
            &format!("{extract} && {change} && tar czf ../bad ."),
        );
        prepare(&sandbox, 3, "bad", expected);
        prepare(&sandbox, 3, "x", expected);
    }
    prepare(&sandbox, 1, "none", "No such file");
    prepare(&sandbox, 2, "ftp://127.0.0.1/a", "http:// or https://");
}

#[test]
fn a_directory_that_makes_no_node_is_refused() {
    let check = |change: &dyn Fn(&Sandbox), expected| {
        let sandbox = sandbox();
        change(&sandbox);
        prepare(&sandbox, 3, "d", expected);
    };
    let remove = |it: &Sandbox, name| fs::remove_file(it.path().join(name)).unwrap();
    check(
        &|it| remove(it, "d/files/usr/bin/kubelet"),
        "it has no kubelet",
    );
    check(
        &|it| remove(it, "d/images/proxy.tar"),
        "no image of kube-proxy",
    );
    check(
        &|it| it.file("d/README", ""),
        "\"README\" is not packages.json",
    );
    check(
        &|it| it.file("d/images/a.tar", "text"),
        "not a complete, uncompressed",
    );
    check(
        &|it| it.file("d/files/usr/bin/runc", &program('\x15')),
        "for ppc64le",
    );
    let link = |it: &Sandbox| symlink("../../m1/etc", it.path().join("d/files/opt")).unwrap();
    check(&link, "is not a regular file");
}

/// Serves the archive at `/whole`, half of it at `/half`, and a redirect at `/moved`.
fn serve(archive: Vec<u8>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let request: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let length = format!("200 OK\r\nContent-Length: {}", archive.len());
            let (head, body) = match request[0].split(' ').nth(1).unwrap() {
                "/whole" => (&*length, &archive[..]),
                "/half" => (&*length, &archive[..archive.len() / 2]),
                "/moved" => ("302 Found\r\nLocation: /whole", &[][..]),
                _ => ("404 Not Found", &[][..]),
            };
            write!(stream, "HTTP/1.1 {head}\r\n\r\n").unwrap();
            stream.write_all(body).unwrap();
        }
    });
    url
}

#[test]
fn an_archive_is_downloaded_whole_or_not_at_all() {
    let sandbox = sandbox();
    let url = serve(pack(&sandbox));
    prepare(&sandbox, 3, &format!("{url}/moved"), ACCEPTED);
    prepare(
        &sandbox,
        1,
        &format!("{url}/half"),
        "error: download http://",
    );
    let expected = format!("download {url}/none\n  the server answered 404");
    prepare(
        &sandbox,
        1,
        &format!("{url}/none?signature=hush"),
        &expected,
    );
}
