//! Plans and refusals from facts, without a server.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_inventory::apiserver_manifest::{
    ApiserverManifest, ApiserverSettings, FileProblem, FoundManifest, read_manifest,
};
use etcdha_inventory::matching::server_names;
use etcdha_inventory::repointing::{
    DesiredManifest, EtcdProbe, LastRepoint, Migration, RepointedNode, Repointing, Serving,
};
use etcdha_manifest::ATTEMPT_ANNOTATION;
use etcdha_model::etcd::Changes;
use etcdha_model::kubernetes::EtcdFlags;
use etcdha_model::{ClientUrl, ClusterId, MemberSpec, Refusal, RefusalId, Revision};
use etcdha_steps::{
    Action, ApiserverTarget, CredentialFiles, FileExpectation, Plan, Repoint, Reversibility,
    VerifyWriteThrough,
};

use super::plan::plan;
use super::preflight::REFUSALS;
use crate::Planning;
use crate::request::{RepointRequest, ServerSelection};

const FILE: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd:
  version: 3.5.16
members:
- {name: m1, address: 10.0.0.11}
- {name: m2, address: 10.0.0.12}
";
const KUBEADM: &str =
    include_str!("../../../../../tests/data/manifests/apiserver-kubeadm-1.20.yaml");
const CLUSTER: ClusterId = ClusterId(0xc1);
const OTHER: ClusterId = ClusterId(0xc2);

fn request(options: ServerSelection) -> Planning<RepointRequest> {
    let request = RepointRequest {
        names: vec!["m1".parse().unwrap(), "m2".parse().unwrap()],
        ..RepointRequest::new(options)
    };
    crate::commands::tests::planning(FILE, request)
}

fn member<'a>(request: &'a Planning<RepointRequest>, name: &str) -> &'a MemberSpec {
    request.spec.member(&name.parse().unwrap()).unwrap()
}

/// kubeadm's manifest on a node, with these servers.
fn manifest(request: &Planning<RepointRequest>, name: &str, servers: &str) -> ApiserverManifest {
    let member = member(request, name);
    let address = member.address.to_string();
    let mut text = String::new();
    for line in KUBEADM.lines() {
        let line = match line.split_once("--etcd-servers=") {
            Some((head, _)) => format!("{head}--etcd-servers={servers}"),
            None if line.contains("--advertise-address=") => {
                format!("    - --advertise-address={address}")
            }
            None => line.to_owned(),
        };
        text.push_str(&line);
        text.push('\n');
    }
    let settings = read_manifest(&text, member).unwrap().unwrap();
    ApiserverManifest {
        path: "/etc/kubernetes/manifests/kube-apiserver.yaml".into(),
        mode: 0o600,
        text,
        settings,
    }
}

fn desired(request: &Planning<RepointRequest>, name: &str, servers: &str) -> DesiredManifest {
    let ApiserverManifest { text, settings, .. } = manifest(request, name, servers);
    let answer = EtcdProbe {
        cluster_id: CLUSTER,
        is_stand_in: false,
        is_learner: false,
    };
    let answers = settings
        .etcd
        .dial
        .iter()
        .map(|url| (url.clone(), Ok(answer)));
    DesiredManifest {
        label: server_names(&request.spec, &settings.etcd.dial),
        probes: answers.collect(),
        file_problems: Vec::new(),
        failed_overrides: Vec::new(),
        text,
        settings,
    }
}

fn target(settings: &ApiserverSettings, name: &str) -> ApiserverTarget {
    ApiserverTarget {
        name: name.parse().unwrap(),
        url: settings.url.clone(),
        process: settings.process.clone(),
        credentials: CredentialFiles::Kubeconfig {
            on: name.into(),
            path: "/etc/kubernetes/admin.conf".into(),
        },
    }
}

/// A node whose apiserver uses its own member and should use both.
fn node(request: &Planning<RepointRequest>, name: &str) -> RepointedNode {
    let current = manifest(request, name, "https://127.0.0.1:2379");
    let address = member(request, name).address;
    let other = if name == "m1" {
        "10.0.0.12"
    } else {
        "10.0.0.11"
    };
    let both = format!("https://{address}:2379,https://{other}:2379");
    RepointedNode {
        name: name.parse().unwrap(),
        desired: Some(Ok(desired(request, name, &both))),
        serving: Serving::Cluster(CLUSTER),
        target: Some(target(&current.settings, name)),
        ready: Ok(()),
        running: Some(current.settings.etcd.flags.clone()),
        had_recent_outage: false,
        crashed: BTreeSet::new(),
        last: None,
        migration: None,
        manifest: FoundManifest::One(Box::new(current)),
    }
}

