//! Plans what hosts lack of the packages.

use std::ffi::OsStr;
use std::path::Path;

use etcdha_formats::packages::{ImageArchive, Index, image_name};
use etcdha_inventory::node_setup::{
    KUBELET_UNIT, PACKAGE_PLACES, PackageHost, RUNTIME_UNIT, Runtime,
};
use etcdha_model::request::SetupRequest;
use etcdha_model::{Refusal, RefusalId, advice, bytes, counted};
use etcdha_steps::{Action, EnableUnit, FileToInstall, ImportImages, InstallFiles, Plan};

use super::{COMMAND, interleave};

/// containerd keeps an image's layers, and unpacks them to about three times their size.
const IMAGE_GROWTH: u64 = 4;

/// Files that are installed together or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Runtime,
    Kubernetes,
    Other,
}

impl Part {
    fn of(path: &Path) -> Self {
        let has = |prefixes: &[&str]| {
            let mut names = path.iter().map(OsStr::to_string_lossy);
            names.any(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)))
        };
        let is_named = |name: &&str| path.ends_with(name);
        if has(&["kubelet", "kubeadm"]) {
            Self::Kubernetes
        } else if has(&["containerd"]) || ["ctr", "runc", "crun"].iter().any(is_named) {
            Self::Runtime
        } else {
            Self::Other
        }
    }

    /// Its name in a plan, and its programs that are seen to run.
    fn describe(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Self::Runtime => ("containerd", &["containerd", "runc", "crun"]),
            Self::Kubernetes => ("kubeadm and the kubelet", &["kubelet"]),
            Self::Other => ("tools and plugins", &[]),
        }
    }

    fn is_in_use(self, host: &PackageHost) -> bool {
        match (self, &host.runtime) {
            (Self::Runtime, Runtime::Running(_) | Runtime::Other(_)) => true,
            (Self::Runtime, Runtime::Missing) => false,
            // Pods outlive a containerd that is stopped.
            _ => host.is_in_use,
        }
    }
}

/// Plans the installation. The hosts don't wait for each other. The notes name what differs and
/// stays because it is in use.
///
/// # Errors
/// A [`Refusal`]: `packages-unfit`, `program-shadowed`, `file-masked`, `disk-space`.
pub fn plan(index: &Index, hosts: &[PackageHost]) -> Result<Plan, Refusal> {
    let mut notes = Vec::new();
    let mut stages_by_host = Vec::new();
    for host in hosts {
        ensure_fit(index, host)?;
        let parts = [Part::Runtime, Part::Kubernetes, Part::Other];
        let installs = parts.map(|part| install(index, host, part, &mut notes));
        let import = import(index, host);
        ensure_writable(host, &installs)?;
        ensure_space(host, &installs, import.as_ref())?;
        let installs = installs.map(|it| it.map(Action::InstallFiles));
        let has_containerd = match host.runtime {
            Runtime::Missing => has_runtime(index),
            Runtime::Stopped => true,
            // Without a unit, something else has started it.
            Runtime::Running(_) => host.units.contains_key(RUNTIME_UNIT),
            Runtime::Other(_) => false,
        };
        let has_kubelet = !host.is_in_use || host.units.contains_key(KUBELET_UNIT);
        let is_stopped = !matches!(host.runtime, Runtime::Running(_));
        let stages = installs.into_iter().chain([
            enable(host, KUBELET_UNIT, has_kubelet, false)?,
            enable(host, RUNTIME_UNIT, has_containerd, is_stopped)?,
            import.map(Action::ImportImages),
        ]);
        stages_by_host.push((&host.name, stages.map(Vec::from_iter).collect()));
    }
    let (release, entries) = (&index.kubernetes, index.entries().count());
    Ok(Plan {
        command: COMMAND.into(),
        headline: format!(
            "install Kubernetes {release} on {}",
            counted(hosts.len(), "host")
        ),
        steps: interleave(stages_by_host),
        checked: vec![format!(
            "the packages' {entries} files with Kubernetes {release} for {}",
            index.architecture
        )],
        notes,
        ..Plan::default()
    })
}

/// Refuses images that neither the packages nor the host have. Packages without any image are taken
/// to be for hosts that reach a registry.
pub(crate) fn ensure_images(
    index: &Index,
    host: &PackageHost,
    needed: &[String],
) -> Result<(), Refusal> {
    let host_may_have = |name: &String| match &host.runtime {
        Runtime::Missing => false,
        Runtime::Running(images) => images.contains(name),
        Runtime::Stopped | Runtime::Other(_) => true,
    };
    let is_there = |name: &String| {
        host_may_have(name)
            || index
                .images
                .iter()
                .any(|archive| archive.names.contains(name))
    };
    let needed = needed.iter().filter_map(|it| image_name(it));
    let missing: Vec<_> = needed.filter(|name| !is_there(name)).collect();
    if missing.is_empty() || index.images.is_empty() {
        return Ok(());
    }
    let (name, missing) = (&host.name, missing.join("\n"));
    let what = format!("neither {name} nor the packages have these images:\n{missing}");
    let fix = advice!(
        "correct the versions in the cluster file, or add each to the packages: {}",
        SetupRequest::MakePackagesWithImage
    );
    Err(Refusal::new(RefusalId::ImageMissing, what, fix))
}

