//! A proxy in front of a real store that makes chosen requests fail.
//!
//! It forwards the `Host` header as it is, so the store still checks every signature.

use std::collections::HashSet;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// What happens to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// It gets this status and error code, and does not reach the store.
    Refused(u16, &'static str),
    /// It is carried out, and half of the answer arrives.
    CutShort,
    /// It is carried out, and nothing of the answer arrives.
    Unanswered,
}

pub(super) const DENIED: Fault = Fault::Refused(403, "AccessDenied");
pub(super) const THROTTLED: Fault = Fault::Refused(503, "SlowDown");

/// Decides by the method and the target, without its signature, whether a request fails.
type Rule = Box<dyn FnMut(&str) -> Option<Fault> + Send>;

struct State {
    rule: Rule,
    failed: Vec<String>,
}

pub(super) struct StoreProxy {
    pub(super) address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl StoreProxy {
    /// No request fails at first.
    pub(super) fn start(store: SocketAddr) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let state = Arc::new(Mutex::new(State {
            rule: Box::new(|_| None),
            failed: Vec::new(),
        }));
        let proxy = Self {
            address: listener.local_addr().unwrap(),
            state: state.clone(),
        };
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = state.clone();
                thread::spawn(move || serve(&client, store, &state));
            }
        });
        proxy
    }

    pub(super) fn fail(&self, rule: impl FnMut(&str) -> Option<Fault> + Send + 'static) {
        self.state.lock().unwrap().rule = Box::new(rule);
    }

    /// Makes every request fail, and lets it pass when it is repeated.
    pub(super) fn fail_every_first_attempt(&self, fault: Fault) {
        let mut have_failed = HashSet::new();
        self.fail(move |request| {
            let is_repeated = have_failed.remove(request);
            (!is_repeated && have_failed.insert(request.to_owned())).then_some(fault)
        });
    }

    /// Returns the requests that have failed since the last call.
    pub(super) fn take_failed(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().unwrap().failed)
    }
}

/// etcdha sends one request on each connection.
fn serve(mut client: &TcpStream, store: SocketAddr, state: &Mutex<State>) -> io::Result<()> {
    let (head, body) = read_request(client)?;
    let request = describe(&head);
    let fault = {
        let mut state = state.lock().unwrap();
        let fault = (state.rule)(&request);
        state.failed.extend(fault.map(|_| request.clone()));
        fault
    };
    if let Some(Fault::Refused(status, code)) = fault {
        let error = format!("<Error><Code>{code}</Code><Message>No.</Message></Error>");
        let length = error.len();
        let error = if request.starts_with("HEAD") {
            ""
        } else {
            &error
        };
        return write!(
            client,
            "HTTP/1.1 {status} No\r\nContent-Length: {length}\r\n\r\n{error}"
        );
    }
    let mut server = TcpStream::connect(store)?;
    write!(server, "{head}Connection: close\r\n\r\n")?;
    server.write_all(&body)?;
    let mut answer = Vec::new();
    server.read_to_end(&mut answer)?;
    let end_of_head = answer
        .windows(4)
        .position(|it| it == b"\r\n\r\n")
        .unwrap_or(0)
        + 4;
    match fault {
        Some(Fault::Unanswered) => answer.clear(),
        Some(_) if answer.len() > end_of_head => {
            answer.truncate(end_of_head.midpoint(answer.len()));
        }
        Some(_) => answer.truncate(end_of_head / 2),
        None => {}
    }
    client.write_all(&answer)
}

/// Returns the head without its empty last line, and the body.
fn read_request(client: &TcpStream) -> io::Result<(String, Vec<u8>)> {
    let mut reader = BufReader::new(client);
    let (mut head, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        if line.trim().is_empty() {
            break;
        }
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
        head += &line;
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok((head, body))
}

fn describe(head: &str) -> String {
    let mut words = head.split(' ');
    let (method, target) = (words.next().unwrap(), words.next().unwrap_or_default());
    let parts = target
        .split(['?', '&'])
        .filter(|part| !part.starts_with("X-Amz-"));
    format!("{method} {}", Vec::from_iter(parts).join(" "))
}
