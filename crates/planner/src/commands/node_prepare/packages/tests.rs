use etcdha_formats::packages::{ImageArchive, PackageFile};
use etcdha_steps::DependsOn;

use super::*;

const FILES: [&str; 10] = [
    "/etc/containerd/config.toml",
    "/lib/systemd/system/containerd.service",
    "/lib/systemd/system/kubelet.service",
    "/lib/systemd/system/kubelet.service.d/10-kubeadm.conf",
    "/opt/cni/bin/bridge",
    "/usr/bin/containerd",
    "/usr/bin/kubeadm",
    "/usr/bin/kubectl",
    "/usr/bin/kubelet",
    "/usr/sbin/runc",
];

fn packages() -> Index {
    let file = |path: &str| PackageFile {
        path: path.into(),
        mode: 0o755,
        size: 10,
        sha256: "new".into(),
    };
    let archive = |name: &str| ImageArchive {
        file: name.into(),
        names: vec![name.into()],
        size: 100,
        sha256: "new".into(),
    };
    Index {
        architecture: "amd64".into(),
        kubernetes: "v1.34.3".parse().unwrap(),
        files: FILES.map(file).into(),
        images: ["etcd", "pause"].map(archive).into(),
    }
}

fn bare() -> PackageHost {
    PackageHost {
        name: "m1".parse().unwrap(),
        is_in_use: false,
        architecture: "amd64",
        files: [].into(),
        shadowing: Vec::new(),
        read_only: Vec::new(),
        runtime: Runtime::Missing,
        units: [].into(),
        free: [1000; 2],
        shares_space: true,
    }
}

/// A host whose files all have this digest.
fn installed(sha256: &str) -> PackageHost {
    PackageHost {
        files: FILES
            .map(|path| (path.into(), (sha256.into(), 0o755)))
            .into(),
        runtime: Runtime::Running(["etcd", "pause"].map(Into::into).into()),
        units: [KUBELET_UNIT, RUNTIME_UNIT]
            .map(|it| (it, "enabled".into()))
            .into(),
        ..bare()
    }
}

fn render(host: PackageHost) -> String {
    let plan = plan(&packages(), &[host]).unwrap();
    assert!(
        plan.steps
            .iter()
            .all(|it| it.depends_on == DependsOn::OwnHost)
    );
    let steps = plan.steps.iter().map(|step| step.action.to_string());
    Vec::from_iter(steps.chain(plan.notes)).join("\n")
}

#[test]
fn a_bare_host_gets_everything_and_a_complete_one_nothing() {
    insta::assert_snapshot!(render(bare()), @r"
    install containerd: 4 files, 40 B
    install kubeadm and the kubelet: 4 files, 40 B
    install tools and plugins: 2 files, 20 B
    enable kubelet.service
    enable and start containerd.service
    import 2 images, 200 B
    ");
    assert_eq!(render(installed("new")), "");
}

#[test]
fn an_image_must_be_in_the_packages_or_on_the_host() {
    let (mut packages, mut host) = (packages(), bare());
    packages.images[0].names = vec!["docker.io/own/etcd:1".into()];
    let needed = ["own/etcd:1".to_owned(), "a.io/kube-proxy:2".to_owned()];
    let refusal = ensure_images(&packages, &host, &needed).unwrap_err();
    assert_eq!(
        refusal.what,
        "neither m1 nor the packages have these images:\na.io/kube-proxy:2"
    );
    for runtime in [
        Runtime::Running([needed[1].clone()].into()),
        Runtime::Stopped,
    ] {
        host.runtime = runtime;
        ensure_images(&packages, &host, &needed).unwrap();
    }
    packages.images.clear();
    ensure_images(&packages, &bare(), &needed).unwrap();
}

#[test]
fn what_is_in_use_is_never_replaced() {
    let mut host = installed("old");
    host.files.remove(Path::new("/usr/bin/kubectl"));
    host.runtime = Runtime::Running(["etcd".into()].into());
    insta::assert_snapshot!(render(host.clone()), @r"
    install kubeadm and the kubelet: 4 files, 40 B, replacing 4
    install tools and plugins: 2 files, 20 B, replacing 1
    import 1 image, 100 B
    m1 keeps what it uses, and does not get the packages' containerd: /etc/containerd/config.toml and 3 more.
    ");
    (host.is_in_use, host.runtime) = (true, Runtime::Stopped);
    insta::assert_snapshot!(render(host), @r"
    install tools and plugins: 1 file, 10 B
    start containerd.service
    import 2 images, 200 B
    m1 keeps what it uses, and does not get the packages' containerd: /etc/containerd/config.toml and 3 more.
    m1 keeps what it uses, and does not get the packages' kubeadm and the kubelet: /lib/systemd/system/kubelet.service and 3 more.
    m1 keeps what it uses, and does not get the packages' tools and plugins: /opt/cni/bin/bridge.
    ");
}

#[test]
fn a_host_on_which_they_would_not_work_is_refused() {
    let refused = |change: fn(&mut PackageHost)| {
        let mut host = bare();
        change(&mut host);
        plan(&packages(), &[bare(), host]).unwrap_err().id.as_str()
    };
    assert_eq!(refused(|it| it.architecture = "arm64"), "packages-unfit");
    assert_eq!(
        refused(|it| it.runtime = Runtime::Other("CRI-O")),
        "packages-unfit"
    );
    assert_eq!(
        refused(|it| it.shadowing.push("/x".into())),
        "program-shadowed"
    );
    assert_eq!(refused(|it| it.free[0] = 899), "disk-space");
    assert_eq!(
        refused(|it| it.units = [(KUBELET_UNIT, "masked".into())].into()),
        "file-masked"
    );
    let mut without_runtime = packages();
    without_runtime.files.remove(5);
    let refusal = plan(&without_runtime, &[bare()]).unwrap_err();
    assert_eq!(refusal.id.as_str(), "packages-unfit");
}

#[test]
fn a_read_only_directory_is_refused_only_if_a_file_has_to_go_there() {
    let with_read_only = |mut host: PackageHost| {
        host.read_only = vec!["/usr/bin".into()];
        plan(&packages(), &[host])
    };
    let refusal = with_read_only(bare()).unwrap_err();
    assert_eq!(refusal.id.as_str(), "packages-unfit");
    assert!(refusal.what.contains("/usr/bin, which is read-only"));
    with_read_only(installed("new")).unwrap();
}
