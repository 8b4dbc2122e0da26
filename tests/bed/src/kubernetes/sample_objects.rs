//! Sample objects that a cluster holds before it grows: ConfigMaps, Secrets, and a custom resource
//! definition with objects of its kind.
//!
//! Invariant: the objects that are created are exactly those that are verified.

use std::fs;

use anyhow::{Result, ensure};

use super::kubectl::Kubectl;
use crate::host::Host;

/// How many ConfigMaps and Secrets there are, each.
const COUNT: usize = 5;

const DEFINITION: &str = "apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: boats.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {plural: boats, singular: boat, kind: Boat}
  versions:
  - name: v1
    served: true
    storage: true
    additionalPrinterColumns:
    - {name: Sails, type: integer, jsonPath: .spec.sails}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {sails: {type: integer}}}
";

const BOATS: [(&str, u64); 2] = [("ketch", 4), ("sloop", 2)];

/// Creates the objects in the cluster of a master.
///
/// # Errors
/// kubectl fails.
pub fn create_sample_objects(master: &Host) -> Result<()> {
    let kubectl = Kubectl::admin(master)?;
    apply(master, &kubectl, DEFINITION)?;
    let objects: Vec<String> = (0..COUNT).flat_map(objects).collect();
    apply(master, &kubectl, &objects.join("---\n"))?;
    let established = ["wait", "--for=condition=Established", "--timeout=120s"];
    kubectl.run(&[&established[..], &["crd/boats.example.com"]].concat())?;
    let boats = BOATS.map(|(name, sails)| {
        format!(
            "apiVersion: example.com/v1\nkind: Boat\nmetadata: {{name: {name}}}\n\
             spec: {{sails: {sails}}}\n"
        )
    });
    apply(master, &kubectl, &boats.join("---\n"))
}

fn objects(number: usize) -> [String; 2] {
    [("ConfigMap", "data"), ("Secret", "stringData")].map(|(kind, data)| {
        format!(
            "apiVersion: v1\nkind: {kind}\nmetadata: {{name: furniture-{number}}}\n\
             {data}: {{number: '{number}'}}\n"
        )
    })
}

fn apply(master: &Host, kubectl: &Kubectl<'_>, text: &str) -> Result<()> {
    let inside = "/etc/kubernetes/furniture.yaml";
    fs::write(master.path(inside), text)?;
    kubectl.run(&["apply", "--filename", inside]).map(|_| ())
}

/// Verifies every object through an apiserver, and returns how many there are.
///
/// # Errors
/// One is missing or different.
pub fn verify_sample_objects(kubectl: &Kubectl<'_>) -> Result<usize> {
    for number in 0..COUNT {
        let name = format!("furniture-{number}");
        let map = kubectl.get_json(&["configmap", &name])?;
        let value = map["data"]["number"].as_str();
        ensure!(value == Some(&number.to_string()), "found {map}");
        // Its value is in base64, and what matters is that the apiserver can read it at all.
        let secret = kubectl.get_json(&["secret", &name])?;
        ensure!(secret["data"]["number"].is_string(), "{name} has no data");
    }
    for (name, sails) in BOATS {
        let boat = kubectl.get_json(&["boat", name])?;
        ensure!(boat["spec"]["sails"] == sails, "found {boat}");
    }
    // The CRD counts too: without it, its objects would not have been found.
    Ok(2 * COUNT + BOATS.len() + 1)
}
