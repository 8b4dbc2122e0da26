//! A request to change the cluster, with everything that is needed to collect the facts for it.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;

use etcdha_planner::request::{AddRequest, RemoveRequest, RepointRequest, UpdateRequest};
use etcdha_planner::{Options, Planning};
use zeroize::Zeroizing;

use crate::Cluster;
use crate::new_host::EtcdProgram;

/// One command's request, and the parameters that all commands have. It dereferences to the request.
#[derive(Clone, Debug)]
pub struct ChangeRequest<R> {
    pub spec: Cluster,
    /// How long a member or an apiserver may take to start or to stop.
    pub wait_seconds: u64,
    /// Go on although the next failure would end all writes.
    pub allow_quorum_risk: bool,
    /// The operator's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// The passphrase of the CA's key, if it is encrypted.
    pub passphrase: Option<Zeroizing<String>>,
    /// The directory with the receipts of earlier runs.
    pub receipts: PathBuf,
    /// The directory on each host with the manifests that earlier runs have replaced.
    pub backup_dir: PathBuf,
    /// The etcd for new members whose hosts lack it.
    pub program: Option<EtcdProgram>,
    pub request: R,
}

pub type MemberAddRequest = ChangeRequest<AddRequest>;
pub type MemberRemoveRequest = ChangeRequest<RemoveRequest>;
pub type MemberUpdateRequest = ChangeRequest<UpdateRequest>;
pub type ApiserverRequest = ChangeRequest<RepointRequest>;

impl<R> ChangeRequest<R> {
    /// Returns another request with the same parameters.
    pub fn with<S>(&self, request: S) -> ChangeRequest<S> {
        ChangeRequest {
            spec: self.spec.clone(),
            wait_seconds: self.wait_seconds,
            allow_quorum_risk: self.allow_quorum_risk,
            kubeconfig: self.kubeconfig.clone(),
            passphrase: self.passphrase.clone(),
            receipts: self.receipts.clone(),
            backup_dir: self.backup_dir.clone(),
            program: self.program.clone(),
            request,
        }
    }

    pub fn options(&self) -> Options {
        Options {
            allow_quorum_risk: self.allow_quorum_risk,
            is_reviewed: false,
            wait_seconds: self.wait_seconds,
            interrupted: None,
            next_kubernetes: None,
        }
    }

    /// Returns what the planner gets to see of it.
    pub fn planning(&self) -> Planning<R>
    where
        R: Clone,
    {
        Planning::new(&self.spec, &self.options(), self.request.clone())
    }
}

impl MemberRemoveRequest {
    /// Returns the same request for another member.
    #[must_use]
    pub fn for_member(&self, who: &impl ToString) -> Self {
        self.with(RemoveRequest {
            who: who.to_string(),
            ..self.request.clone()
        })
    }
}

impl<R> Deref for ChangeRequest<R> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.request
    }
}

impl<R> DerefMut for ChangeRequest<R> {
    fn deref_mut(&mut self) -> &mut R {
        &mut self.request
    }
}
