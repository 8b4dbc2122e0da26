//! The phases in which lost files are put back. Each plans from the files that are there by then.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::saved_files::Origin;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{kubeadm, stat};
use etcdha_inventory::EtcdSetup;
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_model::{NodeName, Refusal, RefusalId, Sha256, counted, file_text, hex};
use etcdha_pki::CertificateAuthority;
use etcdha_plan::{
    Action, Context, CopyFromMaster, FileExpectation, InitFiles, KUBEADM_LEAVES, KUBELET_CONF,
    KubeadmJoin, KubeadmWrite, Plan, PutFiles, RemoveFile, Step, Transient, WriteFile, is_lost,
};
use etcdha_planner::commands::apply::stage::of_steps;
use etcdha_planner::guards::next_start::ensure_restart_keeps_members;
use etcdha_planner::loss::lost_files::{KUBECONFIGS, Master};
use etcdha_planner::member_files::MANIFEST_MODE;

use super::super::{files, first_master};
use super::sources::{Source, Sources};
use super::start::start;
use super::{Repair, not_available};
use crate::ObserveError;
use crate::apply::create::etcd::observe_certificates;
use crate::apply::create::observe::{expected_facts, observe_nodes};
use crate::apply::newcomers;
use crate::certs::generate;
use crate::hosts::ca_location::{ca_files, on_node};
use crate::hosts::kubelet;
use crate::hosts::lost_files::LostMemberFiles;
use crate::hosts::pod_files::{certificates_dir, lacking_files};
use crate::run::phases::{self, PlannedPhase};
use crate::snapshot::files::ETCD_MANIFEST;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    SharedFiles,
    EtcdCertificates,
    OwnFiles,
    Start,
}

pub(super) const ALL: [Phase; 4] = [
    Phase::SharedFiles,
    Phase::EtcdCertificates,
    Phase::OwnFiles,
    Phase::Start,
];

impl phases::Phase for Phase {
    type Shared = Repair;
    type Summary = ();

    async fn plan_now(&self, repair: &Repair) -> Result<PlannedPhase<()>, ObserveError> {
        self.plan(repair, false)
    }
}

impl Phase {
    /// A prediction is made before the earlier phases have run, and is never applied.
    pub(super) fn plan(
        self,
        repair: &Repair,
        is_prediction: bool,
    ) -> Result<PlannedPhase<()>, ObserveError> {
        let (spec, external) = (&repair.request.spec, &repair.external);
        let for_each =
            |mut steps: Vec<Step>,
             steps_of: &dyn Fn(&Master) -> Result<Vec<Step>, ObserveError>| {
                for master in repair.losses.repaired() {
                    steps.extend(steps_of(master)?);
                }
                Ok::<_, ObserveError>(of_steps(steps))
            };
        let (mut authority, mut access) = (None, None);
        let (headline, mut plan) = match self {
            Self::SharedFiles => (
                "put the shared files back",
                for_each(
                    [repair.cluster_file.clone(), external.shared_files()?].concat(),
                    &|master| shared_files(repair, master),
                )?,
            ),
            Self::EtcdCertificates => {
                let plan;
                (plan, authority) = etcd_certificates(repair, is_prediction)?;
                ("issue etcd's certificates", plan)
            }
            Self::OwnFiles => {
                if !is_prediction {
                    external.ensure_startable(spec)?;
                }
                let plan = for_each(external.own_files(spec)?, &|it| own_files(repair, it))?;
                ("set up each host's own files", plan)
            }
            Self::Start => {
                let of_etcd = external.start(spec, repair.request.add.wait_seconds)?;
                if !is_prediction {
                    ensure_complete(repair)?;
                    access = (!of_etcd.is_empty())
                        .then(|| repair.request.etcd())
                        .transpose()?;
                }
                let of_masters = start(repair)?;
                let headline = if of_masters.is_empty() {
                    "let etcd serve again"
                } else {
                    "start the control plane"
                };
                (headline, of_steps([of_etcd, of_masters].concat()))
            }
        };
        headline.clone_into(&mut plan.headline);
        let context = Context {
            access,
            authority,
            ..repair.request.context_for(&plan)
        };
        Ok(PlannedPhase::new(plan, context))
    }
}

