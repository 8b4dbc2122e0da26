//! Finds out what would start a member if its lost manifest, or the lost files of its service, were
//! written again. The model is another member, or else the one in the backup, and is adapted as for a
//! member that joins. The host has to be read for this, because its remaining drop-ins take effect too.

use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::saved_files::{FilePurpose, Origin};
use etcdha_host::files::FileError;
use etcdha_host::node::{Node, PlannedFiles, service_among, service_file, specifiers};
use etcdha_host::stat;
use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_inventory::repairing::{NoStartFiles, StartFiles};
use etcdha_inventory::{EtcdSetup, MANIFEST_DIR};
use etcdha_manifest::etcd_edit::{FlagChanges, pod_with};
use etcdha_manifest::{ClusterState, EtcdService, is_unit_of, render_unit};
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, MemberSpec, PeerUrl, replace_word};
use etcdha_planner::loss::lost_files::ExternalMember;
use etcdha_planner::member_files::unit_config;

use crate::Cluster;
use crate::collect::joining::inherit::{copied, replacements};
use crate::hosts::etcd_service;

/// The files of one member, of which the first is its manifest or unit.
struct Model<'a> {
    member: &'a MemberSpec,
    files: Vec<ServiceFile>,
}

/// Why no start files were found.
enum Failure {
    File(FileError),
    Unusable(String),
}

impl From<FileError> for Failure {
    fn from(error: FileError) -> Self {
        Self::File(error)
    }
}

fn unusable(why: impl std::fmt::Display) -> Failure {
    Failure::Unusable(why.to_string())
}

pub(super) fn of(
    spec: &Cluster,
    host: &ExternalMember,
    all: &[ExternalMember],
    backup: Option<&OpenedFiles>,
) -> Result<Result<StartFiles, NoStartFiles>, FileError> {
    if let Some(setup) = &host.setup {
        return Ok(Ok(StartFiles {
            setup: setup.clone(),
            lost: Vec::new(),
            uses_backup: false,
        }));
    }
    let member = &host.member;
    let is_pod = spec.is_static_pod(member);
    let of_peer = model_among(spec, all, is_pod)?;
    let uses_backup = of_peer.is_none();
    let Some(model) = of_peer.or_else(|| model_in(spec, backup?, is_pod)) else {
        return Ok(Err(NoStartFiles::NoModel));
    };
    let made = if is_pod {
        manifest(spec, member, model)
    } else {
        service(spec, member, &model)
    };
    let (setup, lost) = match made {
        Ok(made) => made,
        Err(Failure::File(error)) => return Err(error),
        Err(Failure::Unusable(why)) => return Ok(Err(NoStartFiles::Unusable(why))),
    };
    if lost.is_empty()
        || setup
            .value("name")
            .is_some_and(|name| name != member.etcd_name())
    {
        let why = "the files that are there do not describe this member";
        return Ok(Err(NoStartFiles::Unusable(why.to_owned())));
    }
    Ok(Ok(StartFiles {
        setup,
        lost,
        uses_backup,
    }))
}

fn model_among<'a>(
    spec: &Cluster,
    all: &'a [ExternalMember],
    is_pod: bool,
) -> Result<Option<Model<'a>>, FileError> {
    for peer in all.iter().filter(|it| it.has_data) {
        let Some(setup) = peer.setup.as_ref().filter(|it| it.unit.is_none() == is_pod) else {
            continue;
        };
        let files = match &setup.service {
            Some(service) => service.files().cloned().collect(),
            None => Vec::from_iter(service_file(&spec.node(&peer.member), &setup.path)?),
        };
        let member = &peer.member;
        return Ok(Some(Model { member, files }));
    }
    Ok(None)
}

fn model_in<'a>(spec: &'a ClusterSpec, backup: &OpenedFiles, is_pod: bool) -> Option<Model<'a>> {
    let host = backup.saved.host(Origin::Etcd)?;
    let mut members = spec.members.iter().chain(&spec.absent);
    let member = members.find(|it| it.etcd_name() == host.name)?;
    let of_cas = || host.etcd_ca.iter().flatten().chain(&host.peer_ca_key);
    let files = backup
        .of(Origin::Etcd)
        .filter(|file| file.purpose == FilePurpose::Model && of_cas().all(|it| it != file.path));
    let files = Vec::from_iter(files.map(|file| ServiceFile {
        path: file.path.to_owned(),
        mode: file.mode,
        text: file.contents.to_vec().into(),
    }));
    // The addresses of a member that has moved since could not be replaced.
    let has_moved = !host.addresses.is_empty() && !host.addresses.contains(&member.address);
    let fits = !has_moved && files.first()?.path.starts_with(MANIFEST_DIR) == is_pod;
    fits.then_some(Model { member, files })
}

fn initial_cluster(spec: &ClusterSpec) -> Vec<(String, PeerUrl)> {
    let entry = |member: &MemberSpec| (member.etcd_name().to_owned(), spec.peer_url(member));
    spec.etcd_members().map(entry).collect()
}

