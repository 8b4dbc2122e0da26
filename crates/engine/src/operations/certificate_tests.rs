//! Tests issuing, replacing and rolling back certificate pairs, on two hosts that are directories.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use etcdha_host::files;
use etcdha_host::node::Node;
use etcdha_model::KeyAlgorithm;
use etcdha_pki::{
    CaRequest, CaSection, LeafRequest, PrivateKey, Profile, Subject, inspect, issue_ca,
};
use etcdha_steps::Transient;
use etcdha_steps::*;
use jiff::Timestamp;
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use tempfile::TempDir;

use super::{install_ca, make_ca, make_leaves, make_requests, undo_pairs, *};

/// Contents, mode, user and group of a file.
type FileState = (Vec<u8>, u32, u32, u32);

const CERT: &str = "/pki/server.crt";
const KEY: &str = "/pki/server.key";

struct Hosts {
    dir: TempDir,
    context: Context,
}

fn ca_request() -> CaRequest {
    CaRequest {
        subject: Subject::common_name("etcd-ca").to_name().unwrap(),
        sans: Vec::new(),
        ca: CaSection::default(),
        crl_url: None,
    }
}

impl Hosts {
    /// m1 and m2, and a CA that signs.
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let node = |name: &str| Node {
            name: name.parse().unwrap(),
            host: etcdha_host::Host::at(dir.path().join(name)),
        };
        let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
        let context = Context {
            nodes: ["m1", "m2"].map(node).into(),
            authority: Some(issue_ca(&ca_request(), key, Timestamp::now()).unwrap().0),
            backup_dir: "/backups".into(),
            ..Context::default()
        };
        Self { dir, context }
    }

    fn read(&self, on: &str, path: &str) -> Option<Vec<u8>> {
        let node = self.context.node(on).unwrap();
        files::read_optional(node.path(Path::new(path))).unwrap()
    }

    fn put(&self, on: &str, path: &str, contents: &[u8], mode: u32) {
        let file = self.context.node(on).unwrap().path(Path::new(path));
        files::ensure_dir(file.parent().unwrap(), 0o755).unwrap();
        files::write_atomic(&file, contents, mode).unwrap();
    }

    /// Returns the contents, mode and owner of the certificate file and the key file.
    fn pair(&self, on: &str) -> [Option<FileState>; 2] {
        [CERT, KEY].map(|path| {
            let contents = self.read(on, path)?;
            let local = self.context.node(on).unwrap().path(Path::new(path));
            let metadata = fs::metadata(local.local().unwrap()).unwrap();
            Some((
                contents,
                metadata.mode() & 0o7777,
                metadata.uid(),
                metadata.gid(),
            ))
        })
    }

    /// True if the key matches the certificate.
    fn key_matches(&self, on: &str) -> bool {
        let (cert, key) = (self.read(on, CERT).unwrap(), self.read(on, KEY).unwrap());
        let cert = inspect::first_certificate(&cert).unwrap();
        let key = inspect::read(&key);
        inspect::key_matches(&cert, key.private_keys().next().unwrap()) == Some(true)
    }

    fn issue(&self, leaves: &[LeafIssue]) -> Result<Outcome, StepError> {
        make_leaves::make(&self.context, leaves)
    }

    /// Issues a new pair on a host.
    fn issued(&self, on: &str) {
        self.issue(&[leaf(on)]).unwrap();
        assert!(self.key_matches(on));
    }

    fn renewal(&self, on: &str, keeps_key: bool) -> LeafIssue {
        LeafIssue {
            replace: true,
            keeps_key,
            expect: self.read(on, CERT).map(|cert| FileExpectation::of(&cert)),
            ..leaf(on)
        }
    }
}

fn leaf(on: &str) -> LeafIssue {
    let request = LeafRequest {
        subject: Subject::common_name(on).to_name().unwrap(),
        sans: vec![on.parse().unwrap()],
        crl_url: None,
    };
    LeafIssue {
        on: on.to_owned(),
        node: on.to_owned(),
        kind: "server".to_owned(),
        cert_path: CERT.into(),
        key_path: KEY.into(),
        replace: false,
        keeps_key: false,
        expect: None,
        subject: request.subject.to_string(),
        names: vec![on.to_owned()],
        profile: "server".to_owned(),
        key_algorithm: KeyAlgorithm::EcdsaP256,
        order: Transient::new(LeafParams {
            authority: None,
            profile: Profile::built_in(),
            request,
        }),
    }
}

