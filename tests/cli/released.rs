//! The stored files of earlier releases still work in this one.
//!
//! `tests/released` has one folder per release, named after its commit. Never change its contents.

use std::fs;
use std::path::{Path, PathBuf};

use etcdha::cli::tree;
use etcdha_engine::load_receipt;
use etcdha_formats::bundle::Bundle;
use etcdha_manifest::kubeadm::component::{Component, DeclaredNames};
use etcdha_model::systemd::{Unit, split_words};
use etcdha_model::{ClusterSpec, RefusalId, is_recorded_as};
use etcdha_planner::commands::frontend::published;
use etcdha_steps::key_rotation::{RotationRecord, RotationStage};
use etcdha_steps::{PublishFrontend, Receipt, RecordSettings};
use etcdha_testbed::documents::ensure_keeps_shape;
use etcdha_workflow::frontend::local;
use serde_json::{Value, json};

use crate::harness::{Sandbox, expect};

/// Each release's revocation list, and the serial number on it.
const REVOKED: [(&str, &str); 5] = [
    ("6e32a43/ca.crl", "2789a2a5a2ea5fa909818596663dbaa76089305d"),
    ("c34993c/ca.crl", "6fc060c5d335d285b0b35eaf9dfc9bb2a898c895"),
    (
        "c3f9b762/hosts/m1/etc/etcd/pki/etcd/ca.crl",
        "557155ed4aafa49c4d5782e8d81b6e7781dd86e6",
    ),
    ("cc048fb/ca.crl", "5f3a91c2"),
    ("d891d6d/ca.crl", "3da6e8bdfabe2e7ae2ae9e589e1c3df74b5cea78"),
];

/// Returns a path below `tests/released`.
fn released(path: &str) -> PathBuf {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR"));
    repository.join("tests/released").join(path)
}

fn releases() -> Vec<PathBuf> {
    let releases = entries(&released(""));
    assert!(!releases.is_empty());
    releases
}

/// The releases of which this file or directory was recorded.
pub(crate) fn releases_with(name: &str) -> Vec<PathBuf> {
    let mut found = releases();
    found.retain(|release| release.join(name).exists());
    assert!(!found.is_empty(), "no release has {name}");
    found
}

/// The entries of a directory; empty if the release had no such format.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// The entries of this directory in all releases.
fn in_all_releases(directory: &str) -> Vec<PathBuf> {
    let each = releases().into_iter();
    let found: Vec<_> = each.flat_map(|it| entries(&it.join(directory))).collect();
    assert!(!found.is_empty(), "no release has {directory}");
    found
}

/// Panics unless `config show` has every value of the sandbox's cluster file.
fn assert_cluster_file_loads(sandbox: &Sandbox) {
    let mut old: Value = serde_saphyr::from_str(&sandbox.read("etcdha.yaml")).unwrap();
    // Sections that hold only comments are filled with defaults.
    let sections = old.as_object_mut().unwrap();
    sections.retain(|_, section| !section.is_null());
    // Absent nodes are shown last.
    let members = old["members"].as_array_mut().unwrap();
    members.sort_by_key(|member| member["state"] == "absent");
    let shown = expect(0, sandbox.run("config show -o json"));
    let shown: Value = serde_json::from_str(&shown.stdout).unwrap();
    assert_kept(&old, &shown, "etcdha.yaml");
    expect(0, sandbox.run("lint"));
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|it| (it.path(), it.file_name())).unwrap();
        if path.is_dir() {
            copy(&path, &to.join(name));
        } else {
            fs::copy(&path, to.join(name)).unwrap();
        }
    }
}

/// Returns a sandbox with the files of one release.
pub(crate) fn with_release(name: &str) -> Sandbox {
    let sandbox = Sandbox::with_state();
    copy(&released(name), sandbox.path());
    sandbox
}

