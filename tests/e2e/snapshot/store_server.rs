//! A local S3-compatible server: MinIO, which checks signatures. It stores each object as a
//! directory with the object's name.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use etcdha_testbed::run;

use crate::kubernetes::masters::Masters;
use crate::support::TIMEOUT;

pub(crate) const KEY_ID: &str = "AKIDETCDHA";
pub(crate) const SECRET: &str = "a-secret-of-the-tests";
const BUCKET: &str = "etcd";

/// A server with one empty bucket, which is killed on drop.
pub(crate) struct StoreServer {
    root: PathBuf,
    address: SocketAddr,
    child: Option<Child>,
}

impl StoreServer {
    pub(super) fn start(directory: &Path) -> Self {
        Self::start_at(directory, Ipv4Addr::LOCALHOST.into())
    }

    /// The same at another address of this machine, which test hosts can reach.
    fn start_at(directory: &Path, address: IpAddr) -> Self {
        let free = TcpListener::bind((address, 0)).unwrap();
        let address = free.local_addr().unwrap();
        drop(free);
        let mut server = Self {
            root: directory.join("store"),
            address,
            child: None,
        };
        server.start_again();
        server.request(&["--request", "PUT"], "");
        server
    }

    /// Starts a server that the hosts of this cluster can reach.
    pub(crate) fn beside(masters: &Masters, host: &str) -> Self {
        // Connecting sends nothing; it only selects the machine's address on the hosts' network.
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.connect((masters.host(host).address(), 22)).unwrap();
        let scratch = masters.bed.scratch().unwrap();
        Self::start_at(&scratch, socket.local_addr().unwrap().ip())
    }

    pub(super) fn start_again(&mut self) {
        let program = env::var_os("ETCDHA_MINIO").map_or_else(
            || Path::new(env!("CARGO_MANIFEST_DIR")).join("target/minio/bin/minio"),
            PathBuf::from,
        );
        assert!(
            program.exists(),
            "{} is missing: run scripts/fetch store",
            program.display()
        );
        let address = self.address().to_string();
        let child = Command::new(program)
            .args(["server", "--quiet", "--address", &address])
            .arg(&self.root)
            .env("MINIO_ROOT_USER", KEY_ID)
            .env("MINIO_ROOT_PASSWORD", SECRET)
            .env("MINIO_BROWSER", "off")
            // Otherwise it would check for updates online.
            .env("MINIO_UPDATE", "off")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        self.child = Some(child.unwrap());
        // Its liveness endpoint succeeds before it can serve requests, so list the buckets.
        let deadline = Instant::now() + TIMEOUT;
        let buckets = format!("http://{address}/");
        while run(Self::client().args(["--silent", &buckets])).is_err() {
            assert!(Instant::now() < deadline, "the store never got ready");
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// curl as an S3 client that signs its requests.
    fn client() -> Command {
        let user = format!("{KEY_ID}:{SECRET}");
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        curl.args(["--user", &user]);
        curl
    }

    /// Sends an S3 request for an object, and returns the response body.
    fn request(&self, how: &[&str], key: &str) -> Vec<u8> {
        let output = Self::client()
            .args(["--silent", "--show-error"])
            .args(how)
            .arg(format!("http://{}/{BUCKET}/{key}", self.address()))
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{how:?} {key}: {text}");
        output.stdout
    }

    pub(super) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// The environment variables that a client needs to reach it.
    pub(crate) fn variables(&self) -> [(&'static str, String); 3] {
        [
            ("AWS_ENDPOINT_URL", format!("http://{}", self.address)),
            ("AWS_ACCESS_KEY_ID", KEY_ID.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
        ]
    }

    /// Returns an object's contents.
    pub(super) fn object(&self, key: &str) -> Vec<u8> {
        self.request(&[], key)
    }

    /// Returns each object's key and contents. One that is deleted meanwhile is empty.
    pub(crate) fn objects(&self) -> Vec<(String, Vec<u8>)> {
        let (mut open, mut found) = (self.keys(""), Vec::new());
        while let Some(key) = open.pop() {
            let below = self.keys(&key);
            if below.iter().any(|name| name == "xl.meta") {
                let url = format!("http://{}/{BUCKET}/{key}", self.address);
                let output = Self::client().args(["--silent", &url]).output();
                found.push((key, output.unwrap().stdout));
            } else {
                open.extend(below.iter().map(|name| format!("{key}/{name}")));
            }
        }
        found
    }

    pub(super) fn put(&self, key: &str, file: &Path) {
        self.request(&["--upload-file", file.to_str().unwrap()], key);
    }

    pub(super) fn remove(&self, key: &str) {
        self.request(&["--request", "DELETE"], key);
    }

    /// Keys below a prefix, sorted.
    pub(super) fn keys(&self, prefix: &str) -> Vec<String> {
        let Ok(entries) = fs::read_dir(self.root.join(BUCKET).join(prefix)) else {
            return Vec::new();
        };
        let mut names: Vec<_> = entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    /// Multipart uploads that are neither completed nor aborted. Parts that a client sent before it
    /// died may remain after that, until the server sweeps them.
    pub(super) fn uploads(&self) -> BTreeSet<PathBuf> {
        let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
        // A directory for each key, and in it one for each upload.
        entries(&self.root.join(".minio.sys/multipart"))
            .flat_map(|key| entries(&key.path()))
            .map(|upload| upload.path())
            // A part that is stored just after an abort can leave a directory that is no upload.
            .filter(|upload| upload.join("xl.meta").exists())
            .collect()
    }

    /// Bytes of everything that the server keeps, parts of uploads as well.
    pub(super) fn bytes(&self) -> u64 {
        fn below(directory: &Path) -> u64 {
            let Ok(entries) = fs::read_dir(directory) else {
                return 0;
            };
            // What is removed lies in .trash for a while.
            let kept = entries.flatten().filter(|e| e.file_name() != ".trash");
            let sizes = kept.map(|entry| match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => below(&entry.path()),
                Ok(metadata) => metadata.len(),
                Err(_) => 0,
            });
            sizes.sum()
        }
        below(&self.root)
    }
}

impl Drop for StoreServer {
    fn drop(&mut self) {
        self.kill();
    }
}
