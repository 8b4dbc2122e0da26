//! kubeadm's ClusterConfiguration gets other endpoints of etcd: the next join or upgrade gives them to an apiserver.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::apiserver::{ApiAccess, KubeadmConfigMap};
use crate::model::ApiserverUrl;
use crate::plan::apiserver::CredentialFiles;
use crate::plan::engine::Progress;
use crate::plan::step::{Outcome, StepError, Undo};
use crate::plan::world::World;

use super::Work;

/// Longest time of one request.
const PATIENCE: Duration = Duration::from_secs(15);

/// The text to be, and the way to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UpdateKubeadmConfig {
    /// The apiserver that is asked.
    pub url: ApiserverUrl,
    /// Who asks.
    pub credentials: CredentialFiles,
    /// The ClusterConfiguration that must be there now.
    pub before: String,
    /// The one to be.
    pub after: String,
}

impl fmt::Display for UpdateKubeadmConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "correct etcd's endpoints in kubeadm-config")
    }
}

impl Work for UpdateKubeadmConfig {
    fn undo(&self) -> Undo {
        Undo::Exact
    }

    fn nodes(&self) -> Vec<&str> {
        let (CredentialFiles::Kubeconfig { on, .. } | CredentialFiles::Files { on, .. }) =
            &self.credentials;
        vec![on]
    }

    async fn run(
        &self,
        world: &mut World,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        match self.swap(world, &self.before, &self.after).await? {
            true => Ok(Outcome::Plain),
            false => Err(StepError::Moved {
                what: "the ConfigMap kubeadm-config".into(),
                expected: "the text that was read".into(),
                found: "another".into(),
            }),
        }
    }

    async fn back(&self, world: &World, _on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        self.swap(world, &self.after, &self.before).await.map(drop)
    }
}

impl UpdateKubeadmConfig {
    /// False where somebody else's text is there, which stays.
    async fn swap(&self, world: &World, old: &str, new: &str) -> Result<bool, StepError> {
        let access = ApiAccess {
            url: self.url.clone(),
            credentials: self.credentials.load(&world.nodes)?,
            timeout: PATIENCE,
        };
        match KubeadmConfigMap::read(&access).await? {
            Some(found) if found.text() == old => {
                Ok(found.replace(&access, new).await.map(|()| true)?)
            }
            found => Ok(found.is_some_and(|found| found.text() == new)),
        }
    }
}
