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
mod sources;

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
    on_upload: Box<UploadReport>,
    /// While this is set, it gets the hosts instead of `on_upload`.
    unreported: Mutex<Option<Vec<String>>>,
}

/// It is called with the name of a host that has got a copy of etcdha, and with its directory.
type UploadReport = dyn Fn(&str, &str) + Send + Sync;

impl Ssh {
    /// Logs in to nothing yet.
    pub fn new(options: SshOptions) -> Self {
        Self {
            client: Arc::new(Client::new(options)),
            logins: Mutex::default(),
            on_upload: Box::new(|_, _| {}),
            unreported: Mutex::default(),
        }
    }

    /// Reports each copy of etcdha as soon as it is on its host.
    #[must_use]
    pub fn reporting_uploads(
        mut self,
        report: impl Fn(&str, &str) + Send + Sync + 'static,
    ) -> Self {
        self.on_upload = Box::new(report);
        self
    }

    /// Runs `work`, and returns the hosts that have got a copy meanwhile instead of reporting them.
    pub fn uploads_during<E>(
        &self,
        work: impl FnOnce() -> Result<(), E>,
    ) -> Result<Vec<String>, E> {
        *locked(&self.unreported) = Some(Vec::new());
        let result = work();
        let hosts = locked(&self.unreported).take();
        result.map(|()| hosts.unwrap_or_default())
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
        let (_pending, mut upload) = (self.client.sources.begin_login(), None);
        let link = match login.attempt(agent::start) {
            Ok(agent) if !target.servers.is_empty() && is_this_run(&agent.link) => {
                return Host::Local;
            }
            Ok(agent) => {
                if let Some(directory) = &agent.uploaded_to {
                    match &mut *locked(&self.unreported) {
                        Some(hosts) => hosts.push(target.name.clone()),
                        None => (self.on_upload)(&target.name, directory),
                    }
                }
                upload = agent.upload;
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
        let host = RemoteHost::new(target.clone(), link, Some(reconnect));
        if host.login_error().is_none() {
            self.client.sources.add(&host);
        }
        drop(upload);
        Host::Ssh(host)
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
