//! Takes a component's manifest to another release, and keeps what somebody has changed in it.
//!
//! `kubeadm upgrade` writes a manifest anew, which loses such changes. Here kubeadm renders the pod for
//! the old release and for the new one, and only the difference between those is applied. Where both
//! kubeadm and the operator have changed a value, the operator's stays.

use serde_json::{Map, Value, json};

use super::compare::merge_key;
use super::{Component, ComponentError, ComponentPod, items, main_container};
use crate::yaml::{Yaml, write};

/// Returns the manifest with `image`, and with what kubeadm has changed from `old` to `new`.
///
/// # Errors
/// One of the three is not the component's pod.
pub fn upgraded_manifest(
    component: Component,
    manifest: &[u8],
    [old, new]: [&[u8]; 2],
    image: &str,
) -> Result<String, ComponentError> {
    let [own, old, new] = [manifest, old, new].map(|text| with_flags_by_name(component, text));
    let mut pod = merged(&own?, &old?, &new?, None);
    let container = main_container(&mut pod, component);
    let container = container.ok_or(ComponentError::NoContainer(component.name()))?;
    let command = container["command"].take();
    let mut words = vec![command["program"].clone()];
    let mut flags = Vec::from_iter(command["flags"].as_object().into_iter().flatten());
    flags.sort_by_key(|(name, _)| *name);
    for (name, values) in flags {
        let values = items(values).filter_map(Value::as_str);
        words.extend(values.map(|value| format!("--{name}={value}").into()));
    }
    container["command"] = words.into();
    container["image"] = image.into();
    let json = || format!("{pod:#}\n");
    Ok(Yaml::of(&pod).map_or_else(json, |yaml| write(&yaml)))
}

/// Returns the whole pod. Its command is an object, so that each flag is merged by itself.
fn with_flags_by_name(component: Component, text: &[u8]) -> Result<Value, ComponentError> {
    let ComponentPod { program, flags, .. } = ComponentPod::parse(component, text)?;
    let mut pod = super::document_of(text)?;
    if let Some(Value::Object(container)) = main_container(&mut pod, component) {
        container.shift_remove("args");
        let command = json!({"program": program, "flags": flags});
        container.insert("command".to_owned(), command);
    }
    Ok(pod)
}

/// Null stands for a missing value. `key` is the field that identifies the items of a list.
fn merged(own: &Value, old: &Value, new: &Value, key: Option<&str>) -> Value {
    match (own, key) {
        _ if own == old => new.clone(),
        _ if new == old => own.clone(),
        (Value::Object(fields), _) if new.is_object() => {
            let added = new.as_object().into_iter().flat_map(Map::keys);
            let names = fields
                .keys()
                .chain(added.filter(|it| !fields.contains_key(*it)));
            let merge = |name: &String| {
                let value = merged(&own[name], &old[name], &new[name], merge_key(name));
                (!value.is_null()).then(|| (name.clone(), value))
            };
            Value::Object(names.filter_map(merge).collect())
        }
        (Value::Array(list), Some(key)) => {
            let added = items(new).filter(|item| with_key_of(item, key, own).is_null());
            let merge = |item: &Value| {
                let [own, old, new] = [own, old, new].map(|list| with_key_of(item, key, list));
                // Several ports may have one number.
                let own = if list.contains(item) { item } else { own };
                Some(merged(own, old, new, None)).filter(|value| !value.is_null())
            };
            list.iter().chain(added).filter_map(merge).collect()
        }
        _ => own.clone(),
    }
}

fn with_key_of<'a>(item: &Value, key: &str, list: &'a Value) -> &'a Value {
    let found = items(list).find(|other| other[key] == item[key]);
    found.unwrap_or(&Value::Null)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "apiVersion: v1
kind: Pod
metadata: {name: kube-scheduler, creationTimestamp: null}
spec:
  containers:
  - name: kube-scheduler
    image: old
    command: [kube-scheduler, --dropped=1, --changed=1, --both=1, --unwanted=1]
    livenessProbe: {httpGet: {host: 127.0.0.1, port: 10259}}
  volumes: [{name: a, hostPath: {path: /a}}]
";

    fn new() -> String {
        OLD.replace(
            "--dropped=1, --changed=1, --both=1",
            "--added=2, --changed=2, --both=2",
        )
        .replace(
            "port: 10259}}",
            "port: probe}}\n    ports: [{name: probe, containerPort: 10259}]",
        )
        .replace("/a}}]", "/a}}, {name: new, hostPath: {path: /new}}]")
    }

    fn upgraded(manifest: &str) -> String {
        let new = new();
        let rendered = [OLD.as_bytes(), new.as_bytes()];
        upgraded_manifest(Component::Scheduler, manifest.as_bytes(), rendered, "new").unwrap()
    }

    #[test]
    fn an_untouched_manifest_becomes_kubeadms() {
        let parse = |text: &str| ComponentPod::parse(Component::Scheduler, text.as_bytes());
        let expected = new().replace("image: old", "image: new");
        assert_eq!(parse(&upgraded(OLD)).unwrap(), parse(&expected).unwrap());
    }

    #[test]
    fn changes_by_hand_stay_beside_kubeadms() {
        let edited = OLD
            .replace("--both=1, --unwanted=1]", "--both=3]\n    args: [--issuer, z, --issuer=a, '--x=$(X)']")
            .replace("127.0.0.1", "10.0.0.11")
            .replace("  volumes: [", "  - {name: sidecar, image: own, env: [{name: A, value: 'true'}]}\n  volumes: [{name: own, emptyDir: {}}, ");
        insta::assert_snapshot!(upgraded(&edited), @r#"
        apiVersion: v1
        kind: Pod
        metadata:
          name: kube-scheduler
        spec:
          containers:
          - name: kube-scheduler
            image: new
            command:
            - kube-scheduler
            - --added=2
            - --both=3
            - --changed=2
            - --issuer=z
            - --issuer=a
            - --x=$(X)
            livenessProbe:
              httpGet:
                host: 10.0.0.11
                port: probe
            ports:
            - name: probe
              containerPort: 10259
          - name: sidecar
            image: own
            env:
            - name: A
              value: "true"
          volumes:
          - name: own
            emptyDir: {}
          - name: a
            hostPath:
              path: /a
          - name: new
            hostPath:
              path: /new
        "#);
    }
}