fn manifest(
    spec: &Cluster,
    member: &MemberSpec,
    model: Model<'_>,
) -> Result<(EtcdSetup, Vec<ServiceFile>), Failure> {
    let (old, new) = (model.member, member);
    let no_pod = || unusable(format!("{} has no pod of etcd", old.name));
    let mut file = model.files.into_iter().next().ok_or_else(no_pod)?;
    if old.name != new.name {
        let data_dir = |it: &MemberSpec| spec.data_dir(&it.name).display().to_string();
        let mut words = replacements(spec, old, new);
        words.push((data_dir(old), data_dir(new)));
        let extra = old.extra_addresses.iter().zip(&new.extra_addresses);
        words.extend(extra.map(|(old, new)| (old.to_string(), new.to_string())));
        for (old, new) in &words {
            file.text = file.text.edited(&replace_word(&file.text, old, new));
        }
        let entries = initial_cluster(spec).into_iter();
        let entries = Vec::from_iter(entries.map(|(name, url)| format!("{name}={url}")));
        let identity = [
            ("name", new.etcd_name().to_owned()),
            ("advertise-client-urls", spec.client_url(new).to_string()),
            (
                "initial-advertise-peer-urls",
                spec.peer_url(new).to_string(),
            ),
            ("initial-cluster", entries.join(",")),
            ("initial-cluster-state", "existing".to_owned()),
        ];
        let changes = identity.map(|(flag, value)| (flag.to_owned(), Some(value)));
        let edited = pod_with(&file.text, &FlagChanges::from_iter(changes));
        file.text = file.text.edited(&edited.map_err(unusable)?);
    }
    let setup = EtcdSetup::of_manifest(file.path.clone(), &file.text).ok_or_else(no_pod)?;
    let is_lost = own_file(&spec.node(member), &file.path)?.is_none();
    Ok((setup, Vec::from_iter(is_lost.then_some(file))))
}

/// Returns a file that the host still has. A link to `/dev/null` reads as empty, but is not lost.
fn own_file(node: &Node, path: &Path) -> Result<Option<ServiceFile>, FileError> {
    if stat::is_empty_file(node.path(path))? {
        return Ok(None);
    }
    service_file(node, path)
}

/// Returns the service that these files would be on a host.
fn compose(spec: &Cluster, node: &Node, files: &[ServiceFile]) -> Result<EtcdService, Failure> {
    let unit = spec.etcd.service.unit.file_name().unwrap_or_default();
    let mut etcd = EtcdService {
        service: service_among(files, &specifiers(node, &unit.to_string_lossy(), files)?),
        config: None,
    };
    if etcd.is_behind_script() {
        etcd.service.set_script_arguments(None);
    }
    let config = etcd.config_path();
    etcd.config = files
        .iter()
        .find(|it| Some(&it.path) == config.as_ref())
        .cloned();
    Ok(etcd)
}

fn service(
    spec: &Cluster,
    member: &MemberSpec,
    model: &Model<'_>,
) -> Result<(EtcdSetup, Vec<ServiceFile>), Failure> {
    let mut wanted = compose(spec, &spec.node(member), &model.files)?;
    if model.member.name != member.name {
        wanted = adapted(spec, member, model.member, wanted)?;
    }
    let mut lost = Vec::new();
    for file in wanted.files() {
        if !file.text.is_empty() && own_file(&spec.node(member), &file.path)?.is_none() {
            // The unit comes last, so that a killed run leaves none without the files that it names.
            lost.insert(0, file.clone());
        }
    }
    // A drop-in that has outlived its unit takes effect again, and may change anything.
    let host = PlannedFiles {
        node: &spec.node(member),
        planned: &lost,
    };
    let found = etcd_service::find_planned(host, &spec.etcd.service.unit)?;
    let found = found.ok_or_else(|| unusable("its unit is masked"))?;
    if let Some(path) = found.missing_files.first() {
        return Err(unusable(format!("they name {path}, which does not exist")));
    }
    found.etcd.settings().map_err(unusable)?;
    Ok((EtcdSetup::of_service(found.path, found.etcd), lost))
}

fn adapted(
    spec: &Cluster,
    member: &MemberSpec,
    peer: &MemberSpec,
    service: EtcdService,
) -> Result<EtcdService, Failure> {
    let mut config = unit_config(spec, member, initial_cluster(spec), ClusterState::Existing);
    if let Some(ca) = EtcdSetup::of_service(PathBuf::new(), service.clone()).separate_peer_ca() {
        ca.clone_into(&mut config.etcd.pki.peer_trusted_ca);
    }
    let copy = copied(spec, &(peer, service), member, None)?;
    let mut copy = copy.for_member(&config.etcd).map_err(unusable)?;
    // etcdha recognizes its own units by the member's name in them.
    if let Some(unit) = copy.service.unit_files.first_mut()
        && is_unit_of(&unit.text, &peer.name)
    {
        unit.text = render_unit(&config).map_err(unusable)?.unit.into();
    }
    Ok(copy)
}
