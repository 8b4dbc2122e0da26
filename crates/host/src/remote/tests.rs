//! Remote files behave exactly like local ones.

use std::io::{Read, Write};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, thread};

use etcdha_model::SecretBytes;
use rustls::SignatureScheme;
use rustls::sign::SigningKey;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::access::Reader;
use crate::client_key::KeyFile;
use crate::files::{self, FileError};
use crate::lock::{LockError, RunLock};
use crate::pairs::{self, Pair};
use crate::{Host, HostPath, node, processes, space, staged_dir, stat, walk};

/// Connects to an agent that runs in this process.
pub(super) fn link(work: fn(&Job<'_>) -> JobResult) -> Link {
    let (local, remote) = UnixStream::pair().unwrap();
    let from = remote.try_clone().unwrap();
    thread::spawn(move || serve(from, remote, "0.0.0", &work));
    Link::begin(local.try_clone().unwrap(), local, IDLE_TIMEOUT).unwrap()
}

pub(super) fn remote_host(link: Link, reconnect: Option<Reconnect>) -> Host {
    let target = Target {
        name: "m1".into(),
        ..Target::default()
    };
    Host::Ssh(RemoteHost::new(target, Ok(link), reconnect))
}

/// This machine as a host with `ssh:`.
pub(crate) fn connected_host() -> Host {
    remote_host(link(no_handler), None)
}

fn no_handler(job: &Job<'_>) -> JobResult {
    Err(encode(&job.name))
}

/// The results of operations on a directory, with its path masked.
struct Transcript<'a> {
    host: &'a Host,
    dir: &'a Path,
    lines: Vec<String>,
}

impl Transcript<'_> {
    fn at(&self, name: &str) -> HostPath {
        self.host.path(self.dir.join(name))
    }

    fn add<T: std::fmt::Debug>(&mut self, what: &str, result: Result<T, FileError>) {
        let text = match result {
            Ok(done) => format!("{done:?}"),
            Err(error) => format!("{error}: {} ({:?})", error.source, error.source.kind()),
        };
        let place = self.host.path(self.dir).to_string();
        self.lines
            .push(format!("{what}: {}", text.replace(&place, "DIR")));
    }
}

fn run_all_operations(host: &Host, dir: &Path) -> Vec<String> {
    let lines = Vec::new();
    let mut transcript = Transcript { host, dir, lines };
    files_are_written_and_read(&mut transcript);
    files_are_inspected(&mut transcript);
    names_change(&mut transcript);
    transcript.lines
}

fn files_are_written_and_read(transcript: &mut Transcript<'_>) {
    let [dir, file, none] = ["a", "a/x", "a/none"].map(|name| transcript.at(name));
    transcript.add("make", files::ensure_dir(transcript.at("a/b"), 0o750));
    transcript.add("write", files::write_atomic(&file, b"\0text\xff", 0o640));
    transcript.add("write new", files::write_new(&file, b"", 0o640));
    transcript.add(
        "write nowhere",
        files::write_atomic(none.join("x"), b"", 0o600),
    );
    transcript.add("read", files::read(&file));
    transcript.add("read none", files::read(&none));
    transcript.add("read optional", files::read_optional(&none));
    transcript.add("read a directory", files::read_optional(&dir));
    transcript.add("read a part", files::read_part(&file, 1, 4));
    transcript.add("mode", files::change_mode(&file, 0o600));
    transcript.add("give", files::chown(&file, None, None));
    let pair = Pair {
        key_path: transcript.at("pki/x.key"),
        key: Some(SecretBytes(b"key".to_vec().into())),
        cert_path: transcript.at("pki/x.crt"),
        cert: b"certificate".to_vec(),
    };
    let (key, cert) = (pair.key_path.clone(), pair.cert_path.clone());
    transcript.add("pair", pairs::commit(&[pair], 0o700));
    transcript.add("recover", pairs::recover(&key, &cert));
    let walked = walk::walk(transcript.at("pki"), &|path| path.to_owned()).map(|files| {
        let file = |file: &walk::WalkedFile| {
            let contents = file.contents.clone().map(|it| it.to_vec());
            (file.path.clone(), file.mode, contents)
        };
        files.iter().map(file).collect::<Vec<_>>()
    });
    transcript.add("walk", walked);
}

