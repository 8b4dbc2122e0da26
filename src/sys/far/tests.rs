//! Whoever uses a file can't tell whether it is here or on another host.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;
use std::thread;

use rustls::SignatureScheme;
use rustls::sign::SigningKey;

use super::*;
use crate::sys::access::Reader;
use crate::sys::files::{self, FileError};
use crate::sys::lock::{LockError, RunLock};
use crate::sys::pairs::{self, Pair, SecretBytes};
use crate::sys::{links, look, processes, space, staged_dir, walk};

/// A far end in this process.
fn link(work: fn(&Job<'_>) -> Ended) -> Link {
    let (near, far) = UnixStream::pair().unwrap();
    let from = far.try_clone().unwrap();
    thread::spawn(move || serve(from, far, "0.0.0", &work));
    Link::begin(near.try_clone().unwrap(), near, SILENCE).unwrap()
}

fn nothing(job: &Job<'_>) -> Ended {
    Err(encoded(&job.name))
}

/// What was done with a directory, in words that hold no path of it.
struct Told<'a> {
    dir: &'a Path,
    words: Vec<String>,
}

impl Told<'_> {
    fn at(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    fn add<T: std::fmt::Debug>(&mut self, what: &str, result: Result<T, FileError>) {
        let text = match result {
            Ok(done) => format!("{done:?}"),
            Err(error) => format!("{error}: {} ({:?})", error.source, error.source.kind()),
        };
        let place = self.dir.display().to_string();
        self.words
            .push(format!("{what}: {}", text.replace(&place, "DIR")));
    }
}

fn all_that_is_done(dir: &Path) -> Vec<String> {
    let words = Vec::new();
    let mut told = Told { dir, words };
    files_are_written_and_read(&mut told);
    files_are_looked_at(&mut told);
    names_change(&mut told);
    told.words
}

fn files_are_written_and_read(told: &mut Told<'_>) {
    let [dir, file, none] = ["a", "a/x", "a/none"].map(|name| told.at(name));
    told.add("make", files::ensure_dir(&told.at("a/b"), 0o750));
    told.add("write", files::write_atomic(&file, b"\0text\xff", 0o640));
    told.add("write new", files::write_new(&file, b"", 0o640));
    told.add(
        "write nowhere",
        files::write_atomic(&none.join("x"), b"", 0o600),
    );
    told.add("read", files::read(&file));
    told.add("read none", files::read(&none));
    told.add("read optional", files::read_optional(&none));
    told.add("read a directory", files::read_optional(&dir));
    told.add("read a part", files::read_part(&file, 1, 4));
    told.add("mode", files::change_mode(&file, 0o600));
    told.add("give", files::give(&file, None, None));
    let pair = Pair {
        key_path: told.at("pki/x.key"),
        key: Some(SecretBytes(b"key".to_vec().into())),
        cert_path: told.at("pki/x.crt"),
        cert: b"certificate".to_vec(),
    };
    let (key, cert) = (pair.key_path.clone(), pair.cert_path.clone());
    told.add("pair", pairs::commit(&[pair], 0o700));
    told.add("recover", pairs::recover(&key, &cert));
    let walked = walk::walk(&told.at("pki"), &|path| path.to_owned()).map(|files| {
        let file = |file: &walk::WalkedFile| {
            let contents = file.contents.clone().map(|it| it.to_vec());
            (file.path.clone(), file.mode, contents)
        };
        files.iter().map(file).collect::<Vec<_>>()
    });
    told.add("walk", walked);
}