/// Panics if anything in `old` is missing or different in `new`.
fn assert_kept(old: &Value, new: &Value, json_path: &str) {
    match (old, new) {
        (Value::Object(old), Value::Object(_)) => {
            for (name, value) in old {
                let json_path = format!("{json_path}.{name}");
                let kept = new
                    .get(name)
                    .unwrap_or_else(|| panic!("{json_path} is not kept"));
                assert_kept(value, kept, &json_path);
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            assert_eq!(old.len(), new.len(), "{json_path}");
            for (index, (old, new)) in old.iter().zip(new).enumerate() {
                assert_kept(old, new, &format!("{json_path}[{index}]"));
            }
        }
        // A file that may hold a secret is re-stored as its digest, which is all that undo needs.
        (Value::String(old), Value::String(new)) if json_path.ends_with(".contents") => {
            assert!(is_recorded_as(old.as_bytes(), new), "{json_path}: {new}");
        }
        // A size is shown in bytes.
        (Value::String(old), Value::Number(new)) if json_path.ends_with("Bytes") => {
            let gibibytes: u64 = old.strip_suffix("Gi").unwrap().parse().unwrap();
            assert_eq!(new.as_u64(), Some(gibibytes << 30), "{json_path}");
        }
        // A compression is shown with its level.
        (Value::String(old), Value::String(new)) if json_path.ends_with(".compress") => {
            assert!(
                new == old || *new == format!("{old}:3"),
                "{json_path}: {new}"
            );
        }
        _ => assert_eq!(old, new, "{json_path}"),
    }
}

/// Returns the receipts of all releases, those of the operator and those on hosts.
fn receipts() -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for release in releases() {
        let own = entries(&release.join("receipts"));
        assert!(!own.is_empty());
        paths.extend(own);
        for host in entries(&release.join("hosts")) {
            paths.extend(entries(&host.join("var/lib/etcdha/receipts")));
        }
    }
    // A killed run has left a temporary file among its receipts.
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "json"));
    paths
}

/// Returns true if these words are a command of today, which its arguments may follow.
fn is_command(words: &str) -> bool {
    let tree = tree();
    let mut command = &tree;
    for word in words.split(' ') {
        match command.find_subcommand(word) {
            Some(inner) => command = inner,
            None => break,
        }
    }
    !command.has_subcommands()
}

/// The former names among the receipts, each with today's command and its operand.
const RENAMED: [(&str, &str, Option<&str>); 5] = [
    ("certs rotate-ca", "certs rotate", Some("etcd-ca")),
    ("compact", "etcd compact", None),
    ("defrag", "etcd defrag", None),
    ("snapshot restore --cluster", "restore", None),
    ("upgrade", "etcd upgrade", None),
];

fn with_todays_name(mut receipt: Value) -> Value {
    let renamed = RENAMED.iter().find(|it| receipt["plan"]["command"] == it.0);
    let Some((_, command, operand)) = renamed else {
        return receipt;
    };
    let words = Vec::from_iter([*command].into_iter().chain(*operand));
    receipt["plan"]["command"] = match *command {
        // A plan that is called `restore` is that of a rebuild.
        "restore" => "restore data".into(),
        _ => words.join(" ").into(),
    };
    let request = &mut receipt["request"];
    request["command"] = (*command).into();
    if let Some(operand) = operand {
        request["operands"] = json!([operand]);
    }
    // This flag was a part of the name.
    request["options"]
        .as_object_mut()
        .unwrap()
        .remove("cluster");
    receipt
}

#[test]
fn receipts_of_a_release_load_without_loss() {
    for path in receipts() {
        let name = path.display().to_string();
        let old = with_todays_name(serde_json::from_slice(&fs::read(&path).unwrap()).unwrap());
        let receipt = load_receipt(&path).unwrap();
        assert!(path.ends_with(receipt.file_name()), "{name}");
        let opened = serde_json::to_value(receipt).unwrap();
        assert_kept(&old, &opened, &name);
        assert_eq!(old["request"], opened["request"], "{name}");
    }
}

/// Returns a sandbox whose only receipt is this one, and the path of the copy.
fn with_receipt(path: &Path) -> (Sandbox, String) {
    let sandbox = Sandbox::with_state();
    let copy = format!("state/receipts/{}", path.file_name().unwrap().display());
    sandbox.file(&copy, &fs::read_to_string(path).unwrap());
    (sandbox, copy)
}

#[test]
fn history_lists_every_receipt_of_a_release_under_a_command_of_today() {
    for path in receipts() {
        let (sandbox, copy) = with_receipt(&path);
        let listed = expect(0, sandbox.run("history -o json")).stdout;
        let listed: Value = serde_json::from_str(&listed).unwrap();
        let change = &listed["changes"][0];
        assert_eq!(change["receipt"], format!("[DIR]/{copy}"), "{listed}");
        assert!(is_command(change["command"].as_str().unwrap()), "{listed}");
    }
}