fn files_are_inspected(transcript: &mut Transcript<'_>) {
    let [dir, file, none] = ["a", "a/x", "a/none"].map(|name| transcript.at(name));
    for path in [&dir, &file, &none] {
        let found = stat::at(path);
        let found = found.map(|found| found.map(|it| (it.kind, it.mode, it.uid)));
        transcript.add("look", found);
        transcript.add("list", files::list(path));
        transcript.add("demand", files::require_dir(path));
        transcript.add("spent", files::has_only_leftovers(path));
        transcript.add("locked", files::is_locked(path));
    }
    let link = transcript.at("link");
    symlink("a/x", transcript.dir.join("link")).unwrap();
    let found = stat::link_at(&link).map(|found| found.map(|it| it.kind));
    transcript.add("look at a link", found);
    transcript.add("one mount", staged_dir::is_same_mount(&dir, &file));
    transcript.add("space", space::free_bytes(&dir).map(|_| ()));
    let (host, on_host) = (transcript.host, transcript.dir.join("a/x"));
    let open = files::replaceable_by_others(host, &on_host);
    transcript.add("open to others", open.map(|it| it.is_some()));
    let (uid, groups) = (7, Vec::new());
    let barrier = Reader { uid, groups }.blocker(host, &on_host);
    transcript.add("barrier", barrier.map(|it| it.is_some()));
}

fn names_change(transcript: &mut Transcript<'_>) {
    let [file, new] = ["a/x", "a/y"].map(|name| transcript.at(name));
    transcript.add("rename", files::rename(&file, &new));
    transcript.add("rename none", files::rename(&file, &new));
    transcript.add(
        "rename onto",
        staged_dir::rename_new(&new, transcript.at("a/b")),
    );
    transcript.add("remove", files::remove(&new));
    transcript.add(
        "remove a full directory",
        files::remove_empty_dir(transcript.host.path(transcript.dir)),
    );
    transcript.add("remove all", files::remove_tree(transcript.at("a")));
    transcript.add("is there", stat::exists(transcript.at("a")));
}

#[test]
fn a_remote_file_behaves_like_a_local_one() {
    let host = remote_host(link(no_handler), None);
    let [local, remote] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let expected = run_all_operations(&Host::Local, local.path());
    assert_eq!(run_all_operations(&host, remote.path()), expected);
    assert!(expected.len() > 30);

    assert!(fs::metadata(remote.path().join("pki/x.key")).is_ok());

    let own = std::env::current_exe().unwrap();
    let own = own.file_name().unwrap().to_string_lossy();
    assert!(!processes::of(&host, &own).unwrap().is_empty());
    let pki = host.path(remote.path().join("pki"));
    let across = files::rename(pki, local.path().join("x")).unwrap_err();
    assert_eq!(across.source.kind(), io::ErrorKind::CrossesDevices);
}

/// Like [`connected_host`], with the number of bytes that the agent has sent.
fn metered_host() -> (Host, Arc<AtomicUsize>) {
    struct Metered(UnixStream, Arc<AtomicUsize>);
    impl Read for Metered {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let length = self.0.read(buffer)?;
            self.1.fetch_add(length, Ordering::SeqCst);
            Ok(length)
        }
    }
    let (local, remote) = UnixStream::pair().unwrap();
    let from = remote.try_clone().unwrap();
    thread::spawn(move || serve(from, remote, "0.0.0", &no_handler));
    let received = Arc::<AtomicUsize>::default();
    let metered = Metered(local.try_clone().unwrap(), Arc::clone(&received));
    let link = Link::begin(metered, local, IDLE_TIMEOUT).unwrap();
    (remote_host(link, None), received)
}

#[test]
fn a_log_is_searched_on_its_host_and_copied_without_its_zeros() {
    const HEAD: &[u8] = include_bytes!("../../../../tests/data/restores/restore-3.5.wal.head");
    let (dir, (host, received)) = (tempfile::tempdir().unwrap(), metered_host());
    let mut segment = HEAD.to_vec();
    segment.resize(4 << 20, 0);
    files::write_atomic(dir.path().join("0.wal"), &segment, 0o600).unwrap();
    files::write_atomic(dir.path().join("1.wal"), &[0; 4096], 0o600).unwrap();
    let log = host.path(dir.path());

    let end = node::read_log_end(&log).unwrap().unwrap();
    assert_eq!((end.term, end.index), (1, 3));
    assert!(files::read_part(log.join("0.wal"), 0, 8 << 20).unwrap() == segment);
    assert!(received.load(Ordering::SeqCst) < 4096, "{received:?}");
}

