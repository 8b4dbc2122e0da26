//! Gives a host with systemd another release of Kubernetes or containerd than its disk image has.
//!
//! `scripts/kubernetes --others` fetches the programs. They replace the host's own, also inside its
//! container images, which takes seconds where another disk image would take minutes.
//!
//! Invariant: only the host's own disk is written, never the layers that all hosts share.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::machine::Host;
use crate::debs::Binaries;
use crate::exec;
use crate::kubernetes::{Kubernetes, Version};

const HOST_PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];
const IMAGE_PROGRAMS: [&str; 4] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kube-proxy",
];
const CONTAINERD_PROGRAMS: [&str; 3] = ["containerd", "containerd-shim-runc-v2", "ctr"];

/// Replaces the link to the shared layer that has the program `$1` by a copy without that program,
/// and prints where the program belongs.
const UNSHARE_LAYER: &str = r#"
program=fs/usr/local/bin/$1
for layer in /var/lib/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots/*; do
    [ -e "$layer/$program" ] || continue
    mkdir "$layer.own"
    tar -c -C "$layer/" --exclude="./$program" . | tar -x -C "$layer.own"
    rm -r "$layer"
    mv "$layer.own" "$layer"
    echo "$layer/$program"
done"#;

/// kubeadm before 1.31 reaches the runtime through crictl, which neither Debian nor conda-forge
/// has. This answers what `kubeadm init` and `kubeadm join` ask, from containerd's real state.
const CRICTL: &str = r#"#!/bin/sh
for argument; do
    case $argument in info | inspecti | pull) command=$argument ;; esac
done
case $command in
info) ctr version >/dev/null ;;
inspecti | pull) ctr --namespace=k8s.io images list --quiet | grep -qxF -e "$argument" ;;
*) echo "the test bed's crictl does not implement: $*" >&2 && exit 1 ;;
esac
"#;

impl Host {
    /// Returns the release of Kubernetes that the host has.
    ///
    /// # Errors
    /// `scripts/kubernetes` did not run.
    pub fn kubernetes_version(&self) -> Result<Version> {
        let record = self.version_record();
        if !record.exists() {
            return Kubernetes::find().version();
        }
        let text = fs::read_to_string(record).context("read the host's release")?;
        Version::parse(&text).with_context(|| format!("{text} is not a Kubernetes release"))
    }

    /// Gives a host that is in no cluster yet another release of Kubernetes: `1.22.4` or `1.30.3`.
    /// [`kubeadm_init`](crate::kubernetes::kubeadm_init) then sets up that release.
    ///
    /// # Errors
    /// The release was not fetched, or the host is down or has no systemd.
    pub fn use_kubernetes(&self, release: &str) -> Result<()> {
        ensure!(self.has_systemd(), "{} has no systemd", self.name());
        let programs = Kubernetes::find().other_release(release)?;
        for name in HOST_PROGRAMS {
            self.replace_program(&programs.join(name), &format!("/usr/bin/{name}"))?;
        }
        for name in IMAGE_PROGRAMS {
            let place = self
                .check(&["sh", "-ec", UNSHARE_LAYER, "sh", name])?
                .stdout;
            ensure!(
                place.lines().count() == 1,
                "expected one layer with {name}, found {place:?}"
            );
            self.replace_program(&programs.join(name), place.trim())?;
        }
        let version = format!("v{release}");
        self.name_images_for(&version)?;
        fs::write(self.version_record(), version).context("record the host's release")?;
        self.write("/usr/bin/crictl", CRICTL)?;
        self.check(&["chmod", "755", "/usr/bin/crictl"])?;
        // Only later packages have this file. kubeadm 1.22 takes it for a static pod.
        self.check(&["rm", "-f", "/etc/kubernetes/manifests/.kubelet-keep"])?;
        Ok(())
    }

    /// Gives a host that runs no pod yet another release of containerd: `1.7`, or `2` for the
    /// newest one in Debian. Its configuration and its images stay.
    ///
    /// # Errors
    /// The release was not fetched or does not start, or the host is down or has no systemd.
    pub fn use_containerd(&self, release: &str) -> Result<()> {
        ensure!(self.has_systemd(), "{} has no systemd", self.name());
        self.check(&["systemctl", "stop", "containerd"])?;
        for name in CONTAINERD_PROGRAMS {
            let program = Binaries::find().other_containerd(release, name)?;
            self.replace_program(&program, &format!("/usr/bin/{name}"))?;
        }
        self.check(&["systemctl", "start", "containerd"]).map(drop)
    }

    /// The file outside of the host's disk in which [`Host::use_kubernetes`] notes the release.
    fn version_record(&self) -> PathBuf {
        self.dir.join("kubernetes-version")
    }

    /// `install` removes the old file first, so a program that is running can be replaced.
    fn replace_program(&self, program: &Path, place: &str) -> Result<()> {
        exec::run(Command::new("install").arg(program).arg(self.path(place))).map(drop)
    }

    /// Tags the host's images with the names under which its kubeadm looks for them.
    fn name_images_for(&self, version: &str) -> Result<()> {
        let images = |arguments: &[&str]| {
            self.check(&[&["ctr", "--namespace=k8s.io", "images"], arguments].concat())
        };
        let present = images(&["list", "--quiet"])?.stdout;
        let version = format!("--kubernetes-version={version}");
        let wanted = self.check(&["kubeadm", "config", "images", "list", &version])?;
        for image in wanted.stdout.lines() {
            let (repository, wanted_tag) = image.rsplit_once(':').context("an image has a tag")?;
            let name = repository.rsplit('/').next().unwrap_or(repository);
            for source in present.lines() {
                let Some((_, own_tag)) = source.split_once(&format!("/{name}:")) else {
                    continue;
                };
                // The cluster's configuration names etcd's real release.
                let tag = if name == "etcd" { own_tag } else { wanted_tag };
                let target = format!("{repository}:{tag}");
                if !present.lines().any(|existing| existing == target) {
                    images(&["tag", "--force", source, &target])?;
                }
            }
        }
        Ok(())
    }
}