fn observed(request: &Planning<RepointRequest>) -> Repointing {
    Repointing {
        nodes: vec![node(request, "m1"), node(request, "m2")],
        others: Vec::new(),
        left_out: Vec::new(),
        leaving: Vec::new(),
    }
}

/// Gives a node its desired manifest, without changing the running process.
fn written(node: &mut RepointedNode) {
    let (FoundManifest::One(current), Some(Ok(desired))) = (&mut node.manifest, &node.desired)
    else {
        panic!("the node has both");
    };
    current.text.clone_from(&desired.text);
    current.settings = desired.settings.clone();
}

fn up_to_date(node: &mut RepointedNode) {
    written(node);
    let Some(Ok(desired)) = &node.desired else {
        panic!("it is known")
    };
    node.running = Some(desired.settings.etcd.flags.clone());
}

fn lines(plan: &Plan) -> String {
    let line = |step: &etcdha_steps::Step| {
        format!(
            "{:<57}{:<4}{}",
            step.action.to_string(),
            step.on,
            step.action.reversibility()
        )
    };
    plan.steps.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn repoints(plan: &Plan) -> BTreeMap<&str, &Repoint> {
    let steps = plan.steps.iter();
    steps
        .filter_map(|step| match &step.action {
            Action::RepointApiserver(repoint) => Some((step.on.name(), &**repoint)),
            _ => None,
        })
        .collect()
}

#[test]
fn one_node_is_verified_before_the_next_is_started() {
    let request = request(ServerSelection::LocalFirst);
    let mut observed = observed(&request);
    observed.left_out = vec!["m3".into()];
    let plan = plan(&request, &observed).unwrap();
    insta::assert_snapshot!(format!("{}\n\n{}\n\n{}\n\n{}", plan.headline, lines(&plan),
        plan.notes.join("\n"), plan.checked.join("\n")), @r"
    point 2 apiservers of prod at every etcd member

    write kube-apiserver.yaml (etcd: m1 m2)                  m1  exact
    wait until the new apiserver is ready (≤ 3m)             m1  -
    verify: a write through it is in etcd, others' are seen  m1  none: etcdha etcd repoint --servers previous
    write kube-apiserver.yaml (etcd: m2 m1)                  m2  exact
    wait until the new apiserver is ready (≤ 3m)             m2  -
    verify: a write through it is in etcd, others' are seen  m2  none: etcdha etcd repoint --servers previous

    Left out, since they do not vote yet: m3.

    4 TLS connections to etcd with the apiservers' own files
    one cluster
    the data they serve now
    files readable inside the pods
    2 of 2 apiservers ready
    ");
    let barrier = plan
        .steps
        .iter()
        .position(|s| matches!(s.action.reversibility(), Reversibility::Irreversible(_)));
    assert_eq!(
        barrier,
        Some(2),
        "what is proven stays when a later node fails"
    );
}

#[test]
fn nodes_that_run_as_they_should_are_left_alone() {
    let request = request(ServerSelection::LocalFirst);
    let mut observed = observed(&request);
    up_to_date(&mut observed.nodes[0]);
    let plan_of = |observed: &Repointing| plan(&request, observed).unwrap();
    assert!(
        plan_of(&observed)
            .steps
            .iter()
            .all(|step| step.on.name() == "m2")
    );
    up_to_date(&mut observed.nodes[1]);
    assert!(plan_of(&observed).is_empty());
    // Its process can't be seen, and nothing says that a run was interrupted.
    observed.nodes[1].running = None;
    assert!(plan_of(&observed).is_empty());
    observed.nodes[1].ready = Err("/livez answers 500".into());
    assert_eq!(plan_of(&observed).steps.len(), 3);
}

#[test]
fn a_killed_run_is_finished_and_can_still_roll_back() {
    let request = request(ServerSelection::LocalFirst);
    let mut observed = observed(&request);
    let old = FileExpectation::of(b"what stood there before");
    let FileExpectation::Sha256 { hash } = old.clone() else {
        panic!("a hash");
    };
    let node = &mut observed.nodes[0];
    written(node);
    let Some(Ok(desired)) = &node.desired else {
        panic!("it is known")
    };
    node.last = Some(LastRepoint {
        old_sha256: hash,
        new_text: desired.text.clone(),
        is_verified: false,
    });
    node.running = Some(desired.settings.etcd.flags.clone());
    assert!(
        !node.is_up_to_date(),
        "it runs and is ready, and has proven nothing"
    );
    node.running = None;
    let plan = plan(&request, &observed).unwrap();
    let repoint = repoints(&plan)["m1"];
    assert_eq!(repoint.file.expect, old);
    assert!(repoint.was_ready && repoint.before.is_none());
}

#[test]
fn a_text_that_crashed_is_numbered_as_another_attempt() {
    let request = request(ServerSelection::LocalFirst);
    let mut observed = observed(&request);
    let node = &mut observed.nodes[0];
    let Some(Ok(desired)) = &node.desired else {
        panic!("it is known")
    };
    let FileExpectation::Sha256 { hash } = FileExpectation::of_text(&desired.text) else {
        panic!("a hash");
    };
    node.crashed.insert(hash[..16].to_owned());
    let plan = plan(&request, &observed).unwrap();
    let text = &repoints(&plan)["m1"].file.contents;
    assert!(
        text.contains(&format!("{ATTEMPT_ANNOTATION}: \"2\"")),
        "{text}"
    );
    assert!(
        !repoints(&plan)["m2"]
            .file
            .contents
            .contains(ATTEMPT_ANNOTATION)
    );
}

#[test]
fn rollback_skips_nodes_that_were_never_repointed() {
    let request = request(ServerSelection::Previous);
    let mut observed = observed(&request);
    observed.nodes[1].desired = None;
    let plan = plan(&request, &observed).unwrap();
    assert_eq!(plan.command, "etcd repoint --servers previous");
    assert!(plan.steps.iter().all(|step| step.on.name() == "m1"));
    assert_eq!(plan.notes, ["m2 was never repointed by etcdha."]);
}

fn refusal(change: impl FnOnce(&mut Planning<RepointRequest>, &mut Repointing)) -> Refusal {
    let mut request = request(ServerSelection::LocalFirst);
    let mut observed = observed(&request);
    change(&mut request, &mut observed);
    plan(&request, &observed).unwrap_err()
}

fn desired_of(observed: &mut Repointing) -> &mut DesiredManifest {
    match observed.nodes[1].desired.as_mut() {
        Some(Ok(desired)) => desired,
        _ => panic!("it is known"),
    }
}

fn answers(id: ClusterId, is_learner: bool) -> Result<EtcdProbe, String> {
    Ok(EtcdProbe {
        cluster_id: id,
        is_stand_in: false,
        is_learner,
    })
}

fn every_refusal() -> Vec<Refusal> {
    let all_of = |observed: &mut Repointing, id: ClusterId| {
        for (_, answer) in &mut desired_of(observed).probes {
            *answer = answers(id, false);
        }
    };
    let migration = |is_equal| Migration {
        revision: Revision(7),
        is_equal,
        left_behind: 0,
        lost: Changes {
            written: 1,
            first: Some("/registry/configmaps/default/kept".into()),
            removed: 0,
        },
    };
    vec![
        refusal(|_, o| o.nodes[1].manifest = FoundManifest::None),
        refusal(|_, o| {
            o.nodes[1].manifest = FoundManifest::Several(vec!["/a.yaml".into(), "/b.bak".into()]);
        }),
        refusal(|_, o| {
            o.nodes[1].manifest = FoundManifest::OtherNode("/a.yaml".into(), "10.0.0.11".into());
        }),
        refusal(|_, o| {
            o.nodes[1].manifest = FoundManifest::Unreadable("/a.yaml".into(), "no pod".into());
        }),
        refusal(|_, o| {
            let changed = Refusal::new(RefusalId::ManifestChanged, "changed since", "fix it");
            o.nodes[1].desired = Some(Err(changed));
        }),
        refusal(|_, o| {
            let file = ("--etcd-cafile=/x".to_owned(), FileProblem::Missing);
            desired_of(o).file_problems.push(file);
        }),
        refusal(|_, o| o.nodes[1].target = None),
        refusal(|_, o| o.nodes[1].ready = Err("/livez answers 401".into())),
        refusal(|_, o| desired_of(o).probes[0].1 = Err("UnknownIssuer".into())),
        refusal(|_, o| desired_of(o).probes[0].1 = answers(CLUSTER, true)),
        refusal(|_, o| {
            let silent = (
                "/events".to_owned(),
                "https://10.0.0.9:2379: refused".to_owned(),
            );
            desired_of(o).failed_overrides.push(silent);
        }),
        refusal(|_, o| desired_of(o).probes[0].1 = answers(OTHER, false)),
        refusal(|_, o| desired_of(o).probes.clear()),
        refusal(|_, o| all_of(o, OTHER)),
        refusal(|_, o| o.nodes[1].serving = Serving::Unknown("refused".into())),
        refusal(|request, o| {
            request.migrate = true;
            all_of(o, OTHER);
            o.nodes[1].migration = Some(Ok(migration(false)));
        }),
        refusal(|request, o| {
            request.migrate = true;
            all_of(o, OTHER);
            o.nodes[1].migration = Some(Ok(migration(true)));
        }),
    ]
}

#[test]
fn each_refusal_says_what_was_found() {
    let shown = every_refusal()
        .iter()
        .map(|refusal| format!("[{}] {}\n  {}", refusal.id, refusal.what, refusal.fix))
        .collect::<Vec<_>>();
    insta::assert_snapshot!(shown.join("\n"), @r"
    [apiserver-manifest-missing] m2 has no kube-apiserver in its manifest directory
      name the nodes that have one, or correct roles: in the cluster file
    [apiserver-manifest-ambiguous] m2 has several kube-apiservers: /a.yaml, /b.bak
      the kubelet runs every file there: move all but one out of the directory
    [apiserver-manifest-foreign] /a.yaml under the root of m2 advertises 10.0.0.11
      say how to reach each host: ssh: or root: in the cluster file, or --member-root NAME=DIR; or name only the nodes that are here
    [manifest-not-editable] /a.yaml on m2 can't be read: no pod
      correct it first: etcdha lint shows its lines
    [manifest-changed] changed since
      fix it
    [file-not-in-pod] --etcd-cafile=/x: m2 has no such file
      issue it (etcdha certs gen), or name another: --etcd-cafile, --etcd-certfile, --etcd-keyfile
    [apiserver-unverifiable] there is no CA to verify the apiserver of m2 with
      name a kubeconfig of an administrator: --kubeconfig /etc/kubernetes/admin.conf
    [apiserver-unverifiable] the apiserver of m2: /livez answers 401
      name a kubeconfig of an administrator: --kubeconfig /etc/kubernetes/admin.conf
    [etcd-server-unusable] with the files of m2's apiserver, https://10.0.0.12:2379 can't be used: UnknownIssuer
      start it, or leave it out (--servers URL,…); name the files that it accepts: --etcd-cafile, --etcd-certfile, --etcd-keyfile
    [etcd-server-learner] https://10.0.0.12:2379 is a learner and serves no reads
      promote it first, or leave it out: --servers URL,…
    [override-unusable] the servers of --etcd-servers-overrides for /events share the files of m2's apiserver, and with them https://10.0.0.9:2379: refused
      choose files that they accept as well, or remove the override first
    [two-clusters] the servers are of two clusters: https://10.0.0.12:2379 of c2, https://10.0.0.11:2379 of c1
      name servers of one cluster: an apiserver mixes the data of both
    [no-etcd-servers] the manifest of m2 would name no etcd server
      name them: --servers https://HOST:2379,…
    [foreign-etcd] the apiserver of m2 serves the data of cluster c1, and the servers are of cluster c2
      name servers of the same cluster; if the data was moved there on purpose: --migrate
    [etcd-unknown] can't tell which data the apiserver of m2 serves: its etcd does not answer: refused
      bring that etcd back first; an apiserver that gets another cluster's data shows an empty or an old cluster
    [migration-differs] clusters c1 and c2 hold different data at revision 7
      stop what writes to the old cluster, then copy the data again: take a snapshot of it and restore that to the new one
    [migration-differs] cluster c1 has changed since revision 7, which is all that cluster c2 has; what would be lost: /registry/configmaps/default/kept
      stop what writes to the old cluster, then copy the data again: take a snapshot of it and restore that to the new one
    ");
}

#[test]
fn every_listed_refusal_has_a_case() {
    let found: BTreeSet<_> = every_refusal()
        .iter()
        .map(|refusal| refusal.id.as_str())
        .collect();
    let listed: BTreeSet<_> = REFUSALS.into();
    assert_eq!(found, listed);
}

#[test]
fn an_equal_copy_of_the_data_is_accepted_when_asked_for() {
    let mut request = request(ServerSelection::LocalFirst);
    request.migrate = true;
    let mut observed = observed(&request);
    for node in &mut observed.nodes {
        node.serving = Serving::Cluster(OTHER);
        node.migration = Some(Ok(Migration {
            revision: Revision(7),
            is_equal: true,
            left_behind: 3,
            lost: Changes::default(),
        }));
    }
    let plan = plan(&request, &observed).unwrap();
    insta::assert_snapshot!(plan.notes.join("\n"), @r"
    m1 leaves 3 revisions after revision 7 behind in the old cluster: leases and events only.
    m2 leaves 3 revisions after revision 7 behind in the old cluster: leases and events only.
    Until the last one is moved, the apiservers serve two clusters: stop writers first.
    ");
    let verifications = plan.steps.iter().filter_map(|step| match &step.action {
        Action::ProveWriteThrough(VerifyWriteThrough { others, .. }) => Some(others.len()),
        _ => None,
    });
    assert_eq!(
        verifications.collect::<Vec<_>>(),
        [0, 1],
        "the old cluster proves nothing"
    );
}

#[test]
fn loopback_is_the_nodes_own_member() {
    let request = request(ServerSelection::All);
    let found = manifest(
        &request,
        "m2",
        "https://127.0.0.1:2379,https://10.0.0.9:2379",
    );
    let dial: Vec<String> = found
        .settings
        .etcd
        .dial
        .iter()
        .map(ClientUrl::to_string)
        .collect();
    assert_eq!(dial, ["https://10.0.0.12:2379", "https://10.0.0.9:2379"]);
    assert_eq!(
        server_names(&request.spec, &found.settings.etcd.dial),
        "m2 https://10.0.0.9:2379"
    );
    let flags: EtcdFlags = found.settings.etcd.flags;
    assert_eq!(flags.servers[0], "https://127.0.0.1:2379");
}

#[test]
fn a_server_that_is_not_a_url_is_refused() {
    let refusal = refusal(|_, observed| {
        desired_of(observed)
            .settings
            .unreadable
            .push("m1".to_owned());
    });
    assert!(refusal.what.contains("is not a URL"), "{refusal:?}");
}

#[test]
fn an_apiserver_without_a_member_beside_it_can_not_use_only_that() {
    let request = request(ServerSelection::Local);
    let current = manifest(&request, "m2", "https://10.0.0.11:2379");
    let only_m1 = etcdha_examples::view(&[(1, true)]);
    let m2 = member(&request, "m2");
    let files = ["ca.crt", "client.crt", "client.key"].map(str::to_owned);
    let edited = super::desired::text(&request, m2, &current, Some(&only_m1), files);
    assert_eq!(
        edited.unwrap_err().what,
        "no voting member of etcd that stays runs on m2"
    );
}

#[test]
fn a_move_adds_the_members_and_then_repoints_the_apiservers() {
    use etcdha_examples::{POD, empty_hosts, inventory, name, view};
    use etcdha_inventory::{Fact, Runs};

    let apiservers = request(ServerSelection::All);
    let mut add = crate::request::AddRequest::new(vec![name(2)]);
    add.allow_two = true;
    let members = crate::commands::tests::planning(FILE, add);
    let mut inventory = inventory(&members.spec, view(&[(1, true)]), POD);
    inventory.runs = Fact::Known(Runs::default());
    let joining = empty_hosts(&members.spec, &[name(2)]);
    let found = observed(&apiservers);
    let plan = crate::commands::topology::plan(&members, &apiservers, &inventory, &joining, &found)
        .unwrap();
    insta::assert_snapshot!(format!("{}\n{}", plan.headline, lines(&plan)));
}
