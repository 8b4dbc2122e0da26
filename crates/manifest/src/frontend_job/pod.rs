//! The controller's static pod. It uses no kubeconfig and no service account, because it has to
//! work before the apiserver can be reached at all.

use std::path::Path;

use super::{FrontendJob, FrontendJobError, MARK, NAME, command, is_ours, path};
use crate::flags::escaped;
use crate::pod::StaticPod;
use crate::yaml::{Yaml, write};

/// Renders the static pod.
///
/// # Errors
/// A path can't be mounted, or the image is invalid.
pub fn render_static_pod(job: &FrontendJob) -> Result<String, FrontendJobError> {
    let labels = Yaml::Named(vec![
        ("component".to_owned(), Yaml::text(NAME)),
        ("tier".to_owned(), Yaml::text("node")),
    ]);
    let metadata = Yaml::Map(vec![
        ("labels", labels),
        ("name", Yaml::text(NAME)),
        ("namespace", Yaml::text("kube-system")),
    ]);
    let pod = Yaml::Map(vec![
        ("apiVersion", Yaml::text("v1")),
        ("kind", Yaml::text("Pod")),
        ("metadata", metadata),
        ("spec", Yaml::Map(spec(job)?)),
    ]);
    Ok(format!("{MARK}{}", write(&pod)))
}

/// Returns the image of a pod that was rendered here, and whether the pod is privileged.
pub fn image_in(manifest: &[u8]) -> Option<(String, bool)> {
    let pod = StaticPod::parse(manifest)
        .ok()
        .filter(|_| is_ours(manifest))?;
    let value = crate::yaml::to_value(&pod.tree).ok()?;
    let is_privileged = value["spec"]["containers"][0]["securityContext"]["privileged"] == true;
    Some((pod.containers.first()?.image.clone()?.value, is_privileged))
}

fn spec(job: &FrontendJob) -> Result<Vec<(&'static str, Yaml)>, FrontendJobError> {
    let directory = job.config.parent().unwrap_or(Path::new("/"));
    // The kubelet creates the state directory; the configuration directory must already exist.
    let mounts = [
        ("config", path(directory)?, "Directory"),
        ("state", path(&job.state)?, "DirectoryOrCreate"),
    ];
    let volumes = mounts.map(|(name, directory, kind)| {
        let host_path = Yaml::Map(vec![
            ("path", Yaml::text(directory)),
            ("type", Yaml::text(kind)),
        ]);
        Yaml::Map(vec![("hostPath", host_path), ("name", Yaml::text(name))])
    });
    let mounted = mounts.map(|(name, directory, kind)| {
        let mut mount = vec![
            ("mountPath", Yaml::text(directory)),
            ("name", Yaml::text(name)),
        ];
        if kind == "Directory" {
            mount.push(("readOnly", Yaml::Bool(true)));
        }
        Yaml::Map(mount)
    });
    let mut fields = vec![
        ("automountServiceAccountToken", Yaml::Bool(false)),
        (
            "containers",
            Yaml::List(vec![container(job, mounted.into())?]),
        ),
        ("enableServiceLinks", Yaml::Bool(false)),
        ("hostNetwork", Yaml::Bool(true)),
        ("priorityClassName", Yaml::text("system-node-critical")),
    ];
    if !job.privileged {
        let seccomp = Yaml::Map(vec![("type", Yaml::text("RuntimeDefault"))]);
        let context = Yaml::Map(vec![("seccompProfile", seccomp)]);
        fields.push(("securityContext", context));
    }
    fields.extend([
        // The kernel's rules stay in place when it exits, so there is nothing to wait for.
        ("terminationGracePeriodSeconds", Yaml::Int(5)),
        ("volumes", Yaml::List(volumes.into())),
    ]);
    Ok(fields)
}

fn container(job: &FrontendJob, mounted: Vec<Yaml>) -> Result<Yaml, FrontendJobError> {
    let command = command(job)?.map(|word| Yaml::text(escaped(word)));
    let is_odd = |c: char| c.is_control() || c.is_whitespace();
    if job.image.is_empty() || job.image.contains(is_odd) {
        return Err(FrontendJobError::Image(job.image.clone()));
    }
    let get = Yaml::Map(vec![
        ("host", Yaml::text(job.health.ip().to_string())),
        ("path", Yaml::text("/healthz")),
        ("port", Yaml::Int(job.health.port().into())),
    ]);
    let probe = Yaml::Map(vec![
        ("failureThreshold", Yaml::Int(8)),
        ("httpGet", get),
        ("initialDelaySeconds", Yaml::Int(10)),
        ("periodSeconds", Yaml::Int(10)),
        ("timeoutSeconds", Yaml::Int(15)),
    ]);
    let amounts = |cpu: Option<&str>, memory: &str| {
        let cpu = cpu.map(|cpu| ("cpu", Yaml::text(cpu)));
        let fields = cpu.into_iter().chain([("memory", Yaml::text(memory))]);
        Yaml::Map(fields.collect())
    };
    // No CPU limit: a throttled controller would detect dead servers late.
    let resources = Yaml::Map(vec![
        ("limits", amounts(None, "128Mi")),
        ("requests", amounts(Some("20m"), "24Mi")),
    ]);
    Ok(Yaml::Map(vec![
        ("command", Yaml::List(command.into())),
        ("image", Yaml::text(&job.image)),
        ("imagePullPolicy", Yaml::text("IfNotPresent")),
        ("livenessProbe", probe),
        ("name", Yaml::text(NAME)),
        ("resources", resources),
        ("securityContext", security(job.privileged)),
        ("volumeMounts", Yaml::List(mounted)),
    ]))
}

fn security(privileged: bool) -> Yaml {
    let read_only = ("readOnlyRootFilesystem", Yaml::Bool(true));
    if privileged {
        return Yaml::Map(vec![("privileged", Yaml::Bool(true)), read_only]);
    }
    let list = |name: &str| Yaml::List(vec![Yaml::text(name)]);
    let capabilities = Yaml::Map(vec![("add", list("NET_ADMIN")), ("drop", list("ALL"))]);
    Yaml::Map(vec![
        ("allowPrivilegeEscalation", Yaml::Bool(false)),
        ("capabilities", capabilities),
        read_only,
    ])
}
