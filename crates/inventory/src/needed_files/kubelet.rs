//! The files that a kubelet's unit and its configuration name.

use std::path::{Path, PathBuf};

use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::{FlagValues, flag_values};
use etcdha_model::systemd::Service;

use super::kubeadm::NODE_CA;
use super::{FileKind, Need, NeededFile, NeededFiles, Sharing, Trust};
use crate::backup_files::{KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG};
use crate::programs::KUBELET;

// The settings by which commands ask for a file of the kubelet.
pub const CONFIG: &str = "config";
pub const KUBECONFIG: &str = "kubeconfig";
pub const CLIENT_CA: &str = "client-ca-file";
pub const CLIENT_CERTIFICATE: &str = "rotateCertificates";
pub const SERVING_CERTIFICATE: &str = "serverTLSBootstrap";
/// It stands for the pair that the kubelet signs for itself if it is given none.
pub const SELF_SIGNED: &str = "cert-dir";
pub(super) const KUBEADM_FLAGS: &str = "KUBELET_KUBEADM_ARGS";
pub(super) const EXTRA_FLAGS: &str = "KUBELET_EXTRA_ARGS";

/// Where a kubelet keeps the certificates that it gets by itself, unless `--cert-dir` says otherwise.
const CERTIFICATE_DIR: &str = "/var/lib/kubelet/pki";

/// Returns true for a file in which a kubelet keeps a certificate that it gets by itself.
pub fn is_kubelets_own(path: &Path) -> bool {
    let names = ["kubelet-client-current.pem", "kubelet-server-current.pem"];
    path.starts_with(CERTIFICATE_DIR) || names.iter().any(|name| path.ends_with(name))
}

/// What a kubelet starts with.
pub struct KubeletSettings<'a> {
    service: &'a Service,
    flags: FlagValues,
    /// The contents of [`Self::config_path`].
    pub configuration: KubeletConfiguration,
}

impl<'a> KubeletSettings<'a> {
    pub fn of(service: &'a Service) -> Self {
        Self {
            service,
            flags: flag_values(service.command().iter().skip(1).map(String::as_str)),
            configuration: KubeletConfiguration::default(),
        }
    }

    pub fn config_path(&self) -> PathBuf {
        self.flag(CONFIG).unwrap_or_else(|| KUBELET_CONFIG.into())
    }

    fn flag(&self, name: &str) -> Option<PathBuf> {
        let value = self.flags.get(name)?.last().filter(|it| !it.is_empty())?;
        // systemd starts it in the root directory.
        Some(Path::new("/").join(value))
    }

    /// A flag takes precedence over its field, whose path is relative to the configuration file.
    fn flag_or_field(&self, flag: &str, field: &[&str]) -> Option<PathBuf> {
        let of_field = || {
            let (first, rest) = field.split_first()?;
            let outer = self.configuration.fields.get(*first)?;
            let value = rest.iter().fold(outer, |value, name| &value[name]);
            let value = value.as_str().filter(|it| !it.is_empty())?;
            Some(self.config_path().parent()?.join(value))
        };
        self.flag(flag).or_else(of_field)
    }
}

