//! What the real kubelet and the container runtime leave on a host for each pod: its directory, and
//! the logs of its containers in the CRI's format.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, PipeWriter, Write};
use std::path::PathBuf;
use std::thread;

use anyhow::{Context, Result};

use super::pod::Pod;
use super::rootfs::Mount;

/// Creates the file for a container's termination message, in the pod's directory.
pub(super) fn termination_log(pod: &Pod, container: &str) -> Result<Mount> {
    let directory = format!("/var/lib/kubelet/pods/{}/containers/{container}", pod.uid);
    fs::create_dir_all(&directory).with_context(|| format!("make {directory}"))?;
    let source = PathBuf::from(directory).join("0");
    File::create(&source).context("make the termination log")?;
    Ok(Mount {
        source,
        target: "/dev/termination-log".into(),
        read_only: false,
    })
}

/// Returns the output for one run of a container. Its lines go to `plain` as well.
pub(super) fn log(pod: &Pod, container: &str, node: &str, mut plain: File) -> Result<PipeWriter> {
    let (namespace, name, uid) = (&pod.namespace, &pod.name, &pod.uid);
    let directory = format!("/var/log/pods/{namespace}_{name}-{node}_{uid}/{container}");
    fs::create_dir_all(&directory).with_context(|| format!("make {directory}"))?;
    let runs = fs::read_dir(&directory).context("list the logs")?.count();
    let mut log = File::create(format!("{directory}/{runs}.log")).context("make the log")?;
    let (reader, writer) = io::pipe().context("make a pipe")?;
    thread::spawn(move || {
        for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line);
            let now = jiff::Timestamp::now();
            // The container must not stall on a full disk.
            let _ = writeln!(log, "{now} stderr F {line}");
            let _ = writeln!(plain, "{line}");
        }
    });
    Ok(writer)
}
