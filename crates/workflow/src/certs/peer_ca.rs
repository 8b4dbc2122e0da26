//! Finds the CA that members trust for each other, if that is not the one for their clients.
//!
//! The members' own flags name it, or `etcd.extraArgs` before there are members. Its key is used
//! where a member keeps it beside the certificate.

use std::path::Path;
use std::sync::Arc;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_inventory::{CaCopy, EtcdSetup, PeerCa};
use etcdha_model::{MemberSpec, RefusalId};
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_pki::key_beside;
use etcdha_steps::certificate_file::pem;
use etcdha_steps::{FileExpectation, WriteFile};

use super::issuing::load_authority;
use crate::hosts::etcd_setup::read_setup;
use crate::hosts::files_in_use::presented_intermediates;
use crate::hosts::identity;
use crate::{Cluster, Refusal};

/// Returns the CA that `member` trusts for its peers, unless that accepts what `signers` issue.
/// Its key is not looked for.
pub(crate) fn of_member(
    spec: &Cluster,
    member: &MemberSpec,
    signers: &[CertificateFacts],
) -> Result<Option<PeerCa>, FileError> {
    let node = spec.node(member);
    let setup = read_setup(spec, member, &node)?;
    let declared = spec
        .etcd
        .extra_args
        .iter()
        .find(|it| it.name == EtcdSetup::PEER_CA_FLAG);
    let declared = declared.map(|it| Path::new(&it.value));
    let Some(path) = setup.as_ref().map_or(declared, EtcdSetup::separate_peer_ca) else {
        return Ok(None);
    };
    let trusted = certificates_in(&node, path)?.unwrap_or_default();
    let intermediates = presented_intermediates(spec, member)?;
    if trusted.is_empty()
        || signers
            .iter()
            .all(|ca| ca.is_trusted_by(&trusted, &intermediates))
    {
        return Ok(None);
    }
    tracing::debug!(node = %node.name, path = %path.display(), "peers have a CA of their own");
    let key = key_beside(path);
    Ok(Some(PeerCa {
        path: path.to_owned(),
        trusted,
        signer: Err(format!(
            "no member that can be reached has {}",
            key.display()
        )),
    }))
}

/// Like [`of_member`] for the first of these members that has one, with the key from
/// whichever member keeps it.
pub(crate) fn with_key<'m>(
    spec: &Cluster,
    members: impl IntoIterator<Item = &'m MemberSpec>,
    signers: &[CertificateFacts],
    passphrase: Option<&str>,
) -> Result<Option<PeerCa>, FileError> {
    let mut found = members
        .into_iter()
        .map(|member| of_member(spec, member, signers));
    let Some(mut ca) = found.find_map(Result::transpose).transpose()? else {
        return Ok(None);
    };
    for node in identity::reachable(spec, spec.etcd_members()) {
        let key = node.path(key_beside(&ca.path));
        if !stat::exists(&key)? {
            continue;
        }
        ca.signer = load_authority(&node.path(&ca.path), &key, passphrase).and_then(|signer| {
            if signer.is_trusted_by(&ca.trusted) {
                Ok(Arc::new(signer))
            } else {
                Err(format!("{key} belongs to another CA"))
            }
        });
        if ca.signer.is_ok() {
            break;
        }
    }
    Ok(Some(ca))
}

/// Returns the step that gives a host this CA's certificate, if it lacks the file. The inner
/// error is for a host that has another CA there.
pub(crate) fn installation(
    ca: &PeerCa,
    node: &Node,
) -> Result<Result<Option<WriteFile>, Refusal>, FileError> {
    let Some(held) = certificates_in(node, &ca.path)? else {
        return Ok(Ok(Some(WriteFile {
            what: "the certificate of the CA for peers".to_owned(),
            path: ca.path.clone(),
            mode: 0o644,
            contents: pem(&ca.trusted).into(),
            expect: FileExpectation::Absent,
            starts: None,
        })));
    };
    if CaCopy::of(&held, &ca.trusted) != CaCopy::Foreign {
        return Ok(Ok(None));
    }
    let what = format!(
        "{} is not the CA that the members trust for peers",
        node.path(&ca.path)
    );
    let fix = "move it away: etcdha puts the right one there";
    Ok(Err(Refusal::new(RefusalId::CertificateInvalid, what, fix)))
}
/// Returns `None` if there is no such file.
fn certificates_in(node: &Node, path: &Path) -> Result<Option<Vec<CertificateFacts>>, FileError> {
    let bytes = node.read(path)?;
    Ok(bytes.map(|bytes| inspect::certificates(&bytes).unwrap_or_default()))
}
