//! The files that a host's programs name, each damaged in every way.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use etcdha_pki::inspect::first_certificate;

use super::case::{Act, Case, run_on};
use super::cluster::{Cluster, Shape};
use super::programs::SERVICES;
use crate::expiry::expire;
use crate::takeover::fixture::shell;

/// What is in these directories comes with the operating system, and is none of the cluster's files.
const OF_THE_SYSTEM: [&str; 10] = [
    "/dev",
    "/proc",
    "/run",
    "/sys",
    "/sbin",
    "/bin",
    "/etc/ssl",
    "/usr/share",
    "/usr/local/share",
    "/etc/resolv.conf",
];

/// Deleting one of these would destroy the host, and not only its part in the cluster.
const SHARED_DIRECTORIES: [&str; 7] = [
    "/etc/default",
    "/usr/sbin",
    "/etc/systemd/system",
    "/lib/systemd/system",
    "/usr/bin",
    "/usr/lib/systemd/system",
    "/usr/local/bin",
];

/// Returns the absolute paths in a text.
fn paths_in(text: &str) -> impl Iterator<Item = &str> {
    let is_in_path = |it: char| it.is_ascii_alphanumeric() || "/._-".contains(it);
    let words = text.split(move |it| !is_in_path(it));
    let words = words.map(|word| word.trim_start_matches('-'));
    words.filter(|word| word.starts_with('/') && !word.starts_with("//") && word.len() > 1)
}

/// Starts at the units that run, and follows every path that one of their files names.
fn named_files(cluster: &Cluster, name: &str) -> BTreeSet<String> {
    let host = cluster.host(name);
    let units = format!(
        "for unit in {}; do systemctl --quiet is-active $unit && \
                 systemctl show --value --property FragmentPath,DropInPaths $unit; done",
        SERVICES.join(" ")
    );
    // These files are used by default, so nothing names them.
    let defaults = "pgrep -x containerd >/dev/null && ls /etc/containerd/config.toml; \
                    ls /etc/kubernetes/admin.conf /etc/systemd/system/etcdha-snapshot.service; \
                    cd /var/lib/kubelet/pki && ls -d $PWD/kubelet.*";
    let mut first = cluster.ask(name, &format!("{units}; {defaults}"));
    if let Some(data) = cluster.data_dir(name) {
        let list = format!("ls {data}/member/snap/db {data}/member/wal/*.wal");
        first += &cluster.ask(name, &list);
    }
    let mut unread = Vec::from_iter(paths_in(&first).map(str::to_owned));
    let mut found = BTreeSet::new();
    while let Some(path) = unread.pop() {
        if OF_THE_SYSTEM
            .iter()
            .any(|it| Path::new(&path).starts_with(it))
        {
            continue;
        }
        if path.ends_with("/manifests") {
            let listed = cluster.ask(name, &format!("ls -d {path}/*"));
            unread.extend(listed.lines().map(str::to_owned));
        }
        let is_file = host.run(&["test", "-f", &path]).unwrap().status.success();
        // A backup job writes its record, and starts without one.
        let is_file = is_file && !path.starts_with("/var/lib/etcdha/");
        if is_file && found.insert(path.clone()) && !is_key_material(&path) {
            let text = cluster.ask(name, &format!("grep -I -v -e -data: {path}"));
            unread.extend(paths_in(&text).map(str::to_owned));
        }
    }
    found
}

fn is_key_material(path: &str) -> bool {
    let ending = Path::new(path).extension().unwrap_or_default();
    ["crt", "key", "pem", "pub"].iter().any(|it| ending == *it)
}

pub(super) fn cases(cluster: &Cluster, name: &str) -> Vec<Case> {
    let files = named_files(cluster, name);
    let user = cluster.ask(name, "ps -o user= -C etcd");
    let mut cases = Vec::new();
    for path in &files {
        let mut add = |what, script: &str| cases.push(damaged(cluster, name, path, what, script));
        add("is deleted", "rm $file");
        add(
            "is cut short",
            "truncate --size $(($(stat -Lc %s $file) / 2)) $file",
        );
        add(
            "is filled with zeros",
            "size=$(stat -Lc %s $file); truncate --size 0 $file; truncate --size $size $file",
        );
        // Root reads everything, and systemd reads the unit for the service.
        if !["", "root"].contains(&user.trim()) && !path.ends_with(".service") {
            add("is unreadable", "chown root $file; chmod 600 $file");
        }
        let own = fs::read(cluster.host(name).path(path)).ok();
        let other = cluster.file_of_another_cluster(name, path);
        if other.is_some_and(|other| fs::read(other).ok() != own) {
            add("is another cluster's", "cat /var/tmp/other >$file");
        }
    }
    let parents = files
        .iter()
        .filter_map(|path| Some(path.rsplit_once('/')?.0));
    for directory in BTreeSet::from_iter(parents) {
        if !SHARED_DIRECTORIES.contains(&directory) {
            let mut case = damaged(cluster, name, directory, "is deleted", DELETE_DIRECTORY);
            case.disturbs = true;
            cases.push(case);
        }
    }
    cases
}

/// The kubelet's directory has mount points, which stay.
const DELETE_DIRECTORY: &str = "rm -rf --one-file-system $file || true";