#[test]
fn a_key_is_copied_between_hosts_and_is_encrypted_on_the_way() {
    let dir = tempfile::tempdir().unwrap();
    let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    let original = dir.path().join("ca.key");
    files::write_new(&original, key.as_bytes(), 0o600).unwrap();
    let [one, other] = [(); 2].map(|()| remote_host(link(no_handler), None));
    let routes = [(&one, &other), (&Host::Local, &one), (&one, &Host::Local)];
    for (number, (from, to)) in routes.into_iter().enumerate() {
        let copy = dir.path().join(number.to_string());
        let transfer = || crate::transfer::copy(&from.path(&original), &to.path(&copy), 0o600);
        transfer().unwrap();
        assert_eq!(fs::read_to_string(&copy).unwrap(), key);
        assert_eq!(stat::require(&copy).unwrap().mode, 0o600);
        assert!(transfer().is_err(), "an existing file is never replaced");
    }
    let recipient = crate::transfer::new_identity().to_public().to_string();
    let request = Request::ReadEncrypted(original, vec![recipient]);
    let ((), sent) = one.remote().unwrap().request(&request, &[]).unwrap();
    assert!(!String::from_utf8_lossy(&sent).contains(key.lines().nth(1).unwrap()));
}

#[test]
fn a_private_key_stays_where_it_is_and_signs_there() {
    let host = remote_host(link(no_handler), None);
    let dir = tempfile::tempdir().unwrap();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let text = format!("{}\n# its certificate is beside it\n", key.serialize_pem());
    let on_host = |name: &str| host.path(dir.path().join(name));
    for (name, contents) in [("x.key", text.as_bytes()), ("x.der", key.serialized_der())] {
        files::write_new(dir.path().join(name), contents, 0o600).unwrap();
        let read = files::read(on_host(name)).unwrap();
        let walked = walk::read_one(on_host(name)).unwrap().contents.unwrap();
        for returned in [&read, &*walked] {
            let secret = &key.serialized_der()[36..60];
            assert!(!returned.windows(24).any(|part| part == secret));
            assert!(!String::from_utf8_lossy(returned).contains("BEGIN PRIVATE KEY"));
        }
        // Written back to its host, the placeholder becomes the key; nobody else gets the key.
        files::write_atomic(on_host("copy"), &read, 0o600).unwrap();
        assert_eq!(fs::read(dir.path().join("copy")).unwrap(), contents);
        let error = files::write_new(dir.path().join("here"), &read, 0o600).unwrap_err();
        assert!(
            error.source.to_string().contains("another host"),
            "{}",
            error.source
        );

        let identity = keys::RemoteSigningKey::of(&KeyFile::of(&on_host(name), read)).unwrap();
        let offered = [
            SignatureScheme::RSA_PSS_SHA256,
            SignatureScheme::ECDSA_NISTP256_SHA256,
        ];
        let signer = identity.choose_scheme(&offered).unwrap();
        let signature = signer.sign(b"text").unwrap();
        let public = aws_lc_rs::signature::UnparsedPublicKey::new(
            &aws_lc_rs::signature::ECDSA_P256_SHA256_ASN1,
            key.public_key_raw(),
        );
        public.verify(b"text", &signature).unwrap();
        assert!(identity.choose_scheme(&offered[..1]).is_none());
    }
}

#[tokio::test]
async fn a_tunnel_forwards_in_both_directions() {
    forwards_in_both_directions(false).await;
    forwards_in_both_directions(true).await;
}

async fn forwards_in_both_directions(is_compressed: bool) {
    let host = remote_host(link(no_handler), None);
    let host = host.remote().unwrap();
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port();
    let echo = thread::spawn(move || {
        let (mut stream, _) = server.accept().unwrap();
        let mut received = vec![0; 3 << 20];
        stream.read_exact(&mut received).unwrap();
        stream.write_all(&received).unwrap();
    });
    let tunnel = Tunnel {
        host: "127.0.0.1".to_owned(),
        port,
        is_compressed,
        tls: None,
    };
    let (stream, _) = host.dial(&tunnel).unwrap();
    let sent: Vec<u8> = (0..3_u32 << 20).map(|at| (at % 251) as u8).collect();
    let ((mut from, mut to), mut received) = (tokio::io::split(stream), Vec::new());
    tokio::try_join!(to.write_all(&sent), from.read_to_end(&mut received)).unwrap();
    assert!(received == sent, "{} bytes", received.len());
    echo.join().unwrap();
    let (_stream, mut opening) = host.dial(&tunnel).unwrap();
    let error = opening.next().await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
}

