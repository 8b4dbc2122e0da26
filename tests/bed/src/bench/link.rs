//! Simulates the operator's link to the hosts with a TCP relay, because not every kernel has netem.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;

/// The distance and the speed of a link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Args)]
pub(crate) struct LinkOptions {
    /// Add this to each round trip between the operator and the hosts
    #[arg(long, value_name = "MILLISECONDS", default_value = "0")]
    pub(super) delay: u32,
    /// Limit what all hosts together get from the operator, and what they send
    #[arg(long, value_name = "MBIT/S")]
    pub(super) bandwidth: Option<NonZeroU32>,
}

/// Command-line options of a link to one server.
#[derive(Debug, Clone, Args)]
pub(crate) struct RelayOptions {
    server: SocketAddr,
    #[command(flatten)]
    link: LinkOptions,
}

/// Prints a port of the loopback address, and forwards it until this process is ended.
///
/// # Errors
/// No port is free.
pub(crate) fn relay(options: &RelayOptions) -> anyhow::Result<()> {
    let port = Link::new(options.link).relay(Ipv4Addr::LOCALHOST.into(), options.server)?;
    println!("{port}");
    loop {
        thread::park();
    }
}

/// A link that all its connections share.
#[derive(Debug, Clone)]
pub(super) struct Link(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    options: LinkOptions,
    /// For each direction, when all that it has accepted will have been sent.
    busy_until: [Instant; 2],
    bytes: usize,
}

impl Link {
    pub(super) fn new(options: LinkOptions) -> Self {
        Self(Arc::new(Mutex::new(State {
            options,
            busy_until: [Instant::now(); 2],
            bytes: 0,
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set(&self, options: LinkOptions) {
        self.state().options = options;
    }

    /// Returns the bytes that have crossed it in either direction.
    pub(super) fn bytes(&self) -> usize {
        self.state().bytes
    }

    /// Returns a port at `address` that forwards to `server` until this process exits.
    pub(super) fn relay(&self, address: IpAddr, server: SocketAddr) -> io::Result<u16> {
        let listener = TcpListener::bind((address, 0))?;
        let (port, link) = (listener.local_addr()?.port(), self.clone());
        // After a failure, later connections are refused, which the client reports.
        thread::spawn(move || -> io::Result<()> {
            loop {
                let (client, server) = (listener.accept()?.0, TcpStream::connect(server)?);
                link.forward(client.try_clone()?, server.try_clone()?, 0)?;
                link.forward(server, client, 1)?;
            }
        });
        Ok(port)
    }

    /// Returns when these bytes will have been sent, and when they will arrive.
    fn schedule(&self, direction: usize, bytes: usize) -> (Instant, Instant) {
        let mut state = self.state();
        let LinkOptions { delay, bandwidth } = state.options;
        let at_one_megabit = Duration::from_micros(8 * bytes as u64);
        let sending = bandwidth.map_or(Duration::ZERO, |it| at_one_megabit / it.get());
        let sent = state.busy_until[direction].max(Instant::now()) + sending;
        state.busy_until[direction] = sent;
        state.bytes += bytes;
        (sent, sent + Duration::from_millis(delay.into()) / 2)
    }

    fn forward(&self, mut from: TcpStream, mut to: TcpStream, direction: usize) -> io::Result<()> {
        let sleep_until = |time: Instant| thread::sleep(time.duration_since(Instant::now()));
        to.set_nodelay(true)?;
        let ((send, in_flight), link) = (mpsc::channel(), self.clone());
        thread::spawn(move || {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(length @ 1..) = from.read(&mut buffer) {
                let (sent, arrival) = link.schedule(direction, length);
                if send.send((arrival, buffer[..length].to_vec())).is_err() {
                    break;
                }
                sleep_until(sent);
            }
        });
        thread::spawn(move || {
            for (arrival, bytes) in in_flight {
                sleep_until(arrival);
                to.write_all(&bytes)?;
            }
            to.shutdown(Shutdown::Write)
        });
        Ok(())
    }
}
