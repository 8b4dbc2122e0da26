//! Lets an agent run its client's code, through a connection to itself.
//!
//! That code sees what it would see on the operator's machine: placeholders instead of private keys,
//! and paths with the host's name. Only its calls cost no round trips.

use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::agent::{Job, serve_with_keys};
use super::{Link, RemoteHost, Target, encode};
use crate::{Host, Hosts};

/// The agent's own host. Dropping it is like losing the connection: its programs are killed, and all
/// further calls fail.
pub struct OwnHost {
    host: Arc<RemoteHost>,
    socket: UnixStream,
    server: Option<JoinHandle<io::Result<()>>>,
}

impl OwnHost {
    /// Connects to the host of a job. The client knows it by `name`.
    ///
    /// # Errors
    /// This process can't open more sockets.
    pub fn of(job: &Job<'_>, name: &str) -> io::Result<Self> {
        let (socket, to_client) = UnixStream::pair()?;
        let (from_client, keys) = (to_client.try_clone()?, Arc::clone(job.keys));
        let server = thread::spawn(move || {
            let unknown = |job: &Job<'_>| Err(encode(&format!("unknown job {}", job.name)));
            serve_with_keys(from_client, to_client, "", &keys, &unknown)
        });
        // With the client's timeout, a host that was frozen does not go on with outdated work.
        let link = Link::begin(socket.try_clone()?, socket.try_clone()?, job.idle_timeout)?;
        let target = Target {
            name: name.to_owned(),
            ..Target::default()
        };
        Ok(Self {
            host: RemoteHost::new(target, Ok(link), None),
            socket,
            server: Some(server),
        })
    }

    pub fn host(&self) -> Host {
        Host::Ssh(Arc::clone(&self.host))
    }

    /// Returns hosts that dial all servers from here.
    pub fn hosts(&self) -> Hosts {
        Hosts::only(Arc::clone(&self.host))
    }
}

impl Drop for OwnHost {
    /// Waits until the calls that are under way have ended.
    fn drop(&mut self) {
        // It fails only if the other end has closed it already.
        let _ = self.socket.shutdown(Shutdown::Both);
        drop(self.server.take().map(JoinHandle::join));
    }
}
