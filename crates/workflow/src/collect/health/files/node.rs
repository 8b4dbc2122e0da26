//! The files of the container runtime and of the kubelet.

use std::path::Path;
use std::time::Duration;

use etcdha_host::containerd;
use etcdha_host::files::FileError;
use etcdha_host::node::FoundService;
use etcdha_inventory::backup_files::KUBELET_FLAGS;
use etcdha_inventory::needed_files::kubelet::{
    CLIENT_CERTIFICATE, CONFIG, SELF_SIGNED, SERVING_CERTIFICATE,
};
use etcdha_inventory::needed_files::{Damage, FileKind, Need, NeededFile};
use etcdha_inventory::programs::KUBELET;
use etcdha_manifest::kubeadm::component::flag_values;

use super::{CONTAINERD_CONFIG, Listing};
use crate::collect::health::contents;

/// A kubelet's flags that would be wrong on another node.
const OWN_KUBELET_FLAGS: [&str; 5] = [
    "node-ip",
    "hostname-override",
    "provider-id",
    "node-labels",
    "register-with-taints",
];

impl Listing<'_> {
    pub(super) fn add_containerd(&mut self) -> Result<(), FileError> {
        let program = "containerd";
        self.add_packaged_service(program)?;
        let is_sound = self.files.iter().all(|file| file.damage.is_none());
        let host = self.subject.node.host.clone();
        let file = NeededFile::new(CONTAINERD_CONFIG, program, FileKind::CommonSettings);
        let mut may_be_cut = false;
        self.add_text(file, |bytes| {
            may_be_cut = !bytes.ends_with(b"\n");
            let timeout = Duration::from_secs(10);
            let dump =
                is_sound.then(|| host.query(program, &["config", "dump"], timeout).ok())??;
            let why = dump.text.lines().last().unwrap_or_default();
            dump.code
                .is_some_and(|code| code != 0)
                .then(|| contents::unusable(bytes, why))
        })?;
        // containerd starts with its defaults for whatever the file lacks, so that alone is no damage.
        let has_lost_settings = || is_sound && lacks_sandbox_image(&host);
        if let Some(file) = self
            .files
            .last_mut()
            .filter(|it| it.path == Path::new(CONTAINERD_CONFIG))
        {
            match file.damage {
                Some(Damage::Missing | Damage::Empty) if !has_lost_settings() => {
                    self.files.pop();
                }
                None if may_be_cut && has_lost_settings() => file.damage = Some(Damage::CutShort),
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn add_kubelet(&mut self) -> Result<(), FileError> {
        let service = &self.needed.kubelet;
        self.add_package(KUBELET, service.as_ref())?;
        let command = service
            .as_ref()
            .map(|it| it.service.command())
            .unwrap_or_default();
        let flags = flag_values(command.iter().skip(1).map(String::as_str));
        let flag = |name: &str| flags.get(name).and_then(|values| values.last());
        if let Some(service) = service.as_ref().filter(|_| flag("kubeconfig").is_none()) {
            self.blame_drop_in(service);
        }
        let running = self.subject.node.processes(KUBELET)?;
        // The unit does without this file, but the kubelet would start again without its flags.
        let loses_flags = running.iter().any(|it| it.argv.len() > command.len());
        let mut named = service.iter().flat_map(|it| &it.service.file_patterns);
        if loses_flags && named.any(|it| it.ends_with(KUBELET_FLAGS)) {
            self.add_text(
                NeededFile::new(KUBELET_FLAGS, KUBELET, FileKind::CommonSettings),
                contents::of_variables,
            )?;
        }
        let all_flags = command.iter().chain(running.iter().flat_map(|it| &it.argv));
        if flag_values(all_flags.map(String::as_str))
            .keys()
            .any(|it| OWN_KUBELET_FLAGS.contains(&it.as_str()))
        {
            for file in self.files.iter_mut().filter(|it| it.program == KUBELET) {
                if file.kind == FileKind::CommonSettings && !file.path.starts_with("/usr/lib") {
                    file.kind = FileKind::OwnSettings;
                }
            }
        }

        let needs_static_pods = !self.subject.member.is_worker()
            && flag("pod-manifest-path").is_none()
            && flag("config-dir").is_none();
        for file in self.needed.list.named_by(KUBELET, CONFIG) {
            if file.is_required() || self.exists(KUBELET_FLAGS)? {
                self.add_text(file.clone(), |bytes| {
                    contents::of_kubelet_configuration(bytes, needs_static_pods)
                })?;
            }
        }
        self.add_files_of_kubelet()
    }

    fn add_files_of_kubelet(&mut self) -> Result<(), FileError> {
        let list = &self.needed.list;
        // The kubelet makes this pair again if both files are gone, and exits if only one is.
        let mut has_half_of_pair = false;
        for file in list.named_by(KUBELET, SELF_SIGNED) {
            has_half_of_pair = has_half_of_pair || self.exists(&file.path)?;
        }
        for file in list.read_by(KUBELET) {
            let is_needed = match file.usage.setting.as_str() {
                SELF_SIGNED => has_half_of_pair,
                CLIENT_CERTIFICATE => self.exists(&file.path)?,
                // The kubelet asks the cluster for another one.
                SERVING_CERTIFICATE => false,
                // A kubelet that has joined needs its credentials, even if its settings are lost.
                _ => file.kind.is_credential() || file.usage.need == Need::Presence,
            };
            if is_needed {
                self.add_needed(file)?;
            }
        }
        Ok(())
    }

    /// Without kubeadm's drop-in, a kubelet starts with no configuration and joins no cluster.
    fn blame_drop_in(&mut self, service: &FoundService) {
        let name = "10-kubeadm.conf";
        if let Some(file) = self.files.iter_mut().find(|file| file.path.ends_with(name)) {
            file.damage.get_or_insert(Damage::CutShort);
        } else if self.files.iter().all(|file| file.damage.is_none()) {
            let path = service.path.with_extension("service.d").join(name);
            let file = NeededFile::new(path, KUBELET, FileKind::CommonSettings);
            self.files.push(NeededFile {
                damage: Some(Damage::Missing),
                ..file
            });
        }
    }
}

/// Returns true if containerd's configuration names another sandbox image than its pods have used.
fn lacks_sandbox_image(host: &etcdha_host::Host) -> bool {
    // Some releases dump nothing if the file is missing.
    let settings = containerd::settings(host).or_else(|_| containerd::default_settings(host));
    let (Ok(settings), Ok(images)) = (settings, containerd::images(host)) else {
        return false;
    };
    let has_one = images.iter().any(|image| image.contains("/pause:"));
    has_one
        && settings
            .sandbox_images
            .iter()
            .any(|image| !images.contains(image))
}
