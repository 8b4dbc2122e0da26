//! Runs Debian's sshd on a host, with one authorized key.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::daemon::Daemon;
use super::machine::Host;
use crate::debs::Binaries;
use crate::wait;

const DEADLINE: Duration = Duration::from_secs(30);

/// Prepares a host for sshd and prints its public host key. Disables the `.bashrc` of the machine's
/// root, which would take longer at each login than most commands.
const SERVER: &str = r"set -e
[ ! -s ~/.bashrc ] || mount --bind /dev/null ~/.bashrc
mkdir -p /run/sshd /run/keys
[ -e $1/$2-key ] || ssh-keygen -q -t ecdsa -N '' -f $1/$2-key
cp $1/login.pub /run/keys/authorized
grep -q ^sshd: /etc/passwd || echo sshd:x:981:981::/run/sshd:/bin/false >>/etc/passwd
cat >/run/keys/config <<END
HostKey $1/$2-key
AuthorizedKeysFile /run/keys/authorized
PermitRootLogin yes
PidFile none
StrictModes no
UsePAM no
END
cat $1/$2-key.pub
";

/// A running sshd, and the directory with the authorized key.
#[derive(Debug)]
pub(super) struct Sshd {
    server: Daemon,
    home: PathBuf,
}

impl Host {
    /// Starts sshd, now and whenever the host is started again, and authorizes the key `login` in
    /// the directory `home`. Returns the public host key.
    ///
    /// # Errors
    /// The host is down, or its server does not start.
    pub fn start_sshd(&self, home: &Path) -> Result<String> {
        let directory = home.display().to_string();
        let prepared = self.run(&["sh", "-c", SERVER, "server", &directory, self.name()])?;
        ensure!(
            prepared.status.success(),
            "{}: {}",
            self.name(),
            prepared.stderr
        );
        let sshd = Binaries::find().sshd()?.display().to_string();
        let mut server = self.spawn("sshd", &[&sshd, "-D", "-e", "-f", "/run/keys/config"])?;
        let address = (self.address(), 22);
        let exit = wait::until("sshd", DEADLINE, || match server.try_wait()? {
            Some(status) => Ok(Some(status)),
            None => Ok(TcpStream::connect(address).map(|_| None)?),
        });
        let context = || {
            format!(
                "sshd on {} at {}, with the log {:?}",
                self.name(),
                address.0,
                self.log("sshd")
            )
        };
        if let Some(status) = exit.with_context(context)? {
            bail!("{} has ended with {status}", context());
        }
        let home = home.to_owned();
        self.state().sshd = Some(Sshd { server, home });
        Ok(prepared.stdout)
    }

    /// Stops sshd. Existing sessions continue.
    ///
    /// # Errors
    /// sshd does not exit.
    pub fn stop_sshd(&self) -> Result<()> {
        let sshd = self.state().sshd.take();
        sshd.map_or(Ok(()), |mut sshd| sshd.server.kill().map(drop))
    }

    /// Restarts sshd after the host has started, if it ran before.
    pub(super) fn restart_sshd(&self) -> Result<()> {
        let sshd = self.state().sshd.take();
        sshd.map_or(Ok(()), |sshd| self.start_sshd(&sshd.home).map(drop))
    }
}