fn files_are_looked_at(told: &mut Told<'_>) {
    let [dir, file, none] = ["a", "a/x", "a/none"].map(|name| told.at(name));
    for path in [&dir, &file, &none] {
        let found = look::at(path);
        let found = found.map(|found| found.map(|it| (it.kind, it.mode, it.uid)));
        told.add("look", found);
        told.add("list", files::list(path));
        told.add("demand", files::demand_dir(path));
        told.add("spent", Ok(files::is_spent(path)));
        told.add("locked", files::is_locked(path));
    }
    let link = told.at("link");
    symlink("a/x", dir_here(&link)).unwrap();
    let found = look::link_at(&link).map(|found| found.map(|it| it.kind));
    told.add("look at a link", found);
    told.add("one mount", staged_dir::is_one_mount(&dir, &file));
    told.add("space", space::free_bytes(&dir).map(|_| ()));
    let open = files::open_to_others(&file, told.dir);
    told.add("open to others", Ok(open.is_some()));
    let (uid, groups) = (7, Vec::new());
    let barrier = Reader { uid, groups }.barrier(&file, told.dir);
    told.add("barrier", Ok(barrier.is_some()));
}

fn names_change(told: &mut Told<'_>) {
    let [file, new] = ["a/x", "a/y"].map(|name| told.at(name));
    told.add("rename", files::rename(&file, &new));
    told.add("rename none", files::rename(&file, &new));
    told.add("rename onto", staged_dir::rename_new(&new, &told.at("a/b")));
    told.add("remove", files::remove(&new));
    told.add("remove a full directory", files::remove_empty_dir(told.dir));
    told.add("remove all", files::remove_tree(&told.at("a")));
    told.add("is there", Ok(look::exists(&told.at("a"))));
}

/// The path on this machine of one that may be a far host's.
fn dir_here(dir: &Path) -> PathBuf {
    host_of(dir).map_or_else(|| dir.to_owned(), |(_, inside)| inside)
}

#[test]
fn a_far_file_is_like_a_near_one() {
    let root = PathBuf::from("/run/etcdha/hosts/test-alike");
    join(root.clone(), Vec::new(), Ok(link(nothing)), None);
    let [near, far] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let expected = all_that_is_done(near.path());
    let far_path = root.join(links::inside(far.path()));
    assert_eq!(all_that_is_done(&far_path), expected);
    assert!(expected.len() > 30);
    assert!(
        !root.exists(),
        "nothing is made below a far host's root directory"
    );
    assert!(fs::metadata(far.path().join("pki/x.key")).is_ok());

    let own = std::env::current_exe().unwrap();
    let own = own.file_name().unwrap().to_string_lossy();
    assert!(!processes::of(&root, &own).is_empty());
    let across = files::rename(&far_path.join("pki"), &near.path().join("x")).unwrap_err();
    assert_eq!(across.source.kind(), io::ErrorKind::CrossesDevices);
}

