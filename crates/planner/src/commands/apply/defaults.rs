//! The settings that etcdha chooses if the cluster file lacks them, and their edit of that file.

use std::net::IpAddr;
use std::path::Path;

use etcdha_inventory::node_setup::FoundFile;
use etcdha_manifest::EtcdSettings;
use etcdha_manifest::cluster_file_edit::{
    with_accepted_codes, with_ca, with_extra_args, with_scalar, with_setting,
};
use etcdha_manifest::etcd_release::settings_of;
use etcdha_model::{
    CaFiles, ClusterSpec, Endpoint, EtcdVersion, ExtraArg, FileText, PlaneChoice, Refusal,
    RefusalId,
};
use etcdha_steps::{FileExpectation, WriteFile};

/// What the file lacks.
#[derive(Default)]
pub struct Defaults {
    /// The endpoint and its virtual address.
    pub endpoint: Option<(Endpoint, IpAddr)>,
    /// Where etcd's CA is going to be, as the file names it.
    pub ca: Option<CaFiles>,
    /// The status codes that the front ends' checks have to accept.
    pub accept: Option<Vec<u16>>,
    /// True if the front end has to balance with nftables, because kube-proxy would empty IPVS.
    pub uses_nftables: bool,
    /// The release of the program with which a new etcd starts.
    pub release: Option<EtcdVersion>,
    /// Flags that `etcd.extraArgs` lacks.
    pub settings: EtcdSettings,
}

/// The answer of an apiserver that refuses anonymous requests.
pub const UNAUTHORIZED: u16 = 401;

/// Returns true if the front end must not choose its plane by itself. In the mode `nftables`,
/// kube-proxy deletes all of IPVS at each of its starts, whatever its `excludeCIDRs` are.
pub fn needs_nftables(spec: &ClusterSpec, proxy_mode: Option<&str>) -> bool {
    spec.frontend.plane == PlaneChoice::Auto && proxy_mode == Some("nftables")
}

impl Defaults {
    pub fn of_settings(settings: EtcdSettings) -> Self {
        Self {
            settings,
            ..Self::default()
        }
    }

    pub fn is_empty(&self) -> bool {
        self.endpoint.is_none()
            && self.ca.is_none()
            && self.accept.is_none()
            && !self.uses_nftables
            && self.release.is_none()
            && self.settings.is_empty()
    }

    /// Returns the step that writes them into the cluster file at `path`.
    ///
    /// # Errors
    /// The file can't be edited without changing anything else.
    pub fn edit_of(&self, path: &Path, file: &FoundFile) -> Result<WriteFile, Refusal> {
        let mut names = Vec::new();
        let mut fixes = Vec::new();
        if let Some((endpoint, vip)) = &self.endpoint {
            names.push(format!("the endpoint {endpoint}"));
            fixes.push(format!(
                "apiserver.controlPlaneEndpoint: {endpoint}, frontend.vip: {vip}"
            ));
        }
        if let Some(CaFiles { cert, key }) = &self.ca {
            names.push("pki.ca".to_owned());
            fixes.push(format!(
                "pki.ca: {{cert: {}, key: {}}}",
                cert.display(),
                key.display()
            ));
        }
        if let Some(codes) = &self.accept {
            names.push("frontend.accept".to_owned());
            fixes.push(format!("frontend.accept: {codes:?}"));
        }
        if self.uses_nftables {
            names.push("frontend.plane".to_owned());
            fixes.push("frontend.plane: nft".to_owned());
        }
        if let Some(release) = &self.release {
            names.push(format!("etcd.version {release}"));
            fixes.push(format!("etcd.version: {release}"));
        }
        if !self.settings.is_empty() {
            let flags = self.settings.keys().map(|flag| format!("--{flag}"));
            names.push(Vec::from_iter(flags).join(", "));
            let item = |(flag, value)| format!("{{name: {flag}, value: {value:?}}}");
            let items = Vec::from_iter(self.settings.iter().map(item)).join(", ");
            fixes.push(format!("{items} in the list etcd.extraArgs"));
        }
        let names = names.join(" and ");
        let before = FileText::from(file.bytes.clone());
        let text = self.edited(&before).ok_or_else(|| {
            let what = format!("{names} can't be added to {}", path.display());
            Refusal::new(
                RefusalId::EndpointByHand,
                what,
                format!("set {}", fixes.join(", ")),
            )
        })?;
        Ok(WriteFile {
            what: format!("{names} to the cluster file"),
            path: path.to_owned(),
            mode: file.mode,
            contents: before.edited(&text),
            expect: FileExpectation::of(&file.bytes),
            starts: None,
        })
    }

