//! Lets an agent hand its own program to another host, which has no agent yet and fetches it by HTTP.
//!
//! The port is open only until that host has the program. Whoever connects gets the same file, which
//! is no secret, and the receiver checks its digest before it runs it.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use super::RemoteHost;
use super::agent::{Job, JobResult};
use super::link::{Event, Link};
use super::wire::{decode, encode};

/// Name of the agent's job.
pub(super) const JOB: &str = "offer";

const INTERVAL: Duration = Duration::from_millis(10);

/// How long a client may be silent, or not read.
const TIMEOUT: Duration = Duration::from_secs(5);

const MAX_REQUEST_BYTES: u64 = 4096;

/// An open port on a host. Dropping this closes it.
pub struct Offer {
    pub address: SocketAddr,
    link: Arc<Link>,
    id: u64,
}

impl Offer {
    /// Opens a port at one of the host's addresses. Returns `None` if that fails.
    pub fn begin(host: &RemoteHost, ip: IpAddr) -> Option<Self> {
        let link = host.link().ok()?;
        let (id, events) = link.begin_job(JOB, encode(&ip), &[]).ok()?;
        let mut events = std::iter::repeat_with(|| events.next());
        let Some(Ok(Event::Progress(address))) =
            events.find(|it| !matches!(it, Ok(Event::Heartbeat)))
        else {
            return None;
        };
        let address = decode(&address).ok()?;
        Some(Self { address, link, id })
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.link.cancel(self.id);
    }
}

/// Agent side.
pub(super) fn serve_job(job: &Job<'_>) -> JobResult {
    let serve = || -> io::Result<()> {
        let listener = TcpListener::bind((decode::<IpAddr>(&job.request)?, 0))?;
        listener.set_nonblocking(true)?;
        (job.report_progress)(encode(&listener.local_addr()?));
        while !job.is_cancelled.load(Ordering::Relaxed) {
            match listener.accept() {
                // The client notices a failure.
                Ok((client, _)) => drop(send_program(client)),
                Err(_) => thread::sleep(INTERVAL),
            }
        }
        Ok(())
    };
    serve().map_err(|error| encode(&error.to_string()))?;
    Ok(encode(&()))
}

fn send_program(mut client: TcpStream) -> io::Result<u64> {
    client.set_read_timeout(Some(TIMEOUT))?;
    client.set_write_timeout(Some(TIMEOUT))?;
    // Closing a socket with unread bytes would reset the connection.
    for line in BufReader::new((&client).take(MAX_REQUEST_BYTES)).lines() {
        if line?.is_empty() {
            break;
        }
    }
    let mut program = File::open("/proc/self/exe")?;
    let length = program.metadata()?.len();
    client.write_all(format!("HTTP/1.0 200 OK\r\nContent-Length: {length}\r\n\r\n").as_bytes())?;
    io::copy(&mut program, &mut client)
}