#[test]
fn a_private_key_stays_where_it_is_and_signs_there() {
    let root = PathBuf::from("/run/etcdha/hosts/test-keys");
    join(root.clone(), Vec::new(), Ok(link(nothing)), None);
    let dir = tempfile::tempdir().unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let text = format!("{}\n# its certificate is beside it\n", key.serialize_pem());
    let there = |name: &str| root.join(links::inside(&dir.path().join(name)));
    for (name, contents) in [("x.key", text.as_bytes()), ("x.der", key.serialized_der())] {
        files::write_new(&dir.path().join(name), contents, 0o600).unwrap();
        let read = files::read(&there(name)).unwrap();
        let walked = walk::read_one(&there(name)).unwrap().contents.unwrap();
        for told in [&read, &*walked] {
            let secret = &key.serialized_der()[36..60];
            assert!(!told.windows(24).any(|part| part == secret));
            assert!(!String::from_utf8_lossy(told).contains("BEGIN PRIVATE KEY"));
        }
        // Back on its host it is what it was; nobody else gets it.
        files::write_atomic(&there("copy"), &read, 0o600).unwrap();
        assert_eq!(fs::read(dir.path().join("copy")).unwrap(), contents);
        let error = files::write_new(&dir.path().join("here"), &read, 0o600).unwrap_err();
        assert!(
            error.source.to_string().contains("another host"),
            "{}",
            error.source
        );

        let identity = keys::SignsThere::of(&read).unwrap();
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

#[test]
fn a_host_passes_on_what_a_server_says() {
    let root = PathBuf::from("/run/etcdha/hosts/test-dial");
    join(root.clone(), Vec::new(), Ok(link(nothing)), None);
    let (host, _) = host_of(&root).unwrap();
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port();
    let echo = thread::spawn(move || {
        let (mut stream, _) = server.accept().unwrap();
        let mut heard = vec![0; 3 << 20];
        stream.read_exact(&mut heard).unwrap();
        stream.write_all(&heard).unwrap();
    });
    let mut stream = host.dial("127.0.0.1", port).unwrap();
    let said: Vec<u8> = (0..3_u32 << 20).map(|at| (at % 251) as u8).collect();
    let mut to = stream.try_clone().unwrap();
    let saying = said.clone();
    let speaking = thread::spawn(move || to.write_all(&saying).unwrap());
    let mut heard = Vec::new();
    stream.read_to_end(&mut heard).unwrap();
    assert!(heard == said, "{} bytes", heard.len());
    speaking.join().unwrap();
    echo.join().unwrap();
    let error = host.dial("127.0.0.1", port).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
}

#[test]
fn a_lost_connection_is_made_anew_or_told() {
    let root = PathBuf::from("/run/etcdha/hosts/test-lost");
    let broken = || {
        let (near, far) = UnixStream::pair().unwrap();
        let (from, to) = (far.try_clone().unwrap(), far.try_clone().unwrap());
        thread::spawn(move || serve(from, to, "0.0.0", &nothing));
        let link = Link::begin(near.try_clone().unwrap(), near, SILENCE).unwrap();
        far.shutdown(std::net::Shutdown::Both).unwrap();
        link
    };
    join(
        root.clone(),
        Vec::new(),
        Ok(broken()),
        Some(Box::new(|| Ok(link(nothing)))),
    );
    assert!(!files::list(&root.join("proc")).unwrap().is_empty());

    join(root.clone(), Vec::new(), Ok(broken()), None);
    let error = files::list(&root.join("proc")).unwrap_err();
    assert_eq!(error.to_string(), format!("reach {}", root.display()));
    assert!(
        error.source.to_string().contains("connection has ended"),
        "{}",
        error.source
    );
    assert!(files::write_atomic(&root.join("tmp/etcdha-test"), b"", 0o600).is_err());
    assert!(!look::exists(&root));
}

#[test]
fn a_lock_outlives_the_connection_that_took_it() {
    let (root, dir) = (
        PathBuf::from("/run/etcdha/hosts/test-lock"),
        tempfile::tempdir().unwrap(),
    );
    let (near, far) = UnixStream::pair().unwrap();
    let (from, to) = (far.try_clone().unwrap(), far.try_clone().unwrap());
    thread::spawn(move || serve(from, to, "0.0.0", &nothing));
    let first = Link::begin(near.try_clone().unwrap(), near, SILENCE).unwrap();
    join(
        root.clone(),
        Vec::new(),
        Ok(first),
        Some(Box::new(|| Ok(link(nothing)))),
    );
    let path = dir.path().join("run.lock");
    let held = RunLock::take(&root.join(links::inside(&path)), "first").unwrap();
    let is_held = || matches!(RunLock::take(&path, "second"), Err(LockError::Held { .. }));
    assert!(is_held());
    far.shutdown(std::net::Shutdown::Both).unwrap();
    thread::sleep(WATCH * 4);
    assert!(is_held(), "another run could begin beside this one");
    drop(held);
    assert!(!is_held());
}

#[test]
fn a_job_tells_how_far_it_is_and_can_be_ended() {
    fn count(job: &Job<'_>) -> Ended {
        let mut done = 0;
        while !job.is_ended.load(Ordering::Relaxed) {
            done += 1;
            (job.tell)(encoded(&done));
            thread::sleep(Duration::from_millis(1));
        }
        Err(encoded(&"taken back"))
    }
    let mut heard = 0;
    let mut news = |told: Option<Text>| {
        heard += u32::from(told.is_some());
        heard < 3
    };
    let ended = link(count).ask("count", encoded(&()), &[], &mut news);
    assert!(matches!(ended, Err(NoAnswer::Failed(why)) if why == encoded(&"taken back")));
    assert!(heard >= 3);
}