    /// Returns `None` if the text can't be edited without changing anything else.
    pub fn edited(&self, text: &str) -> Option<String> {
        let (mut wanted, mut text) = (ClusterSpec::parse(text).ok()?.spec, text.to_owned());
        self.set(&mut wanted);
        if let Some((endpoint, vip)) = &self.endpoint {
            text = with_setting(
                &text,
                "apiserver",
                "controlPlaneEndpoint",
                &endpoint.to_string(),
            )?;
            text = with_setting(&text, "frontend", "vip", &vip.to_string())?;
        }
        if let Some(ca) = &self.ca {
            text = with_ca(&text, ca.cert.to_str()?, ca.key.to_str()?)?;
        }
        if let Some(codes) = &self.accept {
            text = with_accepted_codes(&text, codes)?;
        }
        if self.uses_nftables {
            text = with_setting(&text, "frontend", "plane", PlaneChoice::Nft.as_str())?;
        }
        if let Some(release) = &self.release {
            text = with_scalar(&text, Some("etcd"), "version", Some(&release.to_string()))?;
        }
        if !self.settings.is_empty() {
            text = with_extra_args(&text, &settings_of(&wanted.etcd.extra_args))?;
        }
        let mut found = ClusterSpec::parse(&text).ok()?.spec;
        // The edit may put the flags in another order.
        for spec in [&mut found, &mut wanted] {
            spec.etcd.extra_args.sort_by(|a, b| a.name.cmp(&b.name));
        }
        (found == wanted).then_some(text)
    }

    pub fn set(&self, spec: &mut ClusterSpec) {
        if let Some((endpoint, vip)) = &self.endpoint {
            spec.apiserver.control_plane_endpoint = Some(endpoint.clone());
            spec.frontend.vip = Some(*vip);
        }
        if let Some(ca) = &self.ca {
            spec.pki.ca = Some(ca.clone());
        }
        if let Some(codes) = &self.accept {
            spec.frontend.accept.clone_from(codes);
        }
        if self.uses_nftables {
            spec.frontend.plane = PlaneChoice::Nft;
        }
        if let Some(release) = &self.release {
            let has_default_image = spec.etcd.image == spec.default_etcd_image();
            spec.etcd.version = release.clone();
            if has_default_image {
                spec.etcd.image = spec.default_etcd_image();
            }
        }
        let added = self.settings.clone().into_iter();
        let added = added.map(|(name, value)| ExtraArg { name, value });
        spec.etcd.extra_args.extend(added);
    }
}
#[cfg(test)]
mod tests {
    use etcdha_inventory::nodes::NameUse;

    use super::*;
    use crate::commands::apply::endpoint::default_endpoint;

    #[test]
    fn the_defaults_can_be_added_to_a_generated_file() {
        let generated = ClusterSpec::parse(etcdha_examples::MASTERS_AND_WORKER)
            .unwrap()
            .spec;
        let defaults = Defaults {
            endpoint: default_endpoint(&generated, NameUse::Shared),
            ca: Some(CaFiles {
                cert: "m1:/a,b/ca.crt".into(),
                key: "m1:/ca.key".into(),
            }),
            accept: Some(vec![401]),
            uses_nftables: true,
            release: Some(EtcdVersion::new(3, 6, 4)),
            settings: [("max-wals".to_owned(), "7".to_owned())].into(),
        };
        let before = generated.render();
        let after = defaults.edited(&before).unwrap();
        assert_eq!(after.lines().count(), before.lines().count() + 6);
        // The file of `discover` lacks the sections, too.
        assert!(defaults.edited(&generated.render_short()).is_some());
    }

    #[test]
    fn a_file_from_windows_is_completed_in_its_own_encoding() {
        let defaults = Defaults::of_settings([("max-wals".to_owned(), "7".to_owned())].into());
        let before = etcdha_examples::MASTERS_AND_WORKER;
        let after = defaults.edited(before).unwrap();
        let in_utf16 = |text: &str| {
            let marked = format!("\u{feff}{text}");
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect()
        };
        let with_comment = |text: &str| [b"# B\xfcro\n", text.as_bytes()].concat();
        for save in [in_utf16, with_comment] as [fn(&str) -> Vec<u8>; 2] {
            let (bytes, mode) = (save(before), 0o644);
            let write = defaults.edit_of(Path::new("etcdha.yaml"), &FoundFile { bytes, mode });
            assert_eq!(write.unwrap().contents.into_bytes(), save(&after));
        }
    }
}