#[test]
fn a_lost_connection_is_reconnected_or_reported() {
    let broken = || {
        let (local, remote) = UnixStream::pair().unwrap();
        let (from, to) = (remote.try_clone().unwrap(), remote.try_clone().unwrap());
        thread::spawn(move || serve(from, to, "0.0.0", &no_handler));
        let link = Link::begin(local.try_clone().unwrap(), local, IDLE_TIMEOUT).unwrap();
        remote.shutdown(std::net::Shutdown::Both).unwrap();
        link
    };
    let host = remote_host(broken(), Some(Box::new(|| Ok(link(no_handler)))));
    assert!(!files::list(host.path("/proc")).unwrap().is_empty());

    let host = remote_host(broken(), None);
    let error = files::list(host.path("/proc")).unwrap_err();
    assert_eq!(error.to_string(), "reach m1:/");
    assert!(
        error.source.to_string().contains("connection has ended"),
        "{}",
        error.source
    );
    assert!(files::write_atomic(host.path("/tmp/etcdha-test"), b"", 0o600).is_err());
    assert!(stat::exists(host.root()).is_err());
}

#[test]
fn a_lock_outlives_the_connection_that_took_it() {
    let dir = tempfile::tempdir().unwrap();
    let (local, remote) = UnixStream::pair().unwrap();
    let (from, to) = (remote.try_clone().unwrap(), remote.try_clone().unwrap());
    thread::spawn(move || serve(from, to, "0.0.0", &no_handler));
    let first = Link::begin(local.try_clone().unwrap(), local, IDLE_TIMEOUT).unwrap();
    let host = remote_host(first, Some(Box::new(|| Ok(link(no_handler)))));
    let path = dir.path().join("run.lock");
    let held = RunLock::take(host.path(&path), "first").unwrap();
    let is_held = || matches!(RunLock::take(&path, "second"), Err(LockError::Held { .. }));
    assert!(is_held());
    remote.shutdown(std::net::Shutdown::Both).unwrap();
    thread::sleep(WATCH_INTERVAL * 4);
    assert!(is_held(), "another run could begin beside this one");
    drop(held);
    assert!(!is_held());
}

#[test]
fn a_job_reports_progress_and_can_be_cancelled() {
    fn count(job: &Job<'_>) -> JobResult {
        let mut done = 0;
        while !job.is_cancelled.load(Ordering::Relaxed) {
            done += 1;
            (job.report_progress)(encode(&done));
            thread::sleep(Duration::from_millis(1));
        }
        Err(encode(&"taken back"))
    }
    let mut received = 0;
    let mut on_progress = |report: Option<Payload>| {
        received += u32::from(report.is_some());
        received < 3
    };
    let ended = link(count).run_job("count", encode(&()), &[], &mut on_progress);
    std::assert_matches!(ended, Err(RpcError::Failed(why)) if why == encode(&"taken back"));
    assert!(received >= 3);
}

#[test]
fn a_lock_that_another_run_has_held_meanwhile_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("run.lock");
    let (local, remote) = UnixStream::pair().unwrap();
    let (from, to) = (remote.try_clone().unwrap(), remote.try_clone().unwrap());
    thread::spawn(move || serve(from, to, "0.0.0", &no_handler));
    let first = Link::begin(local.try_clone().unwrap(), local, IDLE_TIMEOUT).unwrap();
    let lock_file = path.clone();
    let reconnect: Reconnect = Box::new(move || {
        while RunLock::take(&lock_file, "second").is_err() {
            thread::yield_now();
        }
        Ok(link(no_handler))
    });
    let connection = RemoteHost::new(Target::default(), Ok(first), Some(reconnect));
    let host = Host::Ssh(Arc::clone(&connection));
    let _held = RunLock::take(host.path(&path), "first").unwrap();
    remote.shutdown(std::net::Shutdown::Both).unwrap();
    let error = stat::exists(host.root()).unwrap_err();
    assert!(
        error.source.to_string().contains("another run"),
        "{}",
        error.source
    );
    assert!(connection.has_lost_lock());
}
