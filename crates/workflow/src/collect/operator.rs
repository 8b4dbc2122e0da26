//! Collects the facts about the machine on which etcdha runs.

use std::path::{Path, PathBuf};

use etcdha_host::node::{Node, service_file};
use etcdha_host::{files, machine, parallel_map};
use etcdha_inventory::certificate_files::{APISERVER, CertificateFiles};
use etcdha_inventory::{
    Access, ClientCertificate, ClusterFile, Fact, Inventory, OperatorFacts, OwnKubeconfig, Part,
    Runs, UnfinishedRun,
};
use etcdha_manifest::kubeadm::server_of;
use etcdha_model::{Host, NodeName, file_text};
use etcdha_pki::inspect::{CertificateFacts, covers, signed_by};
use etcdha_steps::certificate_file::chains;
use zeroize::Zeroizing;

use super::{Collector, hosts, schedules};
use crate::config::writable::ensure_writable;
use crate::hosts::applied;
use crate::hosts::files::{login_user, operator_node};
use crate::receipts::removals::read_removals;
use crate::run::Run;

/// The certificates that are embedded in a kubeconfig.
pub(super) struct Kubeconfig {
    host: Option<NodeName>,
    path: PathBuf,
    is_named: bool,
    clients: Vec<CertificateFacts>,
    authorities: Vec<CertificateFacts>,
    /// The name for which the server's certificate has to be valid.
    verified_server: Option<Host>,
}

impl Kubeconfig {
    /// A file that can't be read has no certificates. That is no finding, because the operator may
    /// not use it. If it was named with `--kubeconfig`, the checks that need it report the error.
    fn read(path: &Path, is_named: bool) -> Self {
        let bytes = files::read_optional(path).ok().flatten();
        Self {
            is_named,
            ..Self::of(path, bytes.unwrap_or_default())
        }
    }

    /// Reads the copies of `admin.conf` that kubeadm tells people to make on a master, which nothing
    /// renews: root's, and that of the user who has logged in.
    pub(super) fn on_master(node: &Node) -> Vec<Self> {
        let home = login_user(node).map(|user| Path::new("/home").join(user));
        let homes = home.into_iter().chain(["/root".into()]);
        let found = homes.filter_map(|home| {
            let path = home.join(".kube/config");
            Some(Self {
                host: Some(node.name.clone()),
                ..Self::of(&path, node.read(&path).ok()??)
            })
        });
        found.collect()
    }

    fn of(path: &Path, bytes: Vec<u8>) -> Self {
        let bytes = Zeroizing::new(bytes);
        let chains = chains(&bytes).unwrap_or_default();
        let first_of_each = chains.iter().filter_map(|chain| chain.first());
        let all = chains.iter().flatten();
        Self {
            host: None,
            path: path.to_owned(),
            is_named: false,
            clients: first_of_each.filter(|it| !it.is_ca()).cloned().collect(),
            authorities: all.filter(|it| it.is_ca()).cloned().collect(),
            verified_server: verified_server(&bytes),
        }
    }

    fn facts(&self, cluster: &CertificateFiles) -> OwnKubeconfig {
        let authorities: Vec<_> = cluster
            .certificates()
            .filter(|found| found.is_ca())
            .collect();
        let serving = cluster.files.iter().filter(|file| {
            file.servers
                .iter()
                .any(|(program, _)| *program == APISERVER)
        });
        let served = Vec::from_iter(serving.filter_map(|file| file.certificates().next()));
        let server = self.verified_server.as_ref();
        let uncertified = server.filter(|server| served.iter().any(|leaf| !covers(leaf, server)));
        let is_ours =
            |server: &Host| !server.is_loopback() && served.iter().any(|it| covers(it, server));
        let is_of_cluster = |ca| cluster.certificates().any(|it| signed_by(it, ca).is_ok());
        let clients = self.clients.iter().map(|client| ClientCertificate {
            not_after: client.not_after,
            is_for_cluster: authorities.iter().any(|ca| signed_by(client, ca).is_ok()),
        });
        OwnKubeconfig {
            host: self.host.clone(),
            path: self.path.clone(),
            trusts_other_ca: server.is_some_and(is_ours)
                && !self.authorities.is_empty()
                && !self.authorities.iter().any(is_of_cluster),
            is_named: self.is_named,
            uncertified_server: uncertified.map(Host::bare),
            clients: clients.collect(),
        }
    }
}

/// Returns `None` if the file has several servers, or may verify its server in another way.
fn verified_server(kubeconfig: &[u8]) -> Option<Host> {
    let text = Zeroizing::new(file_text(kubeconfig));
    let is_special = text.matches("server:").count() > 1
        || ["tls-server-name", "insecure-skip-tls-verify"]
            .iter()
            .any(|field| text.contains(field));
    Some(server_of(kubeconfig).ok().filter(|_| !is_special)?.host)
}