#[test]
fn a_pair_that_appears_after_planning_is_not_adopted() {
    let hosts = Hosts::new();
    hosts.put("m1", CERT, b"another's", 0o644);
    hosts.put("m1", KEY, b"another's key", 0o600);
    let before = hosts.pair("m1");
    let error = hosts.issue(&[leaf("m1")]).unwrap_err().to_string();
    assert!(error.contains("expected no file, found a file"), "{error}");
    assert_eq!(hosts.pair("m1"), before);
}

#[test]
fn a_ca_that_appears_after_planning_is_not_adopted() {
    let mut hosts = Hosts::new();
    let ca = CaIssue {
        cert_path: "/ca.crt".into(),
        key_path: "/ca.key".into(),
        subject: "CN=etcd-ca".to_owned(),
        lifetime: "87600h".to_owned(),
        key_algorithm: KeyAlgorithm::EcdsaP256,
        order: Transient::new(ca_request()),
    };
    make_ca::make(&mut hosts.context, "m1", &ca).unwrap();
    let others = ["/ca.crt", "/ca.key"].map(|path| hosts.read("m1", path).unwrap());
    hosts.context.authority = None;
    assert!(make_ca::make(&mut hosts.context, "m1", &ca).is_err());
    assert!(
        hosts.context.authority.is_none(),
        "nothing is signed with it"
    );
    let now = ["/ca.crt", "/ca.key"].map(|path| hosts.read("m1", path).unwrap());
    assert_eq!(now, others);
}

#[test]
fn a_certificate_that_somebody_renewed_after_planning_stays() {
    let hosts = Hosts::new();
    hosts.issued("m1");
    let plan = hosts.renewal("m1", true);
    hosts.issue(&[hosts.renewal("m1", true)]).unwrap();
    let renewed = hosts.pair("m1");
    let error = hosts.issue(&[plan]).unwrap_err().to_string();
    assert!(error.contains("changed since the plan was made"), "{error}");
    assert_eq!(hosts.pair("m1"), renewed);
}

#[test]
fn a_renewal_is_undone_byte_for_byte_with_mode_and_owner() {
    for keeps_key in [true, false] {
        let hosts = Hosts::new();
        hosts.issued("m1");
        let root = hosts.dir.path().join("m1/pki");
        for (file, mode) in [("server.key", 0o440), ("server.crt", 0o664)] {
            files::change_mode(root.join(file), mode).unwrap();
            if rustix::process::geteuid().is_root() {
                files::chown(root.join(file), Some(4321), Some(8765)).unwrap();
            }
        }
        let before = hosts.pair("m1");
        let plan = [hosts.renewal("m1", keeps_key)];
        let outcome = hosts.issue(&plan).unwrap();
        assert!(hosts.key_matches("m1"));
        let renewed = hosts.pair("m1");
        assert_ne!(renewed[0], before[0]);
        assert_eq!(renewed[1] == before[1], keeps_key);
        let (old, new) = (before[0].as_ref().unwrap(), renewed[0].as_ref().unwrap());
        assert_eq!((old.2, old.3), (new.2, new.3), "the owner stays");

        let Outcome::Files { replaced, .. } = &outcome else {
            panic!("{outcome:?}");
        };
        assert_eq!(replaced.len(), if keeps_key { 1 } else { 2 });
        for file in replaced {
            let copy = hosts.context.node("m1").unwrap().path(&file.before.backup);
            assert_eq!(
                fs::metadata(copy.local().unwrap()).unwrap().mode() & 0o7777,
                0o600
            );
        }
        undo_pairs::leaves(&hosts.context, &plan, &outcome).unwrap();
        assert_eq!(hosts.pair("m1"), before);
        // Undoing is idempotent: a rollback may be killed, too.
        undo_pairs::leaves(&hosts.context, &plan, &outcome).unwrap();
        assert_eq!(hosts.pair("m1"), before);
    }
}

