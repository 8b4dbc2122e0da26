//! A host's door: Debian's own sshd, which opens to one key.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::daemon::Daemon;
use super::machine::Host;
use crate::debs::Binaries;
use crate::wait;

const DEADLINE: Duration = Duration::from_secs(30);

/// Prepares a host for its server, and tells the host's public key. What this machine's own root does at each login takes longer than
/// most commands, and is left out.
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

/// The server, and where the key is that it opens to.
#[derive(Debug)]
pub(super) struct Door {
    server: Daemon,
    home: PathBuf,
}

impl Host {
    /// Lets in who has the key `login` of the directory `home`, now and whenever the host is started again. Returns the host's
    /// own public key.
    ///
    /// # Errors
    /// The host is down, or its server does not start.
    pub fn open_login(&self, home: &Path) -> Result<String> {
        let place = home.display().to_string();
        let prepared = self.run(&["sh", "-c", SERVER, "server", &place, self.name()])?;
        ensure!(
            prepared.status.success(),
            "{}: {}",
            self.name(),
            prepared.stderr
        );
        let (sshd, libraries) = Binaries::find().sshd()?;
        let libraries = format!("LD_LIBRARY_PATH={}", libraries.display());
        let sshd = sshd.display().to_string();
        let words = ["env", &libraries, &sshd, "-D", "-e", "-f"];
        let server = self.spawn("sshd", &[&words[..], &["/run/keys/config"]].concat())?;
        let address = (self.address(), 22);
        wait::until_true("sshd", DEADLINE, || TcpStream::connect(address).is_ok())?;
        let home = home.to_owned();
        self.state().door = Some(Door { server, home });
        Ok(prepared.stdout)
    }

    /// Lets nobody in any more. Who is inside stays.
    ///
    /// # Errors
    /// Its server does not end.
    pub fn close_login(&self) -> Result<()> {
        let door = self.state().door.take();
        door.map_or(Ok(()), |mut door| door.server.kill().map(drop))
    }

    /// After a start: as it was before.
    pub(super) fn reopen_login(&self) -> Result<()> {
        let door = self.state().door.take();
        door.map_or(Ok(()), |door| self.open_login(&door.home).map(drop))
    }
}
