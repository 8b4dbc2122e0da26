//! Runs the cases on a cluster, and searches for its secrets and for open work after each.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use etcdha_testbed::{Host, capture};
use regex::Regex;

use super::case::Case;
use super::open_work::{self, CHECK_FAILS, OpenWork};
use super::secrets::{Secret, Secrets, visit_files};
use super::{next_backup, next_upgrade};
use crate::guide::words;
use crate::kubernetes::masters::Masters;
use crate::snapshot::store_server::{KEY_ID, SECRET, StoreServer};
use crate::support::{binary, json};
use crate::takeover::fixture::{edit, etcdha};

/// The value that a scene writes to etcd.
pub(super) const MARK: &str = "the-marked-value-in-etcd";

const OPERATOR: &str = "op";
const HOME: &str = "/home/admin";

/// Where the hosts of a cluster have their keys.
const KEY_DIRECTORIES: [&str; 5] = [
    "/etc/etcd",
    "/etc/etcdha",
    "/etc/kubernetes",
    "/var/lib/etcdha",
    "/var/lib/kubelet/pki",
];

/// All of a host that etcdha may have written to.
const WHOLE_HOST: [&str; 8] = [
    "/etc",
    "/home",
    "/opt",
    "/root",
    "/srv",
    "/tmp",
    "/usr/local",
    "/var",
];

pub(super) struct Scene {
    pub(super) hosts: Masters,
    store: StoreServer,
    secrets: Secrets,
    /// What `{NAME}` stands for in a case.
    values: BTreeMap<String, String>,
    /// Each problem, with the command after which it was first seen.
    problems: Vec<(&'static str, String)>,
}

impl Scene {
    /// Lets the cluster file declare continuous backups in a store, in place of any others.
    pub(super) fn new(hosts: Masters) -> Self {
        let store = StoreServer::beside(&hosts, OPERATOR);
        let key = json(&etcdha(&hosts, 0, "snapshot keygen backup.key -o json"));
        let file = fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
        let file = format!(
            "{}\nbackup:\n  location: s3://etcd/prod\n  recipients: [{}]\n  continuous: true\n  \
             store: {{endpoint: 'http://{}', credentials: s3-credentials}}\n",
            file.split("\nbackup:").next().unwrap(),
            key["recipient"],
            store.address()
        );
        hosts.operator().write("etcdha.yaml", &file).unwrap();
        let addresses = hosts.bed.hosts().iter();
        let addresses = addresses.map(|it| (it.name().to_owned(), it.address().to_string()));
        let mut scene = Self {
            values: addresses.collect(),
            hosts,
            store,
            secrets: Secrets::default(),
            problems: Vec::new(),
        };
        scene.write_credentials(SECRET);
        scene.secrets.note(MARK, &Secret::Data);
        scene.note_credential("the store's secret key", SECRET);
        scene
    }

    /// Gives the operator the store's credentials, with this secret key.
    pub(super) fn write_credentials(&self, secret: &str) {
        let text = format!("aws_access_key_id = {KEY_ID}\naws_secret_access_key = {secret}\n");
        self.hosts
            .operator()
            .write("s3-credentials", &text)
            .unwrap();
        let private = Permissions::from_mode(0o600);
        fs::set_permissions(self.hosts.file("s3-credentials"), private).unwrap();
    }

    pub(super) fn note_credential(&mut self, what: &'static str, text: &str) {
        self.secrets.note(text, &Secret::Credential(what));
    }

    /// Says what `{name}` stands for in the following cases.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        self.values.insert(name.to_owned(), value.to_owned());
    }

    /// Replaces the members in the cluster file. Each has a name, and perhaps one more field.
    pub(super) fn declare(&self, members: &[(&str, &str)]) {
        let mut list = "\nmembers:\n".to_owned();
        for (name, more) in members {
            let address = self.hosts.host(name).address();
            writeln!(
                list,
                "  - name: {name}\n    address: {address}\n    ssh: {name}\n    {more}"
            )
            .unwrap();
        }
        let file = fs::read_to_string(self.hosts.file("etcdha.yaml")).unwrap();
        let old = Regex::new(r"\nmembers:\n( .*\n)+").unwrap();
        edit(
            &self.hosts,
            "etcdha.yaml",
            old.find(&file).unwrap().as_str(),
            &list,
        );
    }

    pub(super) fn raise_the_quota(&mut self) {
        let quota = "\netcd:\n  quotaBackendBytes: 4Gi\n";
        edit(&self.hosts, "etcdha.yaml", "\netcd:\n", quota);
    }

