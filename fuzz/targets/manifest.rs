//! Checks that a manifest edit either has the requested effect or is rejected.

use etcdha_manifest::bootstrap::{Bootstrap, joining_pod};
use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::patch::{Edit, HostMount, patch};
use etcdha_manifest::pod::StaticPod;

const VALUE: &str = "https://[::1]:2379,'a: #b'";

/// Real etcd and apiserver flags, so that some edits hit a flag that is present.
const NAMES: [&str; 3] = ["data-dir", "etcd-servers", "name"];

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    assert_cannot_bootstrap(text);
    let Ok(pod) = StaticPod::parse(text.as_bytes()) else {
        return;
    };
    assert_eq!(patch(text, &[]).as_deref(), Ok(text));
    // One edit per run, or the fuzzer would get through few manifests per second.
    let pick = text.len();
    let Some(container) = pod.containers.get(pick % pod.containers.len().max(1)) else {
        return;
    };
    let container = &container.name.value;
    let edit = edit(pick, container, NAMES[pick % NAMES.len()]);
    let Ok(after) = patch(text, std::slice::from_ref(&edit)) else {
        return;
    };
    let pod = StaticPod::parse(after.as_bytes());
    let pod = pod.unwrap_or_else(|error| panic!("{edit:?} made no pod: {error}\n{after}"));
    match edit {
        Edit::SetFlag { name, .. } | Edit::AddFlag { name, .. } => {
            assert_flag_value(&pod, container, &name, Some(VALUE));
        }
        Edit::RemoveFlag { name, .. } => assert_flag_value(&pod, container, &name, None),
        Edit::SetAnnotation { .. } | Edit::AddMount { .. } | Edit::SetImage { .. } | Edit::RepeatFlag { .. } | Edit::RemoveMount { .. } => {}
    }
}

/// Checks that the edits that prevent a member from bootstrapping a second cluster take effect.
fn assert_cannot_bootstrap(text: &str) {
    if let Ok(after) = joining_pod(text) {
        assert_ne!(Bootstrap::of_pod(&after), Bootstrap::Founds);
    }
}

fn edit(pick: usize, container: &str, name: &str) -> Edit {
    let (container, name, value) = (container.to_owned(), name.to_owned(), VALUE.to_owned());
    match pick / NAMES.len() % 7 {
5 => Edit::RepeatFlag { container, name, value },
6 => Edit::RemoveMount { container, mount_path: "/var/lib/etcd".to_owned() },
        0 => Edit::SetFlag {
            container,
            name,
            value,
        },
        1 => Edit::AddFlag {
            container,
            name,
            value,
            after: None,
        },
        2 => Edit::RemoveFlag { container, name },
        3 => Edit::SetAnnotation {
            key: "etcdha.dev/x".to_owned(),
            value,
        },
        _ => {
            let mount = HostMount {
                volume: "pki".to_owned(),
                host_path: "/srv/pki".to_owned(),
                host_type: Some("Directory".to_owned()),
                mount_path: "/srv/pki".to_owned(),
                read_only: true,
            };
            Edit::AddMount { container, mount }
        }
    }
}

/// Asserts that the program in `container` receives the expected value for the flag `name`.
fn assert_flag_value(pod: &StaticPod, container: &str, name: &str, expected: Option<&str>) {
    let container = pod.containers.iter().find(|c| c.name.value == container);
    let container = container.expect("it was edited");
    if let Some(program) = Program::of(container) {
        let flags = Flags::of(container, program.dialect());
        assert_eq!(flags.value(name), expected, "--{name}");
    }
}