/// Returns the member that a master has, or is going to have, and the text of a lost manifest.
fn member_of(
    repair: &Repair,
    master: &Master,
) -> Result<(Option<EtcdSetup>, Option<String>), ObserveError> {
    if !master.lacks_etcd_manifest() {
        return Ok((master.etcd.clone(), None));
    }
    let lacking = || repair.sources.lacking(master, ETCD_MANIFEST);
    let found = repair.sources.model_for(master, |it| it.etcd.is_some());
    let (source, model) = found.ok_or_else(lacking)?;
    let text = match saved_manifest(repair, master, source, ETCD_MANIFEST) {
        Some(text) => text,
        None => {
            let mut spec = repair.request.spec.spec.clone();
            first_master::adopt_releases(&mut spec, model);
            let member = model.first_member(&spec, &master.member)?;
            member.ok_or_else(lacking)?.manifest
        }
    };
    let setup = EtcdSetup::of_manifest(ETCD_MANIFEST.into(), &text).ok_or_else(lacking)?;
    let (spec, name) = (&repair.request.spec, &master.member.name);
    let (named, found) = (setup.data_dir(spec, name), spec.data_dir(name));
    if named != found {
        let (named, found) = (named.display(), found.display());
        let what =
            format!("the backup's etcd.yaml names {named}, and the data of {name} is in {found}");
        let fix = "name a backup from after the data was moved";
        return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix).into());
    }
    Ok((Some(setup), Some(text)))
}

/// Returns a manifest from the backup, if that is of this very host.
fn saved_manifest(repair: &Repair, master: &Master, source: &Source, path: &str) -> Option<String> {
    let backup = repair.sources.backup.as_ref();
    let backup = backup.filter(|_| source.is_backup_of(&master.member))?;
    backup.read(Origin::Master, path).map(file_text)
}

/// What a master lacks now, by who makes it.
#[derive(Default)]
struct Lacking {
    /// kubeadm's directory for certificates.
    pki: PathBuf,
    shared: BTreeSet<PathBuf>,
    of_etcd: BTreeSet<PathBuf>,
    /// Entries of [`KUBEADM_LEAVES`].
    leaves: Vec<(&'static str, &'static str)>,
    /// Entries of [`KUBECONFIGS`].
    kubeconfigs: Vec<(&'static str, &'static str)>,
}

fn lacking(repair: &Repair, master: &Master) -> Result<Lacking, ObserveError> {
    let node = repair.request.spec.node(&master.member);
    let pods = repair.sources.pods_of(master)?;
    let mut found = Lacking {
        pki: certificates_dir(&pods),
        shared: lacking_files(&node, &pods)?,
        ..Lacking::default()
    };
    for leaf in KUBEADM_LEAVES {
        let pair = ["crt", "key"].map(|it| found.pki.join(leaf.0).with_extension(it));
        if pair.map(|path| found.shared.remove(&path)).contains(&true) {
            found.leaves.push(leaf);
        }
    }
    for kubeconfig in KUBECONFIGS {
        let path = Path::new(kubeconfig.1);
        let is_needed = found.shared.remove(path) || master.lost_files.contains(path);
        if is_needed && is_lost(&node, path)? {
            found.kubeconfigs.push(kubeconfig);
        }
    }
    let flags = ["etcd-cafile", "etcd-certfile", "etcd-keyfile"];
    for path in pods
        .iter()
        .flat_map(|pod| flags.map(|it| pod.flag(it)))
        .flatten()
    {
        found.of_etcd.extend(found.shared.take(Path::new(path)));
    }
    if let (Some(setup), _) = member_of(repair, master)? {
        let LostMemberFiles { issued, others } = LostMemberFiles::find(&node, &setup)?;
        found.shared.extend(&others - &issued);
        found.of_etcd.extend(issued);
    }
    Ok(found)
}