    /// Leaves a run unfinished, for the commands that deal with one.
    pub(super) fn interrupt(&self, line: &str, step: &str) {
        let line = self.filled(line) + " --yes --verbose";
        let mut run = self.hosts.start(&words(&line));
        run.wait_for(false, &[step]);
        run.kill();
    }

    /// Gives the operator an application's request, as `app.csr`.
    pub(super) fn write_request(&mut self) {
        let key = rcgen::KeyPair::generate().unwrap();
        let request = rcgen::CertificateParams::default().serialize_request(&key);
        let pem = request.unwrap().pem().unwrap();
        self.hosts.operator().write("app.csr", &pem).unwrap();
    }

    /// Gives a host the node's own bundle, as `/root/bundle.tar.gz`.
    pub(super) fn bring_bundle(&self, name: &str) {
        etcdha(&self.hosts, 0, &format!("bundle create {name}"));
        let directory = self.hosts.file("bundles");
        let bundle = fs::read_dir(&directory).unwrap().next().unwrap().unwrap();
        fs::copy(
            bundle.path(),
            self.hosts.host(name).path("/root/bundle.tar.gz"),
        )
        .unwrap();
        fs::remove_dir_all(directory).unwrap();
    }

    /// Fails at the end if anything has leaked, or if a command has not done its work.
    pub(super) fn play(mut self, cases: &[Case]) {
        let mut open = open_work::known_to_etcdha(&self.hosts);
        for case in cases {
            if let Some(prepare) = case.before {
                prepare(&mut self);
            }
            // A command may delete a key, and leave a copy.
            self.note_keys();
            let (code, output) = self.run(case);
            self.note_keys();
            self.search(case, &output);
            if code == Some(0) && !case.ends_the_cluster {
                open = self.ensure_finished(case, &open);
            } else if code == Some(5) {
                open = open_work::known_to_etcdha(&self.hosts);
            }
        }
        assert!(self.problems.is_empty(), "see the problems below");
    }

    /// Notes the work that is open after a case and was not `before` its preparation. Returns all of it.
    fn ensure_finished(&mut self, case: &Case, before: &OpenWork) -> OpenWork {
        let is_accepted = |work: &String| {
            before.contains(work) || case.leaves.iter().any(|part| work.contains(part))
        };
        let mut open = open_work::once_settled(&self.hosts, is_accepted);
        if !case.leaves.contains(&CHECK_FAILS) {
            open.extend(next_backup::outdated_files(&self.hosts));
            open.extend(next_upgrade::changed_flags(&self.hosts));
        }
        let new = open.iter().filter(|work| !is_accepted(work));
        self.problems
            .extend(new.map(|work| (case.line, work.clone())));
        if !case.leaves.contains(&CHECK_FAILS) {
            let failure = open_work::failure(&self.hosts);
            self.problems.extend(failure.map(|why| (case.line, why)));
        }
        open
    }

    fn filled(&self, line: &str) -> String {
        let values = self.values.iter();
        values.fold(line.to_owned(), |line, (name, value)| {
            line.replace(&format!("{{{name}}}"), value)
        })
    }

    /// Returns the exit code, and all that the command has printed.
    fn run(&mut self, case: &Case) -> (Option<i32>, String) {
        let line = self.filled(case.line) + " --yes";
        let mut command = match case.host.map(|name| self.hosts.host(name)) {
            None => self.hosts.etcdha(&[]),
            Some(host) => {
                let program = host.install(Path::new(binary())).unwrap();
                let mut command = host.command("env").unwrap();
                command.arg("--chdir=/root").arg(program);
                command
            }
        };
        let begin = std::time::Instant::now();
        let output = capture(command.args(words(&line))).unwrap();
        let (code, text) = (output.status.code(), output.stdout + &output.stderr);
        println!(
            "$ etcdha {line}\n{text}{} after {:.0?}\n",
            output.status,
            begin.elapsed()
        );
        if !code.is_some_and(|code| case.codes.contains(&code)) {
            let problem = format!(
                "ended with {}, not with one of {:?}",
                output.status, case.codes
            );
            self.problems.push((case.line, problem));
        }
        (code, text)
    }

    /// The operator comes last, so that a key which a host has counts as that host's.
    fn note_keys(&mut self) {
        for host in self.hosts.bed.hosts() {
            let name = host.name();
            let directories = if name == OPERATOR {
                &[HOME][..]
            } else {
                &KEY_DIRECTORIES
            };
            visit_host(host, directories, &mut |path, bytes| {
                if !path.starts_with("/home/admin/.ssh") {
                    self.secrets.note_keys(name, path, bytes);
                }
            });
        }
    }