#[test]
fn a_rollback_backs_up_a_key_that_it_replaces_but_leaves_a_new_host_none() {
    let hosts = Hosts::new();
    hosts.issued("m2");
    let plan = [leaf("m1"), hosts.renewal("m2", false)];
    let outcome = hosts.issue(&plan).unwrap();
    let new_keys = ["m1", "m2"].map(|on| (on, hosts.read(on, KEY).unwrap()));
    undo_pairs::leaves(&hosts.context, &plan, &outcome).unwrap();
    for (on, key) in new_keys {
        assert_ne!(hosts.read(on, KEY).as_ref(), Some(&key));
        let name = etcdha_host::node::backup_name(Path::new(KEY), &sha256(&key));
        let expected = (on == "m2").then_some(key);
        assert_eq!(hosts.read(on, &format!("/backups/{name}")), expected);
    }
}

#[test]
fn one_path_on_two_hosts_is_two_files() {
    let hosts = Hosts::new();
    hosts.issued("m2");
    let before = hosts.pair("m2");
    let plan = [leaf("m1"), hosts.renewal("m2", true)];
    let outcome = hosts.issue(&plan).unwrap();
    undo_pairs::leaves(&hosts.context, &plan, &outcome).unwrap();
    assert_eq!(hosts.pair("m1"), [None, None]);
    assert_eq!(hosts.pair("m2"), before);

    // A receipt of 0.1.0 does not say on which host a file was created.
    let paths = vec![CERT.into(), KEY.into()];
    let notes = Vec::new();
    let old = Outcome::CreatedFiles { paths, notes };
    hosts.issued("m1");
    undo_pairs::leaves(&hosts.context, &plan, &old).unwrap();
    assert_eq!(hosts.pair("m1"), [None, None]);
    assert_eq!(hosts.pair("m2"), before, "it was there before");
}

#[test]
fn a_pair_that_was_renewed_since_is_left_whole() {
    let hosts = Hosts::new();
    hosts.issued("m1");
    let plan = [hosts.renewal("m1", false)];
    let outcome = hosts.issue(&plan).unwrap();
    hosts.issue(&[hosts.renewal("m1", true)]).unwrap();
    let renewed = hosts.pair("m1");
    // Restoring only the old key would break the pair.
    let error = undo_pairs::leaves(&hosts.context, &plan, &outcome).unwrap_err();
    assert!(error.to_string().contains("left as it is"), "{error}");
    assert_eq!(hosts.pair("m1"), renewed);
    assert!(hosts.key_matches("m1"));
}

#[test]
fn a_renewal_that_was_killed_before_it_was_recorded_is_undone() {
    let hosts = Hosts::new();
    hosts.issued("m1");
    let before = hosts.pair("m1");
    let plan = [hosts.renewal("m1", true)];
    undo_pairs::leaves(&hosts.context, &plan, &Outcome::Plain).unwrap();
    assert_eq!(hosts.pair("m1"), before, "nothing had been done");
    hosts.issue(&plan).unwrap();
    undo_pairs::leaves(&hosts.context, &plan, &Outcome::Plain).unwrap();
    assert_eq!(hosts.pair("m1"), before);

    let plan = [hosts.renewal("m1", false)];
    hosts.issue(&plan).unwrap();
    let error = undo_pairs::leaves(&hosts.context, &plan, &Outcome::Plain).unwrap_err();
    assert!(error.to_string().contains("/backups"), "{error}");
    assert!(hosts.key_matches("m1"));
}

#[test]
fn a_failure_half_way_leaves_every_pair_as_it_was() {
    let hosts = Hosts::new();
    hosts.issued("m1");
    hosts.issued("m2");
    let before = [hosts.pair("m1"), hosts.pair("m2")];
    // A directory can't be backed up, so nothing is written.
    let place = hosts.dir.path().join("m2/pki/server.crt");
    let plan = [hosts.renewal("m1", true), hosts.renewal("m2", true)];
    let plan = plan.map(|leaf| LeafIssue {
        expect: None,
        ..leaf
    });
    files::remove(&place).unwrap();
    files::ensure_dir(place.join("in-the-way"), 0o755).unwrap();
    assert!(hosts.issue(&plan).is_err());
    assert_eq!(hosts.pair("m1"), before[0]);
}

/// Makes a file irreplaceable, even for root, until this is dropped.
struct Immutable(File);

impl Immutable {
    /// Returns `None` if the file system lacks the flag, or this user is not root.
    fn new(path: &Path) -> Option<Self> {
        let file = File::open(path).unwrap();
        let flags = ioctl_getflags(&file).ok()?;
        ioctl_setflags(&file, flags | IFlags::IMMUTABLE).ok()?;
        Some(Self(file))
    }
}

