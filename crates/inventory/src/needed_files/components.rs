//! The files that the flags of the apiserver, the controller manager and the scheduler name.

use std::path::PathBuf;

use etcdha_manifest::flags::Program;
use etcdha_manifest::kubeadm::component::{
    CONFIGURATION_FLAGS, Component, ComponentPod, NamedFile, Provider,
};
use etcdha_manifest::pod::{PathInPod, StaticPod};

use super::{FileKind, Need, NeededFile, NeededFiles, Sharing, Trust};

/// What a flag names.
#[derive(Clone, Copy)]
enum Meaning {
    Authority(Option<Trust>),
    Certificate(Trust),
    /// The keys that verify tokens.
    PublicKeys,
    /// Its public half is in the file of this other flag.
    KeyOf(&'static str),
    Kubeconfig,
}

/// The flags that name certificates and keys, the CAs first. Those without a purpose may as well
/// belong to a CA outside the cluster.
const CREDENTIAL_FLAGS: [(&str, Meaning); 21] = {
    use Meaning::{Authority, Certificate, KeyOf, Kubeconfig, PublicKeys};
    use Trust::{Etcd, FrontProxy, Kubernetes};
    [
        ("client-ca-file", Authority(Some(Kubernetes))),
        ("cluster-signing-cert-file", Authority(Some(Kubernetes))),
        ("requestheader-client-ca-file", Authority(Some(FrontProxy))),
        ("etcd-cafile", Authority(Some(Etcd))),
        ("root-ca-file", Authority(None)),
        ("kubelet-certificate-authority", Authority(None)),
        (
            "cluster-signing-key-file",
            KeyOf("cluster-signing-cert-file"),
        ),
        ("kubeconfig", Kubeconfig),
        ("authentication-kubeconfig", Kubeconfig),
        ("authorization-kubeconfig", Kubeconfig),
        (SERVING_FLAG, Certificate(Kubernetes)),
        ("tls-private-key-file", KeyOf(SERVING_FLAG)),
        ("kubelet-client-certificate", Certificate(Kubernetes)),
        ("kubelet-client-key", KeyOf("kubelet-client-certificate")),
        ("proxy-client-cert-file", Certificate(FrontProxy)),
        ("proxy-client-key-file", KeyOf("proxy-client-cert-file")),
        ("etcd-certfile", Certificate(Etcd)),
        ("etcd-keyfile", KeyOf("etcd-certfile")),
        (TOKEN_KEYS_FLAG, PublicKeys),
        ("service-account-signing-key-file", KeyOf(TOKEN_KEYS_FLAG)),
        ("service-account-private-key-file", KeyOf(TOKEN_KEYS_FLAG)),
    ]
};

const SERVING_FLAG: &str = "tls-cert-file";
const TOKEN_KEYS_FLAG: &str = "service-account-key-file";

fn position_of(flag: &str) -> Option<usize> {
    CREDENTIAL_FLAGS.iter().position(|(name, _)| *name == flag)
}

/// Returns the file of a flag, unless it names several. It is then unknown which of them has the
/// public half of a key.
fn only_file(named: &[NamedFile], flag: &str) -> Option<PathBuf> {
    let mut files = named.iter().filter(|file| file.flag == flag);
    let first = files.next()?;
    files.next().is_none().then(|| first.path.clone())
}

fn describe(component: Component, named: &NamedFile, all: &[NamedFile]) -> NeededFile {
    let meaning = position_of(&named.flag).map(|index| CREDENTIAL_FLAGS[index].1);
    let (kind, trust) = match meaning {
        Some(Meaning::Authority(trust)) => (FileKind::Authority, trust),
        Some(Meaning::Certificate(trust)) => {
            // An operator who gives a server a certificate of their own may have bought it.
            let may_be_bought = named.flag == SERVING_FLAG && named.provider != Provider::Installer;
            (FileKind::Certificate, (!may_be_bought).then_some(trust))
        }
        Some(Meaning::PublicKeys) => {
            let only = only_file(all, &named.flag);
            (FileKind::PublicKey, only.map(|_| Trust::ServiceAccounts))
        }
        Some(Meaning::KeyOf(flag)) => {
            let public = only_file(all, flag).unwrap_or_else(|| named.path.clone());
            (FileKind::PrivateKey(public), None)
        }
        Some(Meaning::Kubeconfig) => (FileKind::Kubeconfig, Some(Trust::Kubernetes)),
        None => (FileKind::CommonSettings, None),
    };
    let mut file = NeededFile::named_by(&named.path, component.name(), &named.flag, kind);
    file.trust = trust;
    // These programs notice a new certificate of their own.
    file.usage.needs_restart = file.kind != FileKind::Certificate;
    file.usage.volume.clone_from(&named.volume);
    file.usage.sharing = match named.provider {
        Provider::Installer => Sharing::Issued,
        Provider::System => Sharing::IfMissing,
        Provider::Cluster => Sharing::Same,
    };
    file
}

impl NeededFiles {
    pub fn add_component(&mut self, pod: &ComponentPod) {
        let directory = self.certificates_dir.clone();
        let need_of = |named: &NamedFile, file: &NeededFile| {
            let has_content =
                file.kind.is_credential() || CONFIGURATION_FLAGS.contains(&&*named.flag);
            let is_read_only = named.volume.is_some()
                || named.path.starts_with(&directory)
                || named.provider == Provider::Installer;
            let may_be_in_image = named.provider == Provider::System
                && (file.kind == FileKind::Authority && file.trust.is_none() || !has_content);
            if may_be_in_image {
                Need::Optional
            } else if has_content && !pod.has_sidecar() {
                Need::Content
            } else if is_read_only {
                Need::Presence
            } else {
                // A sidecar may write it when the pod starts, or the program itself.
                Need::Optional
            }
        };
        self.add_flags(pod.component(), pod.named_files(&directory), need_of);
    }

    /// Adds what is known of a component whose manifest is lost, or does not have kubeadm's form.
    /// Nothing of that counts as required.
    pub fn add_unknown_component(&mut self, component: Component, pod: Option<&StaticPod>) {
        let mut named = Vec::new();
        let apiserver = pod.and_then(|pod| Some((pod, Program::Apiserver.container(pod)?)));
        if let Some((pod, container)) = apiserver {
            let flags = Program::Apiserver.flags(container);
            for (flag, _) in CREDENTIAL_FLAGS {
                let found = flags.value(flag).map(|value| pod.locate(container, value));
                if let Some(PathInPod::Host { path, .. }) = found {
                    named.push(NamedFile::at(flag, path.into(), &self.certificates_dir));
                }
            }
        }
        self.add_flags(component, named, |_, _| Need::Optional);
    }

    fn add_flags(
        &mut self,
        component: Component,
        mut named: Vec<NamedFile>,
        need_of: impl Fn(&NamedFile, &NeededFile) -> Need,
    ) {
        let mut assumed = Vec::new();
        for (flag, path) in self.usual_paths(component.name()) {
            if named.iter().all(|file| file.flag != flag) {
                named.push(NamedFile::at(flag, path, &self.certificates_dir));
                assumed.push(flag);
            }
        }
        named.sort_by_key(|file| position_of(&file.flag).unwrap_or(usize::MAX));
        for one in &named {
            let mut file = describe(component, one, &named);
            if assumed.contains(&one.flag.as_str()) {
                file.usage.is_assumed = true;
                file.usage.sharing = Sharing::Issued;
            } else {
                file.usage.need = need_of(one, &file);
            }
            self.push(file);
        }
    }
}