/// Writes a cluster file with the nodes of a receipt, each with an empty directory as its root.
fn declare_empty_hosts(sandbox: &Sandbox, receipt: &Receipt) {
    let Some(cluster) = &receipt.cluster else {
        return;
    };
    let members = cluster.members.iter().map(|member| {
        let root = format!("roots/{}", member.name);
        fs::create_dir_all(sandbox.path().join(&root).join("etc")).unwrap();
        json!({"name": member.name, "address": member.address, "root": root})
    });
    let file = json!({
        "apiVersion": "etcdha.dev/v1alpha1",
        "kind": "Cluster",
        "name": cluster.name,
        "etcd": {"version": "3.5.16"},
        "members": Vec::from_iter(members),
    });
    sandbox.file("etcdha.yaml", &file.to_string());
}

/// No etcd runs here, so the answer is a plan, or the reason why there is none.
#[test]
fn undo_plans_for_every_receipt_of_a_release() {
    let mut planned = 0;
    for path in receipts() {
        let (sandbox, copy) = with_receipt(&path);
        declare_empty_hosts(&sandbox, &load_receipt(&path).unwrap());
        let run = sandbox.run(&format!("undo {copy} --dry-run --timeout 1s"));
        let is_plan = run.code == 0 && run.stdout.starts_with("Plan: undo");
        let reasons = ["refused [no-way-back]", "refused [host-unreachable]"];
        let has_reason = reasons.iter().any(|it| run.stderr.contains(it));
        assert!(is_plan || has_reason, "{}: {}", path.display(), run.all());
        planned += usize::from(is_plan);
    }
    // The others have no step that can be undone.
    assert!(planned >= 19, "{planned}");
}

#[test]
fn the_front_end_that_a_release_has_installed_still_starts() {
    let file = "/etc/etcdha/frontend/frontend.yaml";
    let line = tree().try_get_matches_from(["etcdha", "frontend", "care", "--config", file]);
    let line = line.unwrap();
    let frontend = line.subcommand_matches("frontend").unwrap();
    assert_eq!(frontend.subcommand_name(), Some("run"));
}

#[test]
fn declarations_of_a_release_load_without_loss() {
    for release in releases() {
        let sandbox = Sandbox::with_state();
        copy(&release, sandbox.path());
        assert_cluster_file_loads(&sandbox);
    }
    for release in releases_with("frontend.yaml") {
        let file = local::load(Some(&release.join("frontend.yaml")));
        let file = file.unwrap().unwrap();
        assert!(file.warnings.is_empty(), "{:?}", file.warnings);
        let servers = file.frontend.services.values();
        let servers: usize = servers.map(|service| service.servers.len()).sum();
        assert_eq!(servers, 3);
        let drained = release.join("frontend/drained.json");
        let opened = local::load_drains(&drained).unwrap().render();
        let old: Value = serde_json::from_slice(&fs::read(drained).unwrap()).unwrap();
        assert_kept(&old, &serde_json::from_str(&opened).unwrap(), "drained");
    }
}

#[test]
fn revocation_lists_of_a_release_are_read() {
    for (path, revoked) in REVOKED {
        let path = released(path);
        let show = ["certs", "show", path.to_str().unwrap()];
        let list = expect(0, Sandbox::with_state().run_args(&show));
        assert!(list.stdout.contains(revoked), "{}", list.stdout);
    }
}

/// An upgrade replaces the program on a host, and leaves its units as they are.
#[test]
fn the_command_lines_in_the_units_of_a_release_are_still_taken() {
    let hosts = in_all_releases("hosts").into_iter();
    let mut units = Vec::from_iter(hosts.flat_map(|it| entries(&it.join("etc/systemd/system"))));
    let is_own = |name: &str| name.starts_with("etcdha-") && name.ends_with(".service");
    units.retain(|path| is_own(path.file_name().unwrap().to_str().unwrap()));
    assert!(units.len() >= 5, "{units:?}");
    for path in units {
        let unit = Unit::parse([fs::read_to_string(&path).unwrap().as_str()]);
        let words = split_words(unit.value("Service", "ExecStart").unwrap());
        if let Err(error) = tree().try_get_matches_from(words) {
            panic!("{}: {error}", path.display());
        }
    }
}

fn json_of_kubernetes(file: &str) -> Value {
    let bytes = fs::read(released("c3f9b762/kubernetes").join(file)).unwrap();
    serde_json::from_slice(&bytes).unwrap()
}

#[test]
fn the_record_of_a_stopped_rotation_of_keys_loads_without_loss() {
    let old = json_of_kubernetes(RotationRecord::FILE_NAME);
    let record = RotationRecord::parse(old.to_string().as_bytes()).unwrap();
    assert_eq!(record.done, Some(RotationStage::Use));
    assert_eq!(record.keys.len(), 4);
    let stored = serde_json::from_slice(&record.to_bytes()).unwrap();
    assert_kept(&old, &stored, RotationRecord::FILE_NAME);
}

