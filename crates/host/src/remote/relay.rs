//! Takes over a local port of a host while its server restarts, and forwards to another server.
//!
//! The relay binds the port as soon as the old server has closed it, and gives it up before the new
//! one starts. The connections that it has accepted in between go on until the new server serves.
//! So it changes nothing on the host that would have to be cleaned up.
//!
//! If its run is killed, the relay ends by itself, once the server is back or after a time limit.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::agent::{Job, JobResult};
use super::link::{Event, JobEvents, Link};
use super::tunnel::connect;
use super::wire::{decode, encode};
use crate::files::{FileError, failed};
use crate::{Host, locked};

/// Name of the agent's job.
pub(super) const JOB: &str = "relay";

const RELEASE_PORT: &[u8] = b"release";
const CLOSE: &[u8] = b"close";

/// How often the relay tries to bind the port, and looks for new connections.
const INTERVAL: Duration = Duration::from_millis(10);

/// A connection that has been silent for this long most likely has no request in flight.
const QUIET: Duration = Duration::from_millis(500);

/// Longest wait for a busy connection. The nearer its end, the shorter a silence is enough.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an abandoned relay still takes the port. Its server may only just have been told to stop.
const ABANDONED_WITH_PORT: Duration = Duration::from_secs(3);

/// How long it then waits for the server to come back.
const ABANDONED: Duration = Duration::from_secs(60);

/// What a relay forwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// Where it listens.
    pub from: SocketAddr,
    /// The name or address of the other server, and its port.
    pub to: (String, u16),
}

/// A running relay.
pub struct Relay(Control);

enum Control {
    Agent(Arc<Link>, u64, JobEvents),
    Thread(Sender<Vec<u8>>, Receiver<()>),
}

impl Relay {
    /// Starts a relay on a host whose programs can be run.
    ///
    /// # Errors
    /// The host can't be reached.
    pub fn start(host: &Host, route: Route) -> Result<Self, FileError> {
        let Some(host) = host.remote() else {
            let ((commands, received), (confirm, confirmed)) = (mpsc::channel(), mpsc::channel());
            thread::spawn(move || serve(&route, &received, &|| confirm.send(()).unwrap_or(())));
            return Ok(Self(Control::Thread(commands, confirmed)));
        };
        tracing::info!("{}: relay {} to {}", host.name(), route.from, route.to.0);
        let link = host.link().map_err(|why| host.lost(&why))?;
        let (id, events) = link
            .begin_job(JOB, encode(&route), &[])
            .map_err(|_| host.lost("the connection has ended"))?;
        Ok(Self(Control::Agent(link, id, events)))
    }

    /// Frees the port for the new server.
    ///
    /// # Errors
    /// The connection to the host has ended.
    pub fn release_port(&self) -> Result<(), FileError> {
        let ended =
            || failed("control", Path::new("the relay"))(io::ErrorKind::NotConnected.into());
        self.command(RELEASE_PORT).ok_or_else(ended)
    }

    /// Ends the connections, so that their clients connect to the new server.
    pub fn close(self) {
        // Without a connection, the relay does that by itself.
        self.command(CLOSE);
    }

