//! How does a test host get as far away as a data centre? Through a relay that holds every byte back: netem is not in every kernel.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// Returns a port of the loopback address that leads to `server`, until this program ends.
pub(super) fn relay(server: SocketAddr, round_trip: Duration) -> io::Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let port = listener.local_addr()?.port();
    // Whoever connects after a failure is refused, and says so.
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (client, server) = (listener.accept()?.0, TcpStream::connect(server)?);
            pass(client.try_clone()?, server.try_clone()?, round_trip / 2)?;
            pass(server, client, round_trip / 2)?;
        }
    });
    Ok(port)
}

fn pass(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (send, on_its_way) = mpsc::channel();
    thread::spawn(move || {
        let mut piece = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut piece)
            && send
                .send((Instant::now(), piece[..length].to_vec()))
                .is_ok()
        {}
    });
    thread::spawn(move || {
        for (sent, bytes) in on_its_way {
            thread::sleep(delay.saturating_sub(sent.elapsed()));
            to.write_all(&bytes)?;
        }
        to.shutdown(Shutdown::Write)
    });
    Ok(())
}
