//! What the ending finds to do, and what it leaves alone.

use etcdha_examples::spec_with_endpoint;
use etcdha_inventory::applied::{AppliedFile, Author};
use etcdha_manifest::pod::StaticPod;
use etcdha_model::Topology;
use etcdha_steps::{KubeProxyEdit, SettingChange, UpdateKubeadmConfig};
use jiff::Timestamp;
use serde_json::json;

use super::kubeadm::{MasterPods, ReleaseEdit, plan_etcd_servers, plan_settings};
use super::*;
use crate::commands::apply::tests::{finished, stock};
use crate::kubeadm_config::update::Observed;

const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                    members: [{name: m1, address: 10.0.0.11}]\n";

fn spec(settings: &str) -> ClusterSpec {
    ClusterSpec::parse(&format!("{FILE}{settings}"))
        .unwrap()
        .spec
}

fn quota(size: &str) -> String {
    format!("etcd: {{version: 3.5.30, quotaBackendBytes: {size}}}\n")
}

fn config(fields: &str) -> UpdateKubeadmConfig {
    let (api, text) = (
        stock().api,
        format!("apiVersion: kubeadm.k8s.io/v1beta4\n{fields}"),
    );
    UpdateKubeadmConfig {
        url: api.url,
        credentials: api.credentials,
        before: text.clone(),
        after: text,
        what: None,
    }
}

fn pod(program: &str, tag: &str, flags: &str) -> StaticPod {
    let text = format!(
        "apiVersion: v1\nkind: Pod\nmetadata: {{name: {program}}}\nspec:\n  containers:\n  \
         - {{name: {program}, image: 'registry.k8s.io/{program}:{tag}', command: [{program}, {flags}]}}\n"
    );
    StaticPod::parse(text.as_bytes()).unwrap()
}

fn written(plan: &Plan) -> &str {
    match &plan.steps.last().unwrap().action {
        Action::UpdateKubeadmConfig(update) => &update.after,
        other => panic!("{other}"),
    }
}

#[test]
fn only_what_the_cluster_has_can_depend_on_a_plan() {
    let dependents = |command: &str, spec: &ClusterSpec| {
        let m1 = "m1".parse().unwrap();
        let plan = Plan {
            command: command.to_owned(),
            settings: Vec::from_iter(SettingChange::between(&m1, "etcd --x", None, Some("1"))),
            ..stock().kubeadm.update
        };
        let mut ending = Ending::default();
        add(&mut ending, &plan, spec, false);
        Vec::from_iter(ending.dependents)
    };
    let with_backups = spec(&(quota("4Gi") + "backup: {location: /var/backups/etcd}\n"));
    assert_eq!(
        dependents("member restart", &with_backups),
        [Dependent::KubeadmConfig, Dependent::BackupJobs]
    );
    assert_eq!(dependents("snapshot schedule install", &with_backups), []);
    assert_eq!(
        dependents(recover::COMMAND, &spec_with_endpoint()),
        [
            Dependent::Releases,
            Dependent::KubeadmConfig,
            Dependent::EtcdServers,
            Dependent::Endpoint
        ]
    );
    let mut plain = spec(&quota("4Gi"));
    plain.members[0].roles = Topology::External.default_roles();
    assert_eq!(dependents(recover::COMMAND, &plain), []);
}

#[test]
fn edits_that_nobody_has_applied_do_not_reach_kubeadm() {
    let file = spec(&(quota("8Gi") + "apiserver: {controlPlaneEndpoint: 'api.internal:6443'}\n"));
    let observed = Observed {
        config: Ok(config("etcd: {local: {dataDir: /var/lib/etcd}}\n")),
        etcd_pods: Vec::new(),
    };
    let planned = |record: &AppliedState, in_effect: &[Section]| {
        plan_settings(&without_edits(&file, record, in_effect), &observed).unwrap()
    };
    let mut record = AppliedState::default();
    assert!(planned(&record, &[]).is_empty());
    let applied_now = planned(&record, &[Section::Etcd]);
    assert!(written(&applied_now).contains("8589934592"));
    assert!(!written(&applied_now).contains("api.internal"));

    record.add_file(AppliedFile {
        sections: Section::ALL.into(),
        text: FILE.to_owned() + &quota("4Gi"),
        author: Author {
            name: "admin@laptop".to_owned(),
            at: Timestamp::UNIX_EPOCH,
        },
    });
    let applied_before = planned(&record, &[]);
    assert!(written(&applied_before).contains("4294967296"));
    assert!(!written(&applied_before).contains("api.internal"));
}

