//! Says whether a cluster works, with only etcdctl, kubectl and the hosts.
//!
//! Invariant: nothing here runs etcdha or uses its code, so a mistake of etcdha can't hide itself. The
//! cluster file only says which hosts must take part, and in which role.

mod declared;
mod members;
mod nodes;

use std::time::Duration;

use anyhow::Result;

use self::declared::Declared;
use crate::Bed;

/// How long each part of a cluster may take to come up on a busy machine.
const DEADLINE: Duration = Duration::from_secs(240);

/// What was written to a cluster, and must still be there.
#[derive(Clone, Debug, Default)]
pub struct Written {
    keys: Vec<String>,
    secret: Option<nodes::OldSecret>,
}

/// The check of one cluster.
#[derive(Debug)]
pub struct Check<'a> {
    cluster: Declared<'a>,
    deadline: Duration,
}

impl<'a> Check<'a> {
    /// `cluster_file` is the text of etcdha's cluster file.
    ///
    /// # Errors
    /// It can't be parsed, or names an address that no host of the bed has.
    pub fn new(bed: &'a Bed, cluster_file: &str) -> Result<Self> {
        Ok(Self {
            cluster: Declared::parse(bed, cluster_file)?,
            deadline: DEADLINE,
        })
    }

    /// Waits only this long for each part, for a cluster that is expected not to work.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Writes another key to etcd. On Kubernetes, the first call also makes a Secret, and a token that
    /// may read it.
    ///
    /// # Errors
    /// The cluster does not take the writes.
    pub fn record(&self, written: &mut Written) -> Result<()> {
        let key = format!("/recorded/{}", written.keys.len());
        members::write(&self.cluster, &key)?;
        written.keys.push(key);
        if written.secret.is_none() && !self.cluster.masters.is_empty() {
            written.secret = Some(nodes::OldSecret::create(&self.cluster, self.deadline)?);
        }
        Ok(())
    }

    /// Succeeds if the members agree and have all that was written, and every node does its work.
    ///
    /// # Errors
    /// It names the first thing that does not work.
    pub fn works(&self, written: &Written) -> Result<()> {
        members::check(&self.cluster, &written.keys, self.deadline)?;
        if self.cluster.masters.is_empty() {
            return Ok(());
        }
        nodes::check(&self.cluster, self.deadline)?;
        let secret = written.secret.as_ref();
        secret.map_or(Ok(()), |secret| secret.check(&self.cluster, self.deadline))
    }

    /// Checks the cluster, cuts the power of all its hosts, and checks it again.
    ///
    /// # Errors
    /// As [`Self::works`].
    pub fn works_across_a_reboot(&self, written: &Written) -> Result<()> {
        self.works(written)?;
        for host in &self.cluster.hosts {
            host.power_off()?;
        }
        // A host whose etcd is a service does not finish booting until there is a quorum.
        for host in &self.cluster.hosts {
            host.heal()?;
            host.launch()?;
        }
        for host in &self.cluster.hosts {
            host.wait_booted()?;
        }
        self.works(written)
    }
}