/// `script` damages `$file`.
fn damaged(cluster: &Cluster, name: &str, path: &str, what: &str, script: &str) -> Case {
    let data = cluster.data_dir(name);
    let is_data = data.as_ref().is_some_and(|data| path.starts_with(data));
    // A rename works only within one file system.
    let root = if path.starts_with("/var") { "/var" } else { "" };
    let start = format!("file={path}; kept={root}/kept-{}", path.replace('/', "-"));
    let copy = "cp --archive --sparse=always --one-file-system";
    let with_other_file = |script: String| -> Act {
        let (name, path, run) = (name.to_owned(), path.to_owned(), run_on(name, script));
        Box::new(move |cluster| {
            if let Some(other) = cluster.file_of_another_cluster(&name, &path) {
                fs::copy(other, cluster.host(&name).path("/var/tmp/other")).unwrap();
            }
            run(cluster);
        })
    };
    let gently = if what == "is deleted" {
        format!("{start}; rm -rf $kept; mv -T $file $kept")
    } else {
        format!(
            "{start}; rm -rf $kept; mv -T $file $kept; {copy} --dereference $kept $file; {script}"
        )
    };
    // A program that runs can't be written to, and a link is replaced instead of its target.
    let for_good = if path.contains("bin/") || path.ends_with("-current.pem") {
        gently.clone()
    } else {
        format!("{start}; rm -rf $kept; {copy} $file $kept; {script}")
    };
    let mut names = vec![path];
    if is_data {
        // Whatever part of it is damaged, the member's data is lost as a whole.
        names.extend(data.as_deref());
    }
    let mut case = Case::new(
        name,
        format!("{path} {what}"),
        &names,
        with_other_file(for_good),
    )
    // The kubelet may have made its directory again, with mount points.
    .undone_by(format!(
        "{start}; rm -rf --one-file-system $file || mv -T $file $(mktemp -u $kept.XXXX); \
         mv -T $kept $file"
    ));
    case.break_gently = Some(with_other_file(gently));
    // The independent check knows nothing of backups.
    case.may_be_harmless = !path.contains("/etcdha-");
    // An apiserver reads its CAs again by itself, and takes a while to notice that they are back.
    case.disturbs = path.contains("/manifests") || path.ends_with("ca.crt");
    case.loses_data = is_data;
    // Only the package has a program, and a single member has no other copy of its data.
    let is_program = path.contains("bin/") && !path.ends_with("/etcdha") && what != "is unreadable";
    let has_ca_key = name == "e1" && Path::new("/etc/etcd/tls").starts_with(path);
    case.needs_person = is_program
        || has_ca_key
        || path.contains("haproxy")
        || (is_data && cluster.shape == Shape::OneMaster);
    case
}

/// Returns the cases in which a certificate has expired.
pub(super) fn expiries(cluster: &Cluster, name: &str) -> Vec<Case> {
    let mut cases = Vec::new();
    for path in named_files(cluster, name) {
        let is_kubeconfig = ["scheduler.conf", "manager.conf", "admin.conf"]
            .iter()
            .any(|it| path.ends_with(it));
        if !is_kubeconfig && signer_of(cluster, name, &path).is_none() {
            continue;
        }
        let (host, file) = (name.to_owned(), path.clone());
        let end_it = move |cluster: &Cluster| let_expire(cluster, &host, &file);
        cases.push(Case::new(
            name,
            format!("{path} has expired"),
            &[&path],
            end_it.clone(),
        ));
        if !name.starts_with('m') || path.starts_with("/var") {
            continue;
        }
        let renew = run_on(
            name,
            "kubeadm certs renew all --config /root/kubeadm.yaml 2>/dev/null || kubeadm certs renew all",
        );
        let program = Path::new(&path).file_stem().unwrap().to_str().unwrap();
        let what = format!("{path} has expired, and was renewed");
        let mut case = Case::new(name, what, &[&path, program], move |cluster| {
            end_it(cluster);
            renew(cluster);
        });
        case.may_be_harmless = !is_kubeconfig || path.ends_with("admin.conf");
        cases.push(case);
    }
    cases
}

/// Returns the CA that has signed the leaf in a file, without the ending of its name.
fn signer_of(cluster: &Cluster, name: &str, path: &str) -> Option<std::path::PathBuf> {
    if !is_key_material(path) {
        return None;
    }
    let text = cluster.ask(name, &format!("cat {path}"));
    let leaf = first_certificate(text.as_bytes())
        .ok()
        .filter(|it| !it.is_ca())?;
    let holder = cluster.host(cluster.shape.nodes()[0]);
    let candidates = [
        "/etc/kubernetes/pki/ca",
        "/etc/kubernetes/pki/front-proxy-ca",
        "/etc/kubernetes/pki/etcd/ca",
        "/etc/etcd/tls/root",
    ];
    candidates.into_iter().map(|it| holder.path(it)).find(|ca| {
        let bytes = fs::read(ca.with_extension("crt")).unwrap_or_default();
        first_certificate(&bytes).is_ok_and(|ca| leaf.is_trusted_by(&[ca], &[]))
    })
}

fn let_expire(cluster: &Cluster, name: &str, path: &str) {
    let host = cluster.host(name);
    if let Some(ca) = signer_of(cluster, name, path) {
        return expire(host, path, &ca);
    }
    // A program reads its kubeconfig only when it starts, so it is restarted with the expired one.
    let field = "client-certificate-data";
    let certificate = "/root/embedded.crt";
    shell(
        host,
        &format!("awk '/{field}/ {{ print $2 }}' {path} | base64 -d >{certificate}"),
    );
    expire(
        host,
        certificate,
        &signer_of(cluster, name, certificate).unwrap(),
    );
    shell(
        host,
        &format!("sed -i \"s|\\({field}: \\).*|\\1$(base64 -w0 {certificate})|\" {path}"),
    );
    let program = match path.rsplit('/').next() {
        Some("scheduler.conf") => "kube-scheduler",
        Some("controller-manager.conf") => "kube-controller",
        _ => return,
    };
    shell(
        host,
        &format!(
            "old=$(pgrep {program}); kill $old; \
             timeout 60 sh -c \"until pgrep {program} | grep -vx $old; do sleep 0.2; done\"; sleep 2"
        ),
    );
}