#[test]
fn settings_are_in_effect_only_if_every_member_has_them() {
    let with = |quotas: &[&str]| MasterPods {
        members: Vec::from_iter(
            (quotas.iter())
                .map(|it| pod("etcd", "3.5.30-0", &format!("--quota-backend-bytes={it}"))),
        ),
        ..MasterPods::default()
    };
    let (file, declared) = (spec(&quota("4Gi")), "4294967296");
    assert!(with(&[declared, declared]).have_settings_of(&file));
    assert!(!with(&[declared, "1"]).have_settings_of(&file));
    assert!(!with(&[]).have_settings_of(&file));
}

#[test]
fn a_restored_configuration_gets_the_releases_that_all_masters_run() {
    let restored = config("kubernetesVersion: v1.33.4\netcd: {local: {imageTag: 3.5.30-0}}\n");
    let edit = |apiservers: &[&str], etcd: &str| {
        let pods = MasterPods {
            apiservers: Vec::from_iter(
                apiservers
                    .iter()
                    .map(|it| pod("kube-apiserver", it, "--v=1")),
            ),
            members: vec![pod("etcd", etcd, "--name=m1")],
        };
        ReleaseEdit::of(&restored, &pods).unwrap()
    };
    assert!(edit(&["v1.33.4", "v1.33.4"], "3.5.30-0").is_none());
    assert!(edit(&["v1.34.3", "v1.33.4"], "3.5.30-0").is_none());

    let planned = |proxy_image: &str| {
        let mut facts = finished();
        facts.kube_proxy.daemon_set =
            json!({"spec": {"template": {"spec": {"containers": [{"image": proxy_image}]}}}});
        edit(&["v1.34.3", "v1.34.3"], "3.6.14-0")
            .unwrap()
            .plan(&facts)
    };
    let plan = planned("registry.k8s.io/kube-proxy:v1.33.4");
    assert!(written(&plan).contains("v1.34.3") && written(&plan).contains("3.6.14-0"));
    let Action::EditKubeProxy(change) = &plan.steps[0].action else {
        panic!("{plan:?}");
    };
    std::assert_matches!(&change.edit, KubeProxyEdit::Image { to, .. } if to.ends_with(":v1.34.3"));
    assert_eq!(planned("example.com/own-proxy:1").steps.len(), 1);
}

#[test]
fn kubeadm_gets_the_new_topology_once_the_last_old_member_has_left() {
    let text = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\ntopology: external\n\
                etcd: {version: 3.5.30}\nmembers:\n\
                - {name: m1, address: 10.0.0.11, topology: stacked}\n\
                - {name: e1, address: 10.0.0.21}\n";
    let planned = |has_pod| {
        let observed = Observed {
            config: Ok(config("etcd: {local: {dataDir: /var/lib/etcd}}\n")),
            etcd_pods: vec![("m1".parse().unwrap(), has_pod)],
        };
        plan_settings(&ClusterSpec::parse(text).unwrap().spec, &observed).unwrap()
    };
    assert!(planned(true).is_empty());
    let moved = planned(false);
    assert!(written(&moved).contains("10.0.0.21:2379"));
    assert!(!written(&moved).contains("10.0.0.11:2379"));
}

#[test]
fn the_masters_are_published_again_unless_the_front_end_was_removed() {
    let (spec, mut facts) = (spec_with_endpoint(), finished());
    assert!(endpoint(&spec, &facts).is_empty());
    facts.published_frontend = None;
    assert_eq!(endpoint(&spec, &facts).steps.len(), 1);
    for node in &mut facts.nodes {
        node.frontend.clear();
    }
    assert!(endpoint(&spec, &facts).is_empty());
}

#[test]
fn kube_proxy_restarts_only_if_it_is_older_than_the_ca() {
    let steps = |pod: &str| restart_kube_proxy(&finished(), &[pod.to_owned()]).steps;
    assert!(steps("shop/web-1").is_empty());
    let restart = steps("kube-system/kube-proxy-x7k2p");
    assert_eq!(restart[0].action.to_string(), "restart kube-proxy");
}

