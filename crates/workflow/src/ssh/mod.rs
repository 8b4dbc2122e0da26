//! Logs in to hosts by ssh, and starts the etcdha agent there.
//!
//! The system's own `ssh` is used, so that aliases, jump hosts, ssh agents, hardware keys and known
//! hosts work as the operator expects.

mod agent;
mod clean;
mod destination;
mod error;
mod glibc;
pub(crate) mod local;
mod login;
mod password;
mod program;
mod scripts;

use std::sync::{Arc, Mutex};

pub(crate) use agent::SERVES;
pub use clean::clean;
pub use destination::derive_destination;
pub use destination::{complete_destinations, named_target};
pub(crate) use destination::{servers_of, target_of};
pub use error::SshError;
use etcdha_host::remote::{Link, LoginError, Reconnect, RemoteHost, Target};
use etcdha_host::{Connector, Host, locked, machine};
pub use login::SshOptions;
use login::{Client, Login};
pub use password::run_as_askpass;
pub use program::verify_upload;
pub(crate) use scripts::MARKER;

/// The logins of one command.
pub struct Ssh {
    client: Arc<Client>,
    logins: Mutex<Vec<Arc<Login>>>,
    /// Hosts that got a copy of etcdha, and its directory.
    uploads: Mutex<Vec<(String, String)>>,
}

impl Ssh {
    /// Logs in to nothing yet.
    pub fn new(options: SshOptions) -> Self {
        Self {
            client: Arc::new(Client::new(options)),
            logins: Mutex::default(),
            uploads: Mutex::default(),
        }
    }

    /// Returns the hosts that got a copy of etcdha since the last call, each with its directory.
    pub fn take_uploads(&self) -> Vec<(String, String)> {
        let mut uploads = std::mem::take(&mut *locked(&self.uploads));
        uploads.sort();
        uploads
    }

    /// Whether ssh's configuration sends this login away from this machine.
    pub(crate) fn leads_elsewhere(&self, target: &Target) -> bool {
        Login::new(&target.destination, &self.client).leads_elsewhere()
    }

    fn login(&self, target: &Target) -> Arc<Login> {
        let login = Arc::new(Login::new(&target.destination, &self.client));
        locked(&self.logins).push(Arc::clone(&login));
        login
    }
}

impl Connector for Ssh {
    fn connect(&self, target: &Target) -> Host {
        let login = self.login(target);
        let link = match login.attempt(agent::start) {
            Ok(agent) if !target.servers.is_empty() && is_this_run(&agent.link) => {
                return Host::Local;
            }
            Ok(agent) => {
                let upload = agent.uploaded_to.map(|dir| (target.name.clone(), dir));
                locked(&self.uploads).extend(upload);
                Ok(agent.link)
            }
            Err(error) => Err(LoginError {
                what: error.to_string(),
                fix: error.fix(),
            }),
        };
        let reconnect: Reconnect = Box::new(move || match agent::start(&login) {
            Ok(agent) => Ok(agent.link),
            Err(error) => Err(error.to_string()),
        });
        Host::Ssh(RemoteHost::new(target.clone(), link, Some(reconnect)))
    }

    fn close(&self) {
        for login in std::mem::take(&mut *locked(&self.logins)) {
            login.close();
        }
    }
}

/// Whether a login led to this machine, with no more privileges than this run has. Over such a
/// connection, the run would wait for its own locks.
fn is_this_run(link: &Link) -> bool {
    let machine = &link.hello.machine;
    rustix::process::geteuid().is_root() && machine.is_some() && *machine == machine::id()
}