fn shared_files(repair: &Repair, master: &Master) -> Result<Vec<Step>, ObserveError> {
    let (spec, sources) = (&repair.request.spec, &repair.sources);
    let node = spec.node(&master.member);
    let found = lacking(repair, master)?;
    let mut needed = found.shared.clone();
    let signing = found.leaves.iter().map(|(_, ca)| *ca);
    for ca in signing.chain(found.kubeconfigs.first().map(|_| "ca")) {
        needed.extend(["crt", "key"].map(|it| found.pki.join(ca).with_extension(it)));
    }
    // No flag names these, but a master without them could not issue certificates any more.
    let mut wanted = BTreeSet::new();
    if found.shared.contains(&found.pki.join("front-proxy-ca.crt")) {
        wanted.insert(found.pki.join("front-proxy-ca.key"));
    }
    if !found.of_etcd.is_empty() {
        wanted.extend(sources.etcd_ca_paths().into_iter().flatten().cloned());
    }
    let mut chosen: BTreeMap<PathBuf, &Source> = BTreeMap::new();
    for path in needed.union(&wanted) {
        if stat::has_content(node.path(path))? {
            continue;
        }
        match sources.of_file(&node, path)? {
            Some(source) => drop(chosen.insert(path.clone(), source)),
            None if wanted.contains(path) && !needed.contains(path) => {}
            None => return Err(sources.lacking(master, &path.display().to_string()).into()),
        }
    }
    for source in chosen.clone().into_values() {
        for path in Sources::further_files(source) {
            if !stat::exists(node.path(path))? && !node.is_read_only(path)? {
                chosen.entry(path.to_owned()).or_insert(source);
            }
        }
    }
    let manifests = master.lost_manifests.iter().map(|it| it.manifest().into());
    let manifests = manifests.chain(master.lacks_etcd_manifest().then(|| ETCD_MANIFEST.into()));
    let replaced = chosen.keys().cloned().chain(found.of_etcd).chain(manifests);
    let removals = remove_empty(&node, &replaced.collect())?;
    let mut by_source: BTreeMap<Option<&NodeName>, Vec<PathBuf>> = BTreeMap::new();
    for (path, source) in chosen {
        by_source
            .entry(source.master.as_ref())
            .or_default()
            .push(path);
    }
    let copies = by_source
        .into_iter()
        .map(|(from, paths)| copy(repair, from, paths));
    let actions = removals.into_iter().chain(copies);
    Ok(actions.map(|it| Step::new(&node.name, it)).collect())
}

/// Returns the steps that remove the empty ones of these files, so that no later step has to
/// overwrite anything.
pub(super) fn remove_empty(
    node: &Node,
    paths: &BTreeSet<PathBuf>,
) -> Result<Vec<Action>, FileError> {
    let mut actions = Vec::new();
    for path in paths {
        if stat::is_empty_file(node.path(path))? {
            actions.push(Action::RemoveFile(RemoveFile {
                what: format!("the empty file {}", path.display()),
                path: path.clone(),
                mode: 0o600,
                sha256: hex(&Sha256::digest(b"")),
            }));
        }
    }
    Ok(actions)
}

/// Returns the step that copies files from a master, or from the backup.
fn copy(repair: &Repair, from: Option<&NodeName>, paths: Vec<PathBuf>) -> Action {
    if let Some(from) = from {
        return Action::CopyFromMaster(CopyFromMaster {
            from: from.clone(),
            paths,
            directories: Vec::new(),
        });
    }
    let saved = repair
        .sources
        .backup
        .iter()
        .flat_map(|it| it.of(Origin::Master));
    let saved = saved.filter(|file| paths.iter().any(|path| path == file.path));
    let files = saved.map(|file| files::to_put(file.path, file.mode, file.contents));
    let what = format!("{} of the backup", counted(paths.len(), "file"));
    Action::PutFiles(PutFiles::new(what, files.collect()))
}

/// The certificates can be planned only when their CA is there, and no empty file is in the way.
fn etcd_certificates(
    repair: &Repair,
    is_prediction: bool,
) -> Result<(Plan, Option<CertificateAuthority>), ObserveError> {
    let (spec, external) = (&repair.request.spec, &repair.external);
    let mut nodes = Vec::from_iter(external.uncertified().cloned());
    let mut has_to_wait = external.delays_certificates(spec)?;
    for master in repair.losses.repaired() {
        let lost = lacking(repair, master)?.of_etcd;
        has_to_wait |= !remove_empty(&spec.node(&master.member), &lost)?.is_empty();
        if !lost.is_empty() {
            nodes.push(master.member.name.clone());
        }
    }
    let Some(first) = nodes.first() else {
        return Ok(Default::default());
    };
    let ca = ca_files(&spec.pki);
    let is_there = |path: &Path| {
        (is_prediction && external.restores(spec, path))
            || stat::has_content(spec.hosts.resolve(path)).unwrap_or(false)
    };
    if !is_there(&ca.key) || !is_there(&ca.cert) {
        if is_prediction && repair.sources.etcd_ca_paths().is_some() {
            return Ok(Default::default());
        }
        let what = format!("the key of etcd's CA, {}", ca.key.display());
        let mut refusal = not_available(first, &what, repair.sources.backup.is_some());
        if on_node(spec, &ca.key).is_none() {
            refusal.what = format!("{first} needs {what}, which is not on this machine");
            "put it there; etcdha snapshot extract gets it from a backup"
                .clone_into(&mut refusal.fix);
        }
        return Err(refusal.into());
    }
    if is_prediction && has_to_wait {
        return Ok(Default::default());
    }
    let (certs, found) = observe_certificates(&repair.request, spec, nodes)?;
    Ok((generate::plan(&certs, &found.observed)?, found.authority))
}