#[test]
fn an_entry_is_marked_as_absent_and_back_however_it_is_written() {
    let head = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\ntopology: external\n\
                etcd: {version: 3.5.30}\nmembers:\n- {name: e1, address: 10.0.0.11}\n";
    for (present, absent) in [
        (
            "- {name: e2, address: 10.0.0.12}  # old\n",
            "- {name: e2, state: absent, address: 10.0.0.12}  # old\n",
        ),
        (
            "- name: e2  # old\n  address: 10.0.0.12\n",
            "- name: e2  # old\n  state: absent\n  address: 10.0.0.12\n",
        ),
        (
            "- address: 10.0.0.12\n  name: 'e2'",
            "- address: 10.0.0.12\n  name: 'e2'\n  state: absent",
        ),
    ] {
        for line_break in ["\n", "\r\n"] {
            let [present, absent] =
                [present, absent].map(|entry| format!("{head}{entry}").replace('\n', line_break));
            let [with, without] =
                [&present, &absent].map(|it| ClusterSpec::parse(it).unwrap().spec);
            let edited = entries::with_entries(&present, &without.absent);
            assert_eq!(edited.as_ref(), Some(&absent));
            let edited = entries::with_entries(&absent, &with.members).unwrap();
            assert_eq!(edited.trim_end(), present.trim_end());
        }
    }
    let first = format!("{head}- state: absent\n  name: e2\n  address: 10.0.0.12\n");
    let mut spec = ClusterSpec::parse(&first).unwrap().spec;
    let edited = entries::with_entries(&first, &spec.include_absent(|_| true));
    assert_eq!(
        edited,
        Some(format!("{head}- name: e2\n  address: 10.0.0.12\n"))
    );
}

#[test]
fn kubeadm_gets_the_list_of_members_that_all_apiservers_share() {
    let pods = |lists: &[&str]| MasterPods {
        apiservers: Vec::from_iter(lists.iter().map(|list| {
            pod(
                "kube-apiserver",
                "v1.34.3",
                &format!("'--etcd-servers={list}'"),
            )
        })),
        ..MasterPods::default()
    };
    let (own, list) = (
        "https://127.0.0.1:2379",
        "https://10.0.0.11:2379,https://10.0.0.12:2379",
    );
    let stock = config("kind: ClusterConfiguration\n");
    assert!(
        plan_etcd_servers(&stock, &pods(&[own, own]))
            .unwrap()
            .is_empty()
    );
    assert!(
        plan_etcd_servers(&stock, &pods(&[own, list]))
            .unwrap()
            .is_empty()
    );

    let reversed = "https://10.0.0.12:2379,https://10.0.0.11:2379";
    let plan = plan_etcd_servers(&stock, &pods(&[list, reversed])).unwrap();
    assert!(written(&plan).contains(list), "{}", written(&plan));
    let repointed = UpdateKubeadmConfig {
        before: written(&plan).to_owned(),
        ..stock
    };
    assert!(
        plan_etcd_servers(&repointed, &pods(&[list]))
            .unwrap()
            .is_empty()
    );
    let back = plan_etcd_servers(&repointed, &pods(&[own, own])).unwrap();
    assert!(!written(&back).contains("etcd-servers"));

    // After a rebuild on one host, the list must not send its apiserver to the lost ones.
    let observed = Observed {
        config: Ok(repointed),
        etcd_pods: Vec::new(),
    };
    let rebuilt = crate::kubeadm_config::update::plan_names(&spec(&quota("4Gi")), &observed);
    assert!(!written(&rebuilt.unwrap()).contains("etcd-servers"));
}

#[test]
fn a_backup_carries_no_edit_that_nobody_has_applied() {
    let mut record = AppliedState::default();
    let applied = format!("{FILE}{}", quota("4Gi"));
    record.add_file(AppliedFile {
        sections: Section::ALL.into(),
        text: applied.clone(),
        author: Author {
            name: "admin".to_owned(),
            at: Timestamp::UNIX_EPOCH,
        },
    });
    let (cluster, edited) = (spec(&quota("4Gi")), format!("{FILE}{}", quota("8Gi")));
    assert_eq!(applied_text(&applied, &record, &[], &cluster), None);
    assert_eq!(
        applied_text(&edited, &record, &[Section::Etcd], &cluster),
        None
    );
    let carried = applied_text(&edited, &record, &[], &cluster).unwrap();
    assert_eq!(
        ClusterSpec::parse(&carried).unwrap().spec.etcd,
        cluster.etcd
    );
}