#[test]
fn what_a_release_has_recorded_in_kubernetes_means_the_same() {
    let text = fs::read_to_string(released("c3f9b762/cluster-files/kubernetes.yaml")).unwrap();
    let spec = ClusterSpec::parse(&text).unwrap().spec;

    let settings = json_of_kubernetes(&format!("{}.json", RecordSettings::RECORD));
    for (component, (_, declared)) in Component::ALL.into_iter().zip(spec.components()) {
        let entry = settings[component.name()].as_str().unwrap_or("{}");
        let recorded: DeclaredNames = serde_json::from_str(entry).unwrap();
        assert_eq!(recorded, DeclaredNames::of(&declared), "{entry}");
    }

    let [_, map, key] = PublishFrontend::LOCATION;
    let published = json_of_kubernetes(&format!("{map}.json"));
    let own = spec.node_frontend();
    let followed = published::with_servers(&own, published[key].as_str().unwrap());
    assert_eq!(followed, Some(own));
}

#[test]
fn other_cluster_files_of_a_release_load_without_loss() {
    let mut loaded = 0;
    for path in in_all_releases("cluster-files") {
        let text = fs::read_to_string(&path).unwrap();
        // The others are files that a cluster file names.
        if !text.lines().any(|line| line == "kind: Cluster") {
            continue;
        }
        let sandbox = Sandbox::with_state();
        copy(path.parent().unwrap(), sandbox.path());
        sandbox.file("etcdha.yaml", &text);
        assert_cluster_file_loads(&sandbox);
        loaded += 1;
    }
    assert!(loaded >= 4);
}

/// The lines of a list in each release that has it.
fn listed(file: &str) -> Vec<String> {
    let texts = releases()
        .into_iter()
        .filter_map(|it| fs::read_to_string(it.join(file)).ok());
    let lines: Vec<_> = texts
        .flat_map(|text| Vec::from_iter(text.lines().map(str::to_owned)))
        .collect();
    assert!(lines.len() > 100, "{file}");
    lines
}

#[test]
fn every_id_of_a_release_is_kept() {
    let mut refusals = listed("refusal-ids.txt");
    refusals.retain(|id| RefusalId::ALL.iter().all(|known| known.as_str() != id));
    assert_eq!(refusals, [""; 0]);

    // These pages are generated from the code.
    let reference = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference");
    let pages = entries(&reference)
        .into_iter()
        .filter_map(|it| fs::read_to_string(it).ok());
    let pages = String::from_iter(pages);
    let mut others = [listed("finding-ids.txt"), listed("rule-ids.txt")].concat();
    others.retain(|id| {
        !pages.contains(&format!("| `{id}` |")) && !pages.contains(&format!("| {id} |"))
    });
    assert_eq!(others, [""; 0]);
}

#[test]
fn packages_of_a_release_are_accepted() {
    for path in in_all_releases("packages") {
        let sandbox = Sandbox::with_state();
        sandbox.file(
            "etcdha.yaml",
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\n\
             members:\n- {name: m1, address: 203.0.113.1, root: m1}\n",
        );
        sandbox.file("m1/etc/hostname", "m1\n");
        let packages = path.to_str().unwrap();
        let run = sandbox.run_args(&["node", "prepare", "--yes", "--packages", packages]);
        // This refusal follows once the archive is verified: nothing is installed below a `root:`.
        let said = expect(3, run).stderr;
        assert!(said.contains("[host-files-only]"), "{said}");
    }
}

#[test]
fn documents_that_need_no_cluster_keep_the_fields_of_a_release() {
    let status = "snapshot status backups/released-20261229T181958Z.db";
    let later_status = "snapshot status backups/released-20270102T123122Z.db";
    for (release, command, file) in [
        ("cc048fb", "version", "version.json"),
        ("cc048fb", "snapshot list backups", "snapshot-list.json"),
        ("cc048fb", status, "snapshot-status.json"),
        ("6e32a43", "version", "version.json"),
        ("6e32a43", "lint", "lint.json"),
        ("6e32a43", "snapshot list backups", "snapshot-list.json"),
        ("6e32a43", later_status, "snapshot-status.json"),
        (
            "6e32a43",
            "snapshot list continuous",
            "snapshot-list-continuous.json",
        ),
        (
            "6e32a43",
            "snapshot verify continuous --at 6",
            "snapshot-verify-at.json",
        ),
        (
            "6e32a43",
            "snapshot inspect continuous --at 6",
            "snapshot-inspect-at.json",
        ),
    ] {
        let run = expect(0, with_release(release).run(&format!("{command} -o json")));
        let document = serde_json::from_str(&run.stdout).unwrap();
        ensure_keeps_shape(&format!("{release}/output/{file}"), &document).unwrap();
    }
}