impl Drop for Immutable {
    fn drop(&mut self) {
        let flags = ioctl_getflags(&self.0).unwrap();
        ioctl_setflags(&self.0, flags - IFlags::IMMUTABLE).unwrap();
    }
}

#[test]
fn a_renewed_pair_is_restored_when_the_next_one_fails() {
    let hosts = Hosts::new();
    hosts.issued("m1");
    hosts.issued("m2");
    let before = [hosts.pair("m1"), hosts.pair("m2")];
    let plan = [hosts.renewal("m1", true), hosts.renewal("m2", true)];
    let Some(held) = Immutable::new(&hosts.dir.path().join("m2/pki/server.crt")) else {
        return;
    };
    let error = hosts.issue(&plan).unwrap_err().to_string();
    assert!(error.contains("m2/pki"), "{error}");
    assert_eq!([hosts.pair("m1"), hosts.pair("m2")], before);
    drop(held);
}

#[test]
fn a_pair_that_fails_to_undo_does_not_block_the_others() {
    let hosts = Hosts::new();
    hosts.issued("m1");
    hosts.issued("m2");
    let before = hosts.pair("m2");
    let plan = [hosts.renewal("m1", true), hosts.renewal("m2", true)];
    let outcome = hosts.issue(&plan).unwrap();
    hosts.issue(&[hosts.renewal("m1", true)]).unwrap();
    let renewed = hosts.pair("m1");
    assert!(undo_pairs::leaves(&hosts.context, &plan, &outcome).is_err());
    assert_eq!(hosts.pair("m1"), renewed);
    assert_eq!(hosts.pair("m2"), before);
}

#[test]
fn a_foreign_ca_certificate_is_neither_replaced_nor_ignored() {
    let hosts = Hosts::new();
    let target = |on: &str| CaTarget {
        on: on.into(),
        path: "/pki/ca.crt".into(),
    };
    hosts.put("m2", "/pki/ca.crt", b"a stranger's", 0o644);
    let targets = [target("m1"), target("m2")];
    let error = install_ca::install(&hosts.context, &targets)
        .unwrap_err()
        .to_string();
    assert!(error.contains("expected no file, found a file"), "{error}");
    assert_eq!(hosts.read("m1", "/pki/ca.crt"), None, "nothing is written");
    assert_eq!(hosts.read("m2", "/pki/ca.crt").unwrap(), b"a stranger's");
}

fn request(on: &str) -> RequestIssue {
    let leaf = leaf(on);
    RequestIssue {
        on: leaf.on,
        node: leaf.node,
        kind: leaf.kind,
        request_path: "/pki/server.csr".into(),
        key_path: leaf.key_path,
        cert_path: leaf.cert_path,
        key_is_there: false,
        replace: false,
        subject: leaf.subject,
        names: leaf.names,
        key_algorithm: leaf.key_algorithm,
        order: Transient::new(LeafRequest {
            subject: Subject::common_name(on).to_name().unwrap(),
            sans: Vec::new(),
            crl_url: None,
        }),
    }
}

#[test]
fn a_request_is_removed_with_its_key_unless_that_is_in_use() {
    let hosts = Hosts::new();
    let plan = [request("m1"), request("m2")];
    let outcome = make_requests::make(&hosts.context, &plan).unwrap();
    let key = hosts.read("m1", KEY).unwrap();
    // m1's request has been signed since; m2's key has been replaced.
    hosts.put("m1", CERT, b"signed", 0o644);
    hosts.put("m2", KEY, b"another key", 0o600);
    undo_pairs::requests(&hosts.context, &plan, &outcome).unwrap();
    for on in ["m1", "m2"] {
        assert_eq!(hosts.read(on, "/pki/server.csr"), None);
    }
    assert_eq!(hosts.read("m1", KEY), Some(key));
    assert_eq!(hosts.read("m2", KEY).unwrap(), b"another key");

    let hosts = Hosts::new();
    let outcome = make_requests::make(&hosts.context, &plan).unwrap();
    undo_pairs::requests(&hosts.context, &plan, &outcome).unwrap();
    assert_eq!(hosts.pair("m1"), [None, None]);
}
