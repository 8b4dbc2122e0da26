//! The three releases of a member, which a package or an edit by hand can make differ.
//!
//! They are the installed one, the running one, and the oldest that its data accepts. The number in
//! the cluster file only selects flags and images.

use etcdha_model::{EtcdVersion, NodeName};

use crate::matching::is_listed_as;
use crate::{HostFacts, Inventory};

/// Each of the releases is `None` if it is not known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Releases {
    /// The release of its program or image, which its next start runs.
    pub installed: Option<EtcdVersion>,
    pub running: Option<EtcdVersion>,
    /// The oldest minor release that starts on its data.
    pub oldest_for_data: Option<(u64, u64)>,
}

impl Releases {
    /// Returns the installed release and the one that the data needs, if their minor releases differ.
    pub fn mismatch(&self) -> Option<(&EtcdVersion, (u64, u64))> {
        let both = self.installed.as_ref().zip(self.oldest_for_data);
        both.filter(|(installed, needed)| installed.minor() != *needed)
    }

    /// Says in a clause why the installed release exits, if it is too old for the data.
    pub fn too_old(&self) -> Option<String> {
        let (installed, needed) = self.mismatch()?;
        let (major, minor) = needed;
        (installed.minor() < needed).then(|| {
            format!("etcd {installed} is installed, but the data needs {major}.{minor} or later")
        })
    }
}

impl HostFacts {
    /// Returns the release that its files start, as its program or the tag of its image says.
    pub fn installed_release(&self) -> Option<EtcdVersion> {
        let setup = self.setup.known()?;
        match &setup.image {
            Some(image) => EtcdVersion::from_image(image),
            None => self.programs.known()?.get(setup.program.as_ref()?).cloned(),
        }
    }
}

impl Inventory {
    pub fn releases_of(&self, node: &NodeName) -> Releases {
        let Some(host) = self.host(node) else {
            return Releases::default();
        };
        let running = self.declared.as_ref().and_then(|spec| {
            let declared = spec.member(node)?;
            let mut members = self.etcd.known()?.members.iter();
            members
                .find(|listed| is_listed_as(spec, declared, listed))?
                .release()
        });
        // A static pod restarts when its image changes, so its process says more than a tag does.
        let is_pod = host.setup.known().is_some_and(|setup| setup.unit.is_none());
        Releases {
            installed: running
                .clone()
                .filter(|_| is_pod)
                .or_else(|| host.installed_release()),
            running,
            oldest_for_data: host
                .database
                .known()
                .and_then(|stored| stored.oldest_release),
        }
    }
}