#[test]
fn snapshots_of_a_release_are_listed_verified_and_restored() {
    for release in releases_with("backups") {
        let sandbox = Sandbox::with_state();
        copy(&release, sandbox.path());
        let list = expect(0, sandbox.run("snapshot list backups -o json"));
        let list: Value = serde_json::from_str(&list.stdout).unwrap();
        let snapshots = list["snapshots"].as_array().unwrap();
        assert_eq!(snapshots.len(), 2, "{list:#}");
        for (index, snapshot) in snapshots.iter().enumerate() {
            let path = Path::new(snapshot["path"].as_str().unwrap());
            let name = path.file_name().unwrap().to_str().unwrap();
            let record = fs::read(release.join("backups").join(format!("{name}.json"))).unwrap();
            let record: Value = serde_json::from_slice(&record).unwrap();
            assert_kept(&record, &snapshot["record"], name);
            expect(0, sandbox.run(&format!("snapshot verify backups/{name}")));
            let restore = format!(
                "snapshot restore backups/{name} --name m9 --initial-cluster m9=https://127.0.0.1:2999 \
                 --initial-advertise-peer-urls https://127.0.0.1:2999 --data-dir restored-{index} --yes"
            );
            expect(0, sandbox.run(&restore));
            assert!(sandbox.has(&format!("restored-{index}/member/snap/db")));
        }
    }
}

#[test]
fn bundles_of_a_release_load_without_loss() {
    for path in in_all_releases("bundles") {
        let sandbox = Sandbox::with_state();
        let inspect = ["bundle", "inspect", path.to_str().unwrap()];
        let shown = expect(0, sandbox.run_args(&inspect)).stdout;
        let files = Bundle::decode(&fs::read(&path).unwrap()).unwrap().files;
        let archive = flate2::read::GzDecoder::new(fs::File::open(&path).unwrap());
        let in_archive = tar::Archive::new(archive).entries().unwrap().count();
        assert_eq!(files.len(), in_archive - 1, "all but bundle.json");
        for file in &files {
            assert!(shown.contains(file.path.to_str().unwrap()), "{shown}");
        }
        let cluster_file = files.iter().find(|it| it.path.ends_with("etcdha.yaml"));
        let text = str::from_utf8(&cluster_file.unwrap().contents).unwrap();
        sandbox.file("etcdha.yaml", text);
        assert_cluster_file_loads(&sandbox);
    }
}

#[test]
fn removal_marks_of_a_release_are_recognized() {
    let mut hosts = in_all_releases("hosts");
    hosts.retain(|host| host.join("removal-marks.txt").exists());
    assert!(!hosts.is_empty());
    for host in hosts {
        let sandbox = Sandbox::with_state();
        copy(&host, &sandbox.path().join("host"));
        let manifest = include_str!("../data/manifests/etcd-kubeadm-1.20.yaml");
        sandbox.file("host/etc/kubernetes/manifests/etcd.yaml", manifest);
        let run = sandbox.run("discover --root host");
        let said = "this host's etcd member was removed from its cluster";
        assert!(run.code != 0 && run.stderr.contains(said), "{}", run.all());
    }
}

#[test]
fn the_status_of_a_snapshot_reads_as_a_release_printed_it() {
    let release = released("d891d6d");
    let sandbox = Sandbox::with_state();
    copy(&release.join("backups"), sandbox.path());
    let run = sandbox.run("snapshot status released-20261225T212847Z.db -o json");
    let new: Value = serde_json::from_str(&expect(0, run).stdout).unwrap();
    let old = fs::read(release.join("output/snapshot-status.json")).unwrap();
    assert_kept(&serde_json::from_slice(&old).unwrap(), &new, "status");
}

#[test]
fn saved_inventories_of_a_release_are_examined() {
    let sandbox = with_release("6e32a43");
    let healthy = sandbox.run("doctor --from inventory.json");
    assert!(matches!(healthy.code, 0 | 5), "{}", healthy.all());
    assert!(
        !healthy.stdout.contains("etcd.service is stopped"),
        "{}",
        healthy.stdout
    );
    assert!(
        healthy.stdout.contains("not fully compared with its file"),
        "{}",
        healthy.stdout
    );
    let down = expect(5, sandbox.run("doctor --from inventory-member-down.json"));
    assert!(
        down.stdout.contains("etcd.service is stopped"),
        "{}",
        down.stdout
    );
}