impl NeededFiles {
    pub fn add_kubelet(&mut self, settings: &KubeletSettings<'_>) {
        self.add_kubelet_setting(
            CONFIG,
            settings.flag(CONFIG),
            &FileKind::CommonSettings,
            |_| {},
        );
        // kubeadm merges this file into the configuration. The kubelet itself does not read it.
        self.push(NeededFile::new(
            KUBELET_INSTANCE_CONFIG,
            KUBELET,
            FileKind::OwnSettings,
        ));
        for variable in [KUBEADM_FLAGS, EXTRA_FLAGS] {
            // The last file that sets a variable counts.
            let mut files = settings.service.files.iter();
            let setting = files.rfind(|file| {
                let mut lines = file.text.lines();
                lines.any(|line| line.trim_start().starts_with(variable))
            });
            let path = setting.map(|file| file.path.clone());
            self.add_kubelet_setting(variable, path, &FileKind::CommonSettings, |file| {
                file.usage.need = Need::Optional;
            });
        }
        let client_ca =
            settings.flag_or_field(CLIENT_CA, &["authentication", "x509", "clientCAFile"]);
        self.add_kubelet_setting(CLIENT_CA, client_ca, &FileKind::Authority, |file| {
            file.trust = Some(Trust::Kubernetes);
            file.usage.sharing = if file.path == Path::new(NODE_CA) {
                Sharing::Issued
            } else {
                Sharing::IfMissing
            };
        });
        self.add_kubelet_setting(
            KUBECONFIG,
            settings.flag(KUBECONFIG),
            &FileKind::Kubeconfig,
            |file| {
                file.trust = Some(Trust::Kubernetes);
                if file.path == Path::new(etcdha_steps::KUBELET_CONF) {
                    file.usage.sharing = Sharing::Issued;
                }
            },
        );
        let providers = "image-credential-provider-config";
        self.add_kubelet_setting(
            providers,
            settings.flag(providers),
            &FileKind::CommonSettings,
            |file| {
                file.usage.need = Need::Presence;
            },
        );
        self.add_kubelet_certificates(settings);
    }

    /// Adds the file of a setting, or else the files that kubeadm would give it.
    fn add_kubelet_setting(
        &mut self,
        setting: &str,
        named: Option<PathBuf>,
        kind: &FileKind,
        adjust: impl Fn(&mut NeededFile),
    ) {
        let is_assumed = named.is_none();
        let usual = self.usual_paths(KUBELET).into_iter();
        let usual = usual.filter(|(own, _)| *own == setting && is_assumed);
        for path in named.into_iter().chain(usual.map(|(_, path)| path)) {
            let mut file = NeededFile::named_by(path, KUBELET, setting, kind.clone());
            file.usage.is_assumed = is_assumed;
            if !is_assumed {
                file.usage.need = Need::Content;
            }
            adjust(&mut file);
            self.push(file);
        }
    }

    fn add_kubelet_certificates(&mut self, settings: &KubeletSettings<'_>) {
        let directory = settings.flag("cert-dir");
        let directory = directory.unwrap_or_else(|| CERTIFICATE_DIR.into());
        let made_by_kubelet = |name: &str, setting: &str, kind| {
            let mut file = NeededFile::named_by(directory.join(name), KUBELET, setting, kind);
            file.usage.sharing = Sharing::Issued;
            file
        };
        for (name, setting) in [
            ("kubelet-client-current.pem", CLIENT_CERTIFICATE),
            ("kubelet-server-current.pem", SERVING_CERTIFICATE),
        ] {
            let mut file = made_by_kubelet(name, setting, FileKind::CertificateWithKey);
            file.trust = Some(Trust::Kubernetes);
            self.push(file);
        }
        let [certificate_flag, key_flag] = ["tls-cert-file", "tls-private-key-file"];
        let certificate = settings.flag_or_field(certificate_flag, &["tlsCertFile"]);
        let key = settings.flag_or_field(key_flag, &["tlsPrivateKeyFile"]);
        let bootstraps = settings.configuration.fields.get(SERVING_CERTIFICATE);
        if let Some(certificate) = certificate {
            let kind = FileKind::PrivateKey(certificate.clone());
            self.add_kubelet_setting(
                certificate_flag,
                Some(certificate),
                &FileKind::Certificate,
                |_| {},
            );
            self.add_kubelet_setting(key_flag, key, &kind, |_| {});
        } else if bootstraps.is_none_or(|it| *it != true) {
            let certificate = made_by_kubelet("kubelet.crt", SELF_SIGNED, FileKind::Certificate);
            let kind = FileKind::PrivateKey(certificate.path.clone());
            self.push(certificate);
            self.push(made_by_kubelet("kubelet.key", SELF_SIGNED, kind));
        }
    }
}