/// Plans the certificates, kubeconfigs and manifests. A manifest comes last, because it starts a pod.
fn own_files(repair: &Repair, master: &Master) -> Result<Vec<Step>, ObserveError> {
    let found = lacking(repair, master)?;
    let mut writes = Vec::new();
    for (name, _) in &found.leaves {
        let [path, key] = ["crt", "key"].map(|it| found.pki.join(name).with_extension(it));
        writes.push((vec![format!("certs {name}")], path, Some(key)));
    }
    for (name, path) in &found.kubeconfigs {
        let mut phases = vec![format!("kubeconfig {name}")];
        // This makes the file name the certificate that the kubelet renews by itself.
        phases.extend((*path == KUBELET_CONF).then(|| "kubelet-finalize all".to_owned()));
        writes.push((phases, path.into(), None));
    }
    let mut manifests = Vec::new();
    if let (Some(setup), Some(text)) = member_of(repair, master)? {
        ensure_restart_keeps_members(&master.member.name, &setup, &FlagChanges::new())?;
        manifests.push(write_manifest(ETCD_MANIFEST, text));
    }
    let source = repair.sources.model_for(master, |_| true).map(|(it, _)| it);
    for component in &master.lost_manifests {
        let path = component.manifest();
        match source.and_then(|it| saved_manifest(repair, master, it, &path)) {
            Some(text) => manifests.push(write_manifest(&path, text)),
            None => {
                let phase = format!(
                    "control-plane {}",
                    component.name().trim_start_matches("kube-")
                );
                writes.push((vec![phase], path.into(), None));
            }
        }
    }
    let mut actions = Vec::new();
    if !writes.is_empty() || !manifests.is_empty() {
        // This also refuses a backup of another release than the host's.
        let files = kubeadm_files(repair, master)?;
        for (phases, path, key) in writes {
            actions.push(Action::KubeadmWrite(KubeadmWrite {
                phases,
                path,
                key,
                files: files.clone(),
            }));
        }
    }
    let actions = actions.into_iter().chain(manifests);
    Ok(actions
        .map(|it| Step::new(&master.member.name, it).independent())
        .collect())
}

pub(super) fn write_manifest(path: &str, contents: String) -> Action {
    Action::WriteFile(WriteFile {
        what: path.to_owned(),
        path: path.into(),
        mode: MANIFEST_MODE,
        contents,
        expect: FileExpectation::Absent,
        starts: None,
    })
}

/// Returns the configuration and the patches with which kubeadm writes files like the model's.
fn kubeadm_files(repair: &Repair, master: &Master) -> Result<Transient<InitFiles>, ObserveError> {
    let (member, mut spec) = (&master.member, repair.request.spec.clone());
    let node = spec.node(member);
    let lacking = || {
        repair
            .sources
            .lacking(master, "the manifests of a control plane as a model")
    };
    let (source, model) = repair
        .sources
        .model_for(master, |_| true)
        .ok_or_else(lacking)?;
    repair.sources.ensure_same_cluster(source, &node)?;
    let mut model = model.clone();
    model.certified_names = repair.sources.certified_names(&spec, member);
    first_master::adopt_releases(&mut spec, &model);
    let installed = kubeadm::versions(&node.host)?;
    let (mut config, api) = first_master::configure(&spec, member, &model, installed)?;
    if let Some(name) = kubelet::observe(&node)?.node_name {
        config.set_node_name(&name);
    }
    let mut patches = Vec::new();
    if !master.lost_manifests.is_empty() {
        let nodes = observe_nodes(&spec, [member].into_iter(), &[], None)?;
        let facts = expected_facts(&spec, member, nodes, &config, api)?;
        for own in &facts.nodes {
            let rendered = newcomers::render(&repair.request, &facts, own, &node)?;
            patches = model.patches(&spec, member, &rendered)?;
        }
    }
    if !patches.is_empty() {
        config.use_patches(KubeadmJoin::PATCHES);
    }
    Ok(Transient::new(InitFiles {
        config: config.text(),
        etcd: None,
        patches,
    }))
}

/// A program that still works from memory must not be ended while it lacks a file, such as one at a
/// path that the cluster file does not know.
fn ensure_complete(repair: &Repair) -> Result<(), ObserveError> {
    for master in repair.losses.repaired() {
        let found = lacking(repair, master)?;
        if let Some(path) = found.of_etcd.union(&found.shared).next() {
            return Err(still_lacks(&master.member.name, path).into());
        }
    }
    Ok(())
}

pub(super) fn still_lacks(host: &NodeName, path: &Path) -> Refusal {
    let what = format!("{host} still lacks {}", path.display());
    let fix = "put that file there, and run this command again";
    Refusal::new(RefusalId::SharedFileMissing, what, fix)
}
