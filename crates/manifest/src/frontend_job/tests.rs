//! Snapshots of the generated files.

use super::*;
use crate::lint::{LintFile, Severity, lint};
use crate::pod::StaticPod;

fn job(privileged: bool) -> FrontendJob {
    FrontendJob {
        image: "etcdha:0.1.0".into(),
        binary: "/etcdha".into(),
        config: "/etc/etcdha/frontend/frontend.yaml".into(),
        state: "/var/lib/etcdha/frontend".into(),
        health: ([127, 0, 0, 1], 10269).into(),
        privileged,
    }
}

#[test]
fn the_static_pod_in_full_passes_the_lint() {
    for privileged in [false, true] {
        let text = render_static_pod(&job(privileged)).unwrap();
        let pod = StaticPod::parse(text.as_bytes()).unwrap();
        assert_eq!(pod.name(), NAME);
        let manifest_path = "/etc/kubernetes/manifests/etcdha-frontend.yaml";
        let report = lint(&[LintFile::new(manifest_path, pod)]);
        let bad = report
            .findings
            .iter()
            .find(|it| it.severity != Severity::Info);
        assert_eq!(bad, None);
        assert!(is_ours(text.as_bytes()));
        insta::assert_snapshot!(format!("pod_privileged_{privileged}"), text);
    }
}

#[test]
fn the_unit_in_full() {
    insta::assert_snapshot!(render_unit(&job(false)).unwrap());
}

#[test]
fn kernel_files_in_full() {
    let settings = [("net.ipv4.vs.expire_nodest_conn", "1")];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    insta::assert_snapshot!(render_sysctls(&settings.into()), @r"
    # Written by etcdha frontend; changes are lost when it is run again.
    -net.ipv4.vs.expire_nodest_conn = 1
    ");
    insta::assert_snapshot!(render_modules(["ip_vs", "ip_vs_rr"]), @r"
    # Written by etcdha frontend; changes are lost when it is run again.
    ip_vs
    ip_vs_rr
    ");
}

#[test]
fn what_would_be_misread_is_refused() {
    let broken = |change: fn(&mut FrontendJob)| {
        let mut job = job(false);
        change(&mut job);
        let pod = render_static_pod(&job).err();
        [pod, render_unit(&job).err()].map(|it| it.map(|it| it.to_string()).unwrap_or_default())
    };
    let config = broken(|job| job.config = "/etc/my files/frontend.yaml".into());
    assert!(config.iter().all(|it| it.contains("/etc/my files")));
    let image = broken(|job| job.image = "a b".into());
    assert!(image[0].contains("not a valid image") && image[1].is_empty());
}

proptest::proptest! {
    #[test]
    fn program_and_image_read_back(name in "[a-z%$#;é@:/.-]{1,12}", privileged: bool) {
        let mut job = job(privileged);
        (job.binary, job.image) = (format!("/{name}").into(), name);
        let unit = render_unit(&job).unwrap();
        proptest::prop_assert_eq!(program_in(unit.as_bytes()), Some(job.binary.clone()));
        let pod = render_static_pod(&job).unwrap();
        proptest::prop_assert_eq!(image_in(pod.as_bytes()), Some((job.image, privileged)));
    }
}
