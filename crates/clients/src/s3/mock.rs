//! A mock store that misbehaves: it stores other bytes, fails late, or sends too much. Correct
//! behaviour is tested against a real server, in `tests/e2e/snapshot`.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use zeroize::Zeroizing;

use super::{S3Access, S3Client, S3Credentials, S3Settings};

/// A request that was received.
#[derive(Clone, Debug)]
pub(super) struct MockRequest {
    /// `GET`, `PUT`, …
    pub(super) method: String,
    /// The path, and the query without the signature.
    pub(super) target: String,
    pub(super) body: Vec<u8>,
}

/// A response: status, headers, body.
pub(super) type MockResponse = (u16, Vec<(&'static str, String)>, Vec<u8>);

pub(super) struct MockStore {
    address: String,
    requests: Arc<Mutex<Vec<MockRequest>>>,
}

impl MockStore {
    /// Starts the server. `answer` receives all requests so far, and answers the last one.
    pub(super) fn start(
        answer: impl Fn(&[MockRequest]) -> MockResponse + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let all = requests.clone();
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                serve(stream, &all, &answer);
            }
        });
        Self { address, requests }
    }

    pub(super) fn requests(&self) -> Vec<MockRequest> {
        self.requests.lock().unwrap().clone()
    }

    pub(super) fn access(&self) -> S3Access {
        let settings = S3Settings {
            endpoint: Some(format!("http://{}", self.address)),
            credentials: Some(S3Credentials {
                key_id: Zeroizing::new("ID".into()),
                secret: Zeroizing::new("secret".into()),
                session_token: None,
            }),
            timeout: Duration::from_secs(20),
            ..S3Settings::default()
        };
        settings.access().unwrap()
    }

    pub(super) fn client(&self) -> S3Client {
        S3Client::new(&self.access(), "etcd").unwrap()
    }
}

fn serve(
    stream: TcpStream,
    all: &Mutex<Vec<MockRequest>>,
    answer: &impl Fn(&[MockRequest]) -> MockResponse,
) {
    let mut reader = BufReader::new(stream);
    let Some(request) = read(&mut reader) else {
        return;
    };
    let (method, response) = {
        let mut all = all.lock().unwrap();
        let method = request.method.clone();
        all.push(request);
        (method, answer(&all))
    };
    let (status, headers, body) = response;
    let mut head = format!("HTTP/1.1 {status} told\r\nconnection: close\r\n");
    let has_length = headers.iter().any(|(name, _)| *name == "content-length");
    for (name, value) in headers {
        head += &format!("{name}: {value}\r\n");
    }
    if !has_length && method != "HEAD" {
        head += &format!("content-length: {}\r\n", body.len());
    }
    // The client may hang up early.
    let mut stream = reader.into_inner();
    let _ = stream.write_all(format!("{head}\r\n").as_bytes());
    if method != "HEAD" {
        let _ = stream.write_all(&body);
    }
}

fn read(reader: &mut impl BufRead) -> Option<MockRequest> {
    let mut line = String::new();
    reader.read_line(&mut line).ok()?;
    let mut words = line.split_whitespace();
    let (method, target) = (words.next()?.to_owned(), words.next()?.to_owned());
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        let (name, value) = line.split_once(':').unwrap_or((line.trim(), ""));
        if name.is_empty() {
            break;
        }
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse().ok()?;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    let query = query.split('&').filter(|pair| !pair.starts_with("X-Amz-"));
    let query = query.collect::<Vec<_>>().join("&");
    Some(MockRequest {
        method,
        target: format!("{path}?{query}"),
        body,
    })
}