impl Collector<'_> {
    pub(super) fn runs(&self) -> Fact<Runs> {
        let Some(receipts) = self.sources.receipts() else {
            return Fact::NotCollected;
        };
        self.when(Part::Runs, |spec| {
            let unfinished =
                self.sources
                    .run
                    .and_then(Run::unfinished)
                    .map(|found| UnfinishedRun {
                        description: found.to_string(),
                        is_running: found.is_running,
                        allows_repairs: found.allows_repairs(),
                        is_by_doctor: found.receipt.is_by_doctor,
                        nodes: found
                            .receipt
                            .plan
                            .targets()
                            .iter()
                            .map(ToString::to_string)
                            .collect(),
                    });
            Fact::Known(Runs {
                unfinished,
                removals: read_removals(spec, &receipts),
                applied: applied::read(spec).compare(spec),
            })
        })
    }

    /// Reads the operator's kubeconfigs. A named one that has expired is not used from then on,
    /// because every apiserver would seem to be broken.
    pub(super) fn read_own_kubeconfigs(&mut self) -> Vec<Kubeconfig> {
        if !self.wants(Part::OwnKubeconfigs) {
            return Vec::new();
        }
        let sources = self.sources;
        let home = sources
            .home_kubeconfig
            .filter(|path| Some(*path) != sources.kubeconfig);
        let named = sources.kubeconfig.map(|path| Kubeconfig::read(path, true));
        if named.as_ref().is_some_and(|file| {
            file.facts(&CertificateFiles::default())
                .expired_at(self.now)
                .is_some()
        }) {
            tracing::debug!("the named kubeconfig has expired, so a master's is used");
            self.sources.kubeconfig = None;
        }
        named
            .into_iter()
            .chain(home.map(|path| Kubeconfig::read(path, false)))
            .collect()
    }

    pub(super) fn kubeconfigs_on_masters(&self) -> Vec<Kubeconfig> {
        let Some(spec) = self
            .sources
            .spec
            .filter(|_| self.wants(Part::OwnKubeconfigs))
        else {
            return Vec::new();
        };
        let found = parallel_map(spec.control_planes(), |master| {
            let is_remote = hosts::access(spec, master) == Access::Ssh;
            is_remote.then(|| Kubeconfig::on_master(&spec.node(master)))
        });
        found.into_iter().flatten().flatten().collect()
    }

    pub(super) fn operator(
        &self,
        inventory: &Inventory,
        kubeconfigs: &[Kubeconfig],
        certificates: &CertificateFiles,
    ) -> OperatorFacts {
        let here = operator_node();
        let mut facts = OperatorFacts {
            name: machine::name(),
            kubeconfigs: kubeconfigs
                .iter()
                .map(|file| file.facts(certificates))
                .collect(),
            ..OperatorFacts::default()
        };
        if self.wants(Part::Schedules) {
            facts.schedules = match schedules::observe(&here) {
                // An ordinary user may not read manifests, so that counts only if a timer exists.
                Err(_) if !schedules::has_timer(&here).unwrap_or(false) => Fact::Absent,
                found => Fact::read(found.map(Some)),
            };
        }
        if let Some(path) = self
            .sources
            .drill_metrics
            .filter(|_| self.wants(Part::Drills))
        {
            path.clone_into(&mut facts.drill_metrics);
            let mut hosts = inventory.hosts.iter();
            if !hosts.any(|host| host.access == Fact::Known(Access::Local)) {
                facts.drill = hosts::drill(&here, path);
            }
        }
        if let Some(path) = self.sources.cluster_file {
            let with_permission = |file| ClusterFile {
                file,
                may_edit: ensure_writable(path),
            };
            facts.cluster_file =
                Fact::read(service_file(&here, path).map(|file| file.map(with_permission)));
        }
        facts
    }
}

#[cfg(test)]
mod tests {
    use etcdha_inventory::certificate_files::CertificateFile;
    use etcdha_pki::inspect::first_certificate;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    use super::*;

    /// Returns a CA and a client certificate. As with kubeadm, all CAs have the same name.
    fn cluster() -> (CertificateFacts, CertificateFacts) {
        let facts = |pem: String| first_certificate(pem.as_bytes()).unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = facts(params.self_signed(&key).unwrap().pem());
        let issuer = Issuer::new(params, key);
        let client = CertificateParams::new(["10.0.0.11".to_owned()])
            .unwrap()
            .signed_by(&KeyPair::generate().unwrap(), &issuer);
        (ca, facts(client.unwrap().pem()))
    }

    #[test]
    fn a_certificate_is_for_this_cluster_only_if_its_ca_has_signed_it() {
        let (ca, own) = cluster();
        let (other_ca, other) = cluster();
        let mut kubeconfig = Kubeconfig {
            host: None,
            path: "config".into(),
            is_named: false,
            authorities: vec![other_ca],
            clients: vec![own.clone(), other],
            verified_server: "10.0.0.112".parse().ok(),
        };
        let file = |certificate, servers| CertificateFile {
            key: None,
            node: "m1".parse().unwrap(),
            path: "/a.crt".into(),
            shown: "/a.crt".into(),
            chains: vec![vec![certificate]],
            damage: None,
            is_for_etcd: false,
            is_kubeconfig: false,
            readers: Vec::new(),
            servers,
        };
        let mut cluster = CertificateFiles::default();
        cluster.files.push(file(ca.clone(), Vec::new()));
        let facts = kubeconfig.facts(&cluster);
        assert!(facts.clients[0].is_for_cluster && !facts.clients[1].is_for_cluster);
        assert_eq!(facts.uncertified_server, None);
        cluster.files.push(file(
            own,
            vec![(APISERVER, "10.0.0.11:6443".parse().unwrap())],
        ));
        assert_eq!(
            kubeconfig.facts(&cluster).uncertified_server.unwrap(),
            "10.0.0.112"
        );
        // Another CA is right for another cluster's server.
        assert!(!kubeconfig.facts(&cluster).trusts_other_ca);
        kubeconfig.verified_server = "10.0.0.11".parse().ok();
        assert!(kubeconfig.facts(&cluster).trusts_other_ca);
        kubeconfig.authorities.push(ca);
        assert!(!kubeconfig.facts(&cluster).trusts_other_ca);
    }
}