    fn search(&mut self, case: &Case, output: &str) {
        let find = self.secrets.finder();
        let mut leaks = vec![("the output".to_owned(), find(output.as_bytes()))];
        for (key, bytes) in self.store.objects() {
            leaks.push((format!("the store's {key}"), find(&bytes)));
        }
        if let Some((host, path)) = case.product {
            self.hosts.host(host).check(&["rm", "-rf", path]).unwrap();
        }
        let mut search =
            |name: &str, directories: &[&str], is_meant: &dyn Fn(&Path, &Secret) -> bool| {
                visit_host(self.hosts.host(name), directories, &mut |path, bytes| {
                    let mut found = find(bytes);
                    found.retain(|secret| !is_meant(path, secret));
                    leaks.push((format!("{name}:{}", path.display()), found));
                });
            };
        search(OPERATOR, &[HOME, "/tmp", "/var/tmp"], &is_the_operators);
        for name in case.departed {
            search(name, &WHOLE_HOST, &|path, secret| {
                is_set_aside(path, secret) || (case.ends_the_cluster && is_last_copy(path))
            });
        }
        let leaks = leaks.into_iter().filter(|(_, found)| !found.is_empty());
        let leaks = leaks.map(|(place, found)| format!("{place} has {}", described(&found)));
        let jobs = case
            .departed
            .iter()
            .flat_map(|name| jobs(self.hosts.host(name)));
        for problem in Vec::from_iter(leaks.chain(jobs)) {
            let is_known = self.problems.iter().any(|(_, known)| *known == problem);
            if !is_known || problem.starts_with("the output") {
                self.problems.push((case.line, problem));
            }
        }
    }
}

/// Prints the problems, also if the preparation of a later case has failed.
impl Drop for Scene {
    fn drop(&mut self) {
        for (line, problem) in &self.problems {
            println!("problem after `{line}`: {problem}");
        }
    }
}

fn visit_host(host: &Host, directories: &[&str], visit: &mut dyn FnMut(&Path, &[u8])) {
    for directory in directories {
        visit_files(&host.root(), Path::new(directory), visit);
    }
}

/// The operator keeps the credentials and the backup key, and has the keys that were issued on that
/// machine in `pki` and, once they are replaced, in the state directory.
fn is_the_operators(path: &Path, secret: &Secret) -> bool {
    let Ok(path) = path.strip_prefix(HOME) else {
        return false;
    };
    let is_below = |places: &[&str]| places.iter().any(|place| path.starts_with(place));
    match secret {
        Secret::Data => false,
        Secret::Credential(_) => is_below(&["s3-credentials"]),
        Secret::Key { host, .. } => {
            host == OPERATOR && is_below(&["backup.key", "pki", ".local/state/etcdha/backups"])
        }
    }
}

/// etcdha never deletes a member's data. It sets it aside where it is, and says so.
fn is_set_aside(path: &Path, secret: &Secret) -> bool {
    *secret == Secret::Data
        && path.to_string_lossy().starts_with("/var/lib/etcd")
        && !path.starts_with("/var/lib/etcdha")
}

/// The keys that a restore of the cluster needs are kept in the state directory, the present ones with
/// their whole directory.
fn is_last_copy(path: &Path) -> bool {
    let name = path.file_name().unwrap().to_string_lossy();
    let needed = ["ca.key", "front-proxy-ca.key", "sa.key", "encryption.yaml"];
    path.strip_prefix("/var/lib/etcdha/backups")
        .is_ok_and(|below| {
            below.components().count() > 1 || needed.iter().any(|it| name.starts_with(it))
        })
}

/// A job that is left would go on copying the cluster's data.
fn jobs(host: &Host) -> impl Iterator<Item = String> {
    let units = ["etcdha-snapshot.timer", "etcdha-follow.service"].into_iter();
    let units = units.filter(|unit| host.path("/etc/systemd/system").join(unit).exists());
    units.map(|unit| format!("{} still has {unit}", host.name()))
}

fn described(secrets: &BTreeSet<Secret>) -> String {
    let names = secrets.iter().map(|secret| match secret {
        Secret::Data => "the marked value".to_owned(),
        Secret::Credential(what) => (*what).to_owned(),
        Secret::Key { host, path } => format!("the key from {host}:{}", path.display()),
    });
    Vec::from_iter(names).join(", ")
}
