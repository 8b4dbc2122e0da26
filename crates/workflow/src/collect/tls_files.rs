//! Reads the members' certificates and revocation lists, for a change of release.

use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_inventory::tls_files::{FlawedFile, TlsFlaw, flags_in_use};
use etcdha_inventory::{EtcdSetup, Fact, Inventory, Part};

use super::Collector;

impl Collector<'_> {
    pub(super) fn add_flawed_tls_files(&self, inventory: &mut Inventory) {
        let Some(spec) = self.sources.spec.filter(|_| self.wants(Part::Releases)) else {
            return;
        };
        let hosts = spec.members.iter().zip(&inventory.hosts);
        let found = parallel_map(hosts, |(member, host)| match host.setup.known() {
            Some(setup) => flawed_files(&spec.node(member), setup),
            None => Fact::NotCollected,
        });
        for (host, files) in inventory.hosts.iter_mut().zip(found) {
            host.flawed_tls_files = files;
        }
    }
}

fn flawed_files(node: &Node, setup: &EtcdSetup) -> Fact<Vec<FlawedFile>> {
    let mut flawed = Vec::new();
    for flag in flags_in_use(setup) {
        // The file may be within the image, or a shell may compute its path.
        let Some(path) = setup.file(&flag) else {
            continue;
        };
        let bytes = match node.read(path) {
            // No release works without the file, so that is no difference between them.
            Ok(bytes) => bytes.unwrap_or_default(),
            Err(error) => return Fact::read(Err(error)),
        };
        flawed.extend(
            TlsFlaw::all_in(&flag, &bytes)
                .into_iter()
                .map(|flaw| FlawedFile {
                    flag: flag.clone(),
                    path: path.to_owned(),
                    flaw,
                }),
        );
    }
    Fact::Known(flawed)
}

#[cfg(test)]
mod tests {
    use etcdha_examples::{POD, setup_of};
    use etcdha_host::{Host, files};
    use etcdha_pki::inspect::CrlFlaw;

    use super::*;

    #[test]
    fn only_a_revocation_list_that_etcd_consults_counts() {
        let root = tempfile::tempdir().unwrap();
        let list = include_bytes!("../../../../tests/data/pki/p521-ca.crl");
        files::write_atomic(root.path().join("ca.crl"), list, 0o644).unwrap();
        let node = Node {
            name: "m1".parse().unwrap(),
            host: Host::at(root.path()),
        };
        let setup = setup_of(&format!(
            "{POD}    - --client-crl-file=/pki/ca.crl
    - --peer-crl-file=/pki/ca.crl
    - --peer-trusted-ca-file=/pki/ca.crt
    volumeMounts: [{{name: pki, mountPath: /pki}}]
  volumes: [{{name: pki, hostPath: {{path: /}}}}]
"
        ));
        let expected = FlawedFile {
            flag: "peer-crl-file".to_owned(),
            path: "/ca.crl".into(),
            flaw: TlsFlaw::RevocationList(CrlFlaw::Pem),
        };
        assert_eq!(flawed_files(&node, &setup), Fact::Known(vec![expected]));
    }
}