    /// Returns true once the relay has carried the command out.
    fn command(&self, command: &[u8]) -> bool {
        match &self.0 {
            Control::Thread(commands, confirmed) => {
                commands.send(command.to_vec()).is_ok() && confirmed.recv().is_ok()
            }
            Control::Agent(link, id, events) => {
                let mut answers = std::iter::repeat_with(|| events.next());
                link.send_bytes(*id, command).is_ok()
                    && matches!(
                        answers.find(|it| !matches!(it, Ok(Event::Heartbeat))),
                        Some(Ok(Event::Progress(_)))
                    )
            }
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Control::Agent(link, id, _) = &self.0 {
            link.cancel(*id);
        }
    }
}

/// Agent side.
pub(super) fn serve_job(job: &Job<'_>) -> JobResult {
    let route = decode(&job.request).map_err(|error| encode(&error.to_string()))?;
    serve(&route, &job.more, &|| (job.report_progress)(encode(&())));
    Ok(encode(&()))
}

fn serve(route: &Route, commands: &Receiver<Vec<u8>>, confirm: &dyn Fn()) {
    let mut connections = Vec::new();
    let mut abandoned = None;
    let mut command = accept_until(route, &mut connections, || {
        match commands.recv_timeout(INTERVAL) {
            Ok(command) => Some(Some(command)),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => {
                thread::sleep(INTERVAL);
                let since = abandoned.get_or_insert_with(Instant::now);
                (since.elapsed() >= ABANDONED_WITH_PORT).then_some(None)
            }
        }
    });
    if command.as_deref() == Some(RELEASE_PORT) {
        confirm();
        command = commands.recv().ok();
    }
    let begin = Instant::now();
    while command.is_none()
        && !connections.is_empty()
        && begin.elapsed() < ABANDONED
        && TcpStream::connect_timeout(&route.from, QUIET).is_err()
    {
        thread::sleep(QUIET);
    }
    let begin = Instant::now();
    while !connections.is_empty() {
        let left = CLOSE_TIMEOUT.saturating_sub(begin.elapsed());
        let enough = QUIET.mul_f64(left.div_duration_f64(CLOSE_TIMEOUT));
        connections.retain(|it| locked(&it.last_used).elapsed() < enough);
        thread::sleep(INTERVAL);
    }
    confirm();
}

/// Takes the port when it becomes free, and forwards its connections until `poll` has a result.
fn accept_until<T>(
    route: &Route,
    connections: &mut Vec<Connection>,
    mut poll: impl FnMut() -> Option<T>,
) -> T {
    let mut listener = None;
    loop {
        if let Some(result) = poll() {
            return result;
        }
        listener = listener.or_else(|| {
            let bound = TcpListener::bind(route.from).ok();
            bound.filter(|it| it.set_nonblocking(true).is_ok())
        });
        while let Some(Ok((client, _))) = listener.as_ref().map(TcpListener::accept) {
            // A client whose connection fails tries again, as it would without a relay.
            connections.extend(Connection::forward(client, route));
        }
    }
}

/// A forwarded connection. Dropping it ends the connection.
struct Connection {
    client: Arc<TcpStream>,
    last_used: Arc<Mutex<Instant>>,
}

impl Connection {
    fn forward(client: TcpStream, route: &Route) -> io::Result<Self> {
        client.set_nodelay(true)?;
        let (client, server) = (
            Arc::new(client),
            Arc::new(connect(&route.to.0, route.to.1)?),
        );
        let last_used = Arc::new(Mutex::new(Instant::now()));
        for (from, to) in [(&client, &server), (&server, &client)] {
            let (from, to, last_used) = (Arc::clone(from), Arc::clone(to), Arc::clone(&last_used));
            thread::spawn(move || {
                let mut chunk = vec![0; 16 << 10];
                while let Ok(length @ 1..) = (&*from).read(&mut chunk)
                    && (&*to).write_all(&chunk[..length]).is_ok()
                {
                    *locked(&last_used) = Instant::now();
                }
                to.shutdown(Shutdown::Both)
            });
        }
        Ok(Self { client, last_used })
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let _ = self.client.shutdown(Shutdown::Both);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a relay, a client that uses it, and that client's connection on the other server.
    fn relayed() -> (Relay, SocketAddr, TcpStream, TcpStream) {
        // No other test listens at this address, so none can take the port while it is free.
        let old = TcpListener::bind("127.0.83.1:0").unwrap();
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let from = old.local_addr().unwrap();
        let to = ("127.0.0.1".to_owned(), other.local_addr().unwrap().port());
        let relay = Relay::start(&Host::Local, Route { from, to }).unwrap();
        drop(old);
        let mut attempts = std::iter::repeat_with(|| TcpStream::connect(from));
        let client = attempts.find_map(Result::ok).unwrap();
        (relay, from, client, other.accept().unwrap().0)
    }

    fn is_connected(mut client: &TcpStream, mut server: &TcpStream) -> bool {
        server.write_all(b"x").is_ok() && client.read(&mut [0]).is_ok_and(|length| length == 1)
    }

    #[test]
    fn a_connection_goes_on_while_the_new_server_has_the_port() {
        let (relay, port, client, server) = relayed();
        relay.release_port().unwrap();
        let _new = TcpListener::bind(port).unwrap();
        assert!(is_connected(&client, &server));
        relay.close();
        assert!(!is_connected(&client, &server));
    }

    #[test]
    fn an_abandoned_relay_frees_the_port_and_ends_when_the_server_is_back() {
        let (relay, port, mut client, server) = relayed();
        drop(relay);
        let _new = loop {
            assert!(is_connected(&client, &server));
            match TcpListener::bind(port) {
                Ok(listener) => break listener,
                Err(_) => thread::sleep(QUIET),
            }
        };
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
    }
}