fn ensure_fit(index: &Index, host: &PackageHost) -> Result<(), Refusal> {
    let name = &host.name;
    let unfit = |what, fix: &str| Err(Refusal::new(RefusalId::PackagesUnfit, what, fix));
    if host.architecture != index.architecture {
        let (found, expected) = (host.architecture, &index.architecture);
        let what = format!("{name} is {found}, and the packages are for {expected}");
        return unfit(what, &format!("make packages from a host that is {found}"));
    }
    match host.runtime {
        Runtime::Other(runtime) if !index.images.is_empty() => {
            let what = format!("{name} runs {runtime}, and the images need containerd's ctr");
            return unfit(
                what,
                "stop that runtime, or prepare this host without packages",
            );
        }
        Runtime::Missing if !has_runtime(index) => {
            let what = format!("neither {name} nor the packages have containerd");
            return unfit(what, "install containerd there, or add it to the packages");
        }
        _ => {}
    }
    let mut shadowing = host.shadowing.iter();
    match shadowing.find(|path| !Part::of(path).is_in_use(host)) {
        Some(path) => Err(Refusal::new(
            RefusalId::ProgramShadowed,
            format!(
                "{name}: {} would be run in the place of the packages' own",
                path.display()
            ),
            "remove that file",
        )),
        None => Ok(()),
    }
}

fn install(
    index: &Index,
    host: &PackageHost,
    part: Part,
    notes: &mut Vec<String>,
) -> Option<InstallFiles> {
    let (what, programs) = part.describe();
    let own = index
        .files
        .iter()
        .filter(|file| Part::of(&file.path) == part);
    let differing = own.filter_map(|file| {
        let replaces = host.files.get(&file.path).cloned();
        let differs = replaces.as_ref().is_none_or(|it| it.0 != file.sha256);
        let file = file.clone();
        differs.then_some(FileToInstall { file, replaces })
    });
    // Even a new drop-in would change what is in use. A new tool changes nothing.
    let is_kept =
        |it: &FileToInstall| part.is_in_use(host) && (part != Part::Other || it.replaces.is_some());
    let (kept, files): (Vec<_>, Vec<_>) = differing.partition(is_kept);
    if let Some(first) = kept.first() {
        let more = match kept.len() - 1 {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        notes.push(format!(
            "{} keeps what it uses, and does not get the packages' {what}: {}{more}.",
            host.name,
            first.file.path.display()
        ));
    }
    let programs = programs.iter().filter_map(|name| index.file(name));
    (!files.is_empty()).then(|| InstallFiles {
        what: what.to_owned(),
        files,
        programs: programs.map(|file| file.path.clone()).collect(),
        is_in_use: host.is_in_use,
    })
}

fn enable(
    host: &PackageHost,
    unit: &str,
    is_wanted: bool,
    start: bool,
) -> Result<Option<Action>, Refusal> {
    let state = host.units.get(unit).map_or("", String::as_str);
    if is_wanted && state.starts_with("masked") {
        let what = format!("{}: {unit} is masked", host.name);
        let fix = format!("on {}: systemctl unmask {unit}", host.name);
        return Err(Refusal::new(RefusalId::FileMasked, what, fix));
    }
    // The other states, such as `static`, are those of units that can't be enabled.
    let enable = matches!(state, "" | "disabled" | "linked" | "enabled-runtime");
    Ok((is_wanted && (enable || start)).then(|| {
        Action::EnableUnit(EnableUnit {
            unit: unit.to_owned(),
            enable,
            start,
            is_in_use: host.is_in_use,
        })
    }))
}

fn import(index: &Index, host: &PackageHost) -> Option<ImportImages> {
    let is_missing = |archive: &&ImageArchive| match &host.runtime {
        Runtime::Running(images) => archive.names.iter().any(|name| !images.contains(name)),
        _ => true,
    };
    let archives: Vec<_> = index.images.iter().filter(is_missing).cloned().collect();
    (!archives.is_empty()).then(|| ImportImages {
        archives,
        platform: Some(format!("linux/{}", index.architecture)),
    })
}

fn ensure_writable(host: &PackageHost, installs: &[Option<InstallFiles>]) -> Result<(), Refusal> {
    let files = installs.iter().flatten().flat_map(|install| &install.files);
    let mut directories = files.filter_map(|new| new.file.path.parent());
    let is_read_only = |directory: &&Path| host.read_only.iter().any(|found| found == directory);
    let Some(directory) = directories.find(is_read_only) else {
        return Ok(());
    };
    let what = format!(
        "{}: the packages have files for {}, which is read-only",
        host.name,
        directory.display()
    );
    let fix = "make the packages from a host of the same distribution, or mount that read-write";
    Err(Refusal::new(RefusalId::PackagesUnfit, what, fix))
}

fn ensure_space(
    host: &PackageHost,
    installs: &[Option<InstallFiles>],
    import: Option<&ImportImages>,
) -> Result<(), Refusal> {
    let files = installs.iter().flatten().map(InstallFiles::size).sum();
    let images = import.map_or(0, |it| it.size() * IMAGE_GROWTH);
    let needed = if host.shares_space {
        [files + images, 0]
    } else {
        [files, images]
    };
    for ((place, free), needed) in PACKAGE_PLACES.into_iter().zip(host.free).zip(needed) {
        if free < needed {
            let (name, free, needed) = (&host.name, bytes(free), bytes(needed));
            let what = format!("{name}: {place} has {free} free, and the packages need {needed}");
            return Err(Refusal::new(
                RefusalId::DiskSpace,
                what,
                "free some space there",
            ));
        }
    }
    Ok(())
}

/// Returns true if the packages bring containerd.
pub fn has_runtime(index: &Index) -> bool {
    index.file("containerd").is_some()
}

#[cfg(test)]
mod tests;
