//! Checks that inspecting arbitrary bytes as certificates, keys, CSRs or CRLs never panics.

use etcdha_model::Host;
use etcdha_pki::inspect::{Authorities, chain_to, covers, key_matches, read, signed_by};

pub(crate) fn run(bytes: &[u8]) {
    let contents = read(bytes);
    let certificates: Vec<_> = contents.certificates().cloned().collect();
    let authorities = Authorities::new(&certificates);
    let host = Host::Dns("m1".to_owned());
    for certificate in &certificates {
        let _ = covers(certificate, &host);
        let _ = chain_to(certificate, &certificates, &authorities);
        for other in &certificates {
            let _ = signed_by(certificate, other);
        }
        for key in contents.private_keys() {
            let _ = key_matches(certificate, key);
        }
    }
    if let Ok(chains) = etcdha_steps::certificate_file::chains(bytes) {
        assert!(chains.iter().all(|it| !it.is_empty()));
    }
    let readable: Vec<_> = contents.readable().collect();
    serde_json::to_string(&readable).expect("facts are JSON");
}
