//! Gives hosts the release of Kubernetes before that of their disk image, so that they can be upgraded.
//!
//! `scripts/kubernetes --previous` fetches it. The hosts keep the images of their own release.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};

use super::Kubernetes;
use crate::exec;
use crate::host::Host;

const PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];

/// Builds the packages of the programs in /usr/bin, whose release is `$1`, in the repository `$2`. Like
/// the real one, the kubelet's restarts its service. dpkg warns of each package without a list of files.
const BUILD_DEBS: &str = r#"
for name in $(dpkg-query -W -f '${binary:Package}\n'); do touch /var/lib/dpkg/info/$name.list; done
mkdir -p $2 && cd $2
for name in kubeadm kubelet kubectl; do
    mkdir -p /$name/DEBIAN /$name/usr/bin && cp /usr/bin/$name /$name/usr/bin/
    printf 'Package: %s\nVersion: %s-1.1\nArchitecture: all\nMaintainer: tests\nDescription: %s\n' \
        $name $1 $name >/$name/DEBIAN/control
    printf '#!/bin/sh\n[ %s != kubelet ] || systemctl restart kubelet\n' $name >/$name/DEBIAN/postinst
    chmod -R 755 /$name
    dpkg-deb -Znone --build /$name $name.deb >/dev/null
    cat /$name/DEBIAN/control >>Packages
    printf 'Filename: ./%s.deb\nSize: %s\nSHA256: %s\n\n' $name $(stat -c %s $name.deb) \
        $(sha256sum $name.deb | cut -c -64) >>Packages
    rm -r /$name
done"#;

const INSTALL_DEBS: &str = r#"
dpkg --install $1/*.deb && rm $1/*.deb && : >$1/Packages
apt-mark hold kubeadm kubelet kubectl
echo "deb [trusted=yes] copy:$1 ./" >/etc/apt/sources.list.d/kubernetes.list"#;

const BUILD_RPMS: &str = r#"
command -v dnf || { apt-get update && apt-get install --yes --no-install-recommends dnf rpm createrepo-c; }
for name in kubeadm kubelet kubectl; do
    cat >/tmp/$name.spec <<END
Name: $name
Version: $1
Release: 150500.1.1
Summary: $name
License: Apache-2.0
AutoReqProv: no
%description
%install
install -D /usr/bin/$name %{buildroot}/usr/bin/$name
%files
/usr/bin/$name
END
    rpmbuild -bb --define "_rpmdir $2" --define '_binary_payload w.ufdio' \
        --define '__os_install_post %{nil}' --define '_build_id_links none' /tmp/$name.spec
done
createrepo_c $2"#;

const INSTALL_RPMS: &str = r#"
mkdir -p /etc/dnf/vars /etc/yum.repos.d && echo 9 >/etc/dnf/vars/releasever
printf '[kubernetes]\nname=Kubernetes\nbaseurl=file://%s/\ngpgcheck=0\nexclude=kubelet kubeadm kubectl\n' \
    $1 >/etc/yum.repos.d/kubernetes.repo
dnf install --assumeyes --disableexcludes=kubernetes kubeadm kubelet kubectl"#;

/// How a host has got its programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Installer {
    /// They were copied.
    Files,
    /// They are on hold, and the host has a repository for each minor release, as pkgs.k8s.io has.
    Apt,
    /// The same with dnf, whose file for the repository excludes them.
    Dnf,
}

impl Kubernetes {
    /// Copies kubeadm, the kubelet or kubectl of this release over the host's own.
    ///
    /// # Errors
    /// The release was not fetched, or the host is down.
    pub fn install(&self, host: &Host, name: &str) -> Result<()> {
        let place = host.path(format!("/usr/bin/{name}"));
        // `install` removes the old file first, so a program that is running can be replaced.
        exec::run(Command::new("install").arg(self.program(name)?).arg(place)).map(drop)
    }

    /// Gives a host that is in no cluster the programs and images of the release before this one.
    /// kube-proxy stays the same program.
    ///
    /// # Errors
    /// That release was not fetched, or the host is down.
    pub fn install_previous(&self, host: &Host, installer: Installer) -> Result<()> {
        let previous = self.previous();
        let scripts = match installer {
            Installer::Files => None,
            Installer::Apt => Some(("deb", BUILD_DEBS, INSTALL_DEBS)),
            Installer::Dnf => Some(("rpm", BUILD_RPMS, INSTALL_RPMS)),
        };
        let build = |release: &Self, kind: &str, script: &str| {
            let version = release.version()?;
            let repository = format!("/srv/core:/stable:/v1.{}/{kind}", version.minor);
            let number = version.to_string().split_off(1);
            host.check(&["sh", "-ec", script, "sh", &number, &repository])?;
            anyhow::Ok(repository)
        };
        if let Some((kind, script, _)) = scripts {
            build(self, kind, script)?;
        }
        for name in PROGRAMS {
            previous.install(host, name)?;
        }
        if let Some((kind, script, install)) = scripts {
            let repository = build(&previous, kind, script)?;
            host.check(&["sh", "-ec", install, "sh", &repository])?;
        }
        previous.import_images(host)
    }

    fn import_images(&self, host: &Host) -> Result<()> {
        let ctr = |args: &[&str]| host.check(&[&["ctr", "-n=k8s.io", "images"], args].concat());
        for name in [
            "kube-apiserver",
            "kube-controller-manager",
            "kube-scheduler",
        ] {
            fs::copy(self.image(name)?, host.path("/root/image.tar"))?;
            ctr(&["import", "/root/image.tar"])?;
        }
        let version = format!("--kubernetes-version={}", self.version()?);
        let wanted = host.check(&["kubeadm", "config", "images", "list", &version])?;
        let present = ctr(&["ls", "-q"])?.stdout;
        for image in wanted.stdout.lines().filter(|it| !it.contains("/etcd:")) {
            let tagged = image.rsplit('/').next().unwrap_or(image);
            let (name, _) = tagged.split_once(':').context("an image has a tag")?;
            let find = |text: &str| present.lines().find(|it| it.contains(text));
            let source = find(tagged).or(find(&format!("/{name}:")));
            let source = source.with_context(|| format!("the host has no image of {name}"))?;
            if source != image {
                ctr(&["tag", source, image])?;
            }
        }
        Ok(())
    }
}
