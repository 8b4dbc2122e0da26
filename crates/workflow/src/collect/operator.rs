//! Collects the facts about the machine on which etcdha runs.

use std::path::Path;

use etcdha_host::node::service_file;
use etcdha_host::{files, machine};
use etcdha_inventory::certificate_files::{APISERVER, CertificateFiles};
use etcdha_inventory::{
    Access, ClientCertificate, ClusterFile, Fact, Inventory, OperatorFacts, OwnKubeconfig, Part,
    Runs, UnfinishedRun,
};
use etcdha_manifest::kubeadm::server_of;
use etcdha_model::{Host, file_text};
use etcdha_pki::inspect::{CertificateFacts, covers, signed_by};
use etcdha_steps::certificate_file::chains;
use zeroize::Zeroizing;

use super::{Collector, hosts, schedules};
use crate::config::writable::ensure_writable;
use crate::hosts::applied;
use crate::hosts::files::operator_node;
use crate::receipts::removals::read_removals;
use crate::run::Run;

/// The client certificates that are embedded in a kubeconfig.
pub(super) struct Kubeconfig<'a> {
    path: &'a Path,
    is_named: bool,
    clients: Vec<CertificateFacts>,
    /// The name for which the server's certificate has to be valid.
    verified_server: Option<Host>,
}

impl<'a> Kubeconfig<'a> {
    /// A file that can't be read has no certificates. That is no finding, because the operator may
    /// not use it. If it was named with `--kubeconfig`, the checks that need it report the error.
    fn read(path: &'a Path, is_named: bool) -> Self {
        let bytes = files::read_optional(path)
            .ok()
            .flatten()
            .map(Zeroizing::new);
        let verified_server = bytes.as_ref().and_then(|bytes| verified_server(bytes));
        let chains = bytes.and_then(|bytes| chains(&bytes).ok());
        let first_of_each = chains
            .into_iter()
            .flatten()
            .filter_map(|chain| chain.into_iter().next());
        let clients = first_of_each.filter(|certificate| !certificate.is_ca());
        Self {
            path,
            is_named,
            clients: clients.collect(),
            verified_server,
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
        let mut served = serving.filter_map(|file| file.certificates().next());
        let server = self.verified_server.as_ref();
        let uncertified = server.filter(|server| served.any(|leaf| !covers(leaf, server)));
        let clients = self.clients.iter().map(|client| ClientCertificate {
            not_after: client.not_after,
            is_for_cluster: authorities.iter().any(|ca| signed_by(client, ca).is_ok()),
        });
        OwnKubeconfig {
            path: self.path.to_owned(),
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

impl<'a> Collector<'a> {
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
    pub(super) fn read_own_kubeconfigs(&mut self) -> Vec<Kubeconfig<'a>> {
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

    pub(super) fn operator(
        &self,
        inventory: &Inventory,
        kubeconfigs: &[Kubeconfig<'_>],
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
        let client = CertificateParams::default().signed_by(&KeyPair::generate().unwrap(), &issuer);
        (ca, facts(client.unwrap().pem()))
    }

    #[test]
    fn a_certificate_is_for_this_cluster_only_if_its_ca_has_signed_it() {
        let (ca, own) = cluster();
        let (_, other) = cluster();
        let kubeconfig = Kubeconfig {
            path: Path::new("config"),
            is_named: false,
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
        cluster.files.push(file(ca, Vec::new()));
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
    }
}
