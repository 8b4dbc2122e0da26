//! `etcdha frontend`.

use serde::Serialize;

/// The results of `frontend status` or `frontend check` on several nodes.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendNodes {
    /// True if no node has a problem.
    pub healthy: bool,
    /// The nodes that have a front end, or should have one.
    pub nodes: Vec<FrontendNode>,
}

/// The result on one node.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendNode {
    /// Its name.
    pub name: String,
    /// True if the command found nothing wrong there.
    pub healthy: bool,
    /// The document that the command prints on that node.
    pub report: Option<serde_json::Value>,
    /// Why there is no report.
    pub error: Option<String>,
}

/// The planned kernel changes.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendPlan {
    /// `ipvs` or `nft`.
    pub plane: &'static str,
    /// The changes, in order.
    pub operations: Vec<FrontendOperation>,
}

/// One change.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendOperation {
    /// `addServer`, `setRoute` …
    pub action: &'static str,
    /// `ADDRESS:PORT` of the virtual service; none for routes and settings.
    pub service: Option<String>,
    /// `ADDRESS:PORT` of the server.
    pub server: Option<String>,
    /// Its weight.
    pub weight: Option<u32>,
    /// A human-readable description.
    pub description: String,
}

/// A front end that was set up.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendSetup {
    /// `ipvs` or `nft`.
    pub plane: &'static str,
    /// How many changes it took.
    pub changes: usize,
    /// Servers that refuse connections.
    pub left_out: Vec<String>,
    /// Whether each virtual address answers.
    pub virtual_addresses: Vec<FrontendAnswer>,
}

/// Whether something answers.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendAnswer {
    /// `ADDRESS:PORT`.
    pub address: String,
    /// True when a connection was accepted.
    pub answers: bool,
}

/// A front end that was removed.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendRemoval {
    /// How many changes it took.
    pub changes: usize,
}

/// The planned changes of a drain or undrain.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendDrainPlan {
    /// The file that lists the drained servers.
    pub file: String,
    /// Servers that are drained from now on.
    pub drain: Vec<String>,
    /// Servers that get connections again.
    pub undrain: Vec<String>,
    /// True if the controller runs here and updates the kernel.
    pub care: bool,
    /// The kernel changes to make if it does not.
    pub operations: Vec<FrontendOperation>,
}

/// Servers that are drained.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendDrains {
    /// All that are drained now.
    pub drained: Vec<FrontendDrained>,
    /// The servers that this run drained or undrained.
    pub changed: Vec<String>,
    /// True if the controller runs here.
    pub care: bool,
}

/// A drained server.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendDrained {
    /// `ADDRESS:PORT`.
    pub address: String,
    /// Remaining established connections, if known.
    pub active: Option<u32>,
}

/// The state of the front end in the kernel.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendStatus<'a> {
    /// `ipvs` or `nft`.
    pub plane: &'static str,
    /// True when nothing is missing.
    pub as_declared: bool,
    /// Declared services.
    pub services: Vec<FrontendService>,
    /// The changes that the kernel still needs.
    pub missing: &'a [String],
    /// The number of virtual services that belong to other programs.
    pub other_services: usize,
    /// True if the controller runs here.
    pub care: bool,
    /// How often the controller repaired changes made by others.
    pub repaired: Option<u64>,
    /// When the controller started.
    pub since: Option<String>,
    /// Why the controller can't update the kernel.
    pub kernel_error: Option<String>,
    /// Why no controller manages the front end; null if one does.
    pub care_absent: Option<String>,
    /// Why the front end's file, or one that it names, was not loaded.
    pub config_error: Option<String>,
}

/// A virtual service.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendService {
    /// `ADDRESS:PORT`.
    pub address: String,
    /// How connections are distributed.
    pub scheduler: &'static str,
    /// True while no server is ready, so that others are tried. Requires the controller.
    pub failed_open: Option<bool>,
    /// Why clients on this node can't reach ready servers, or not always. Requires the controller.
    pub blocked: Option<String>,
    /// Its servers.
    pub servers: Vec<FrontendServer>,
}

/// A server.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendServer {
    /// `ADDRESS:PORT`.
    pub address: String,
    /// Its host's name, if the declaration has it.
    pub name: Option<String>,
    /// `in use`, `draining`, `out` or `stranger`.
    pub state: &'static str,
    /// The probe result: `ready`, `unready`, `dead` or `unknown`. This and the fields up to
    /// `lastError` require the controller.
    pub health: Option<String>,
    /// When it entered its current state.
    pub since: Option<String>,
    /// How long its last probe took.
    pub probe_seconds: Option<f64>,
    /// The error of its last failed probe.
    pub last_error: Option<String>,
    /// True if it was drained manually.
    pub by_hand: bool,
    /// Weight in the kernel.
    pub weight: Option<u32>,
    /// Established connections. This and the following fields require IPVS.
    pub active: Option<u32>,
    /// Connections that are opening or closing.
    pub inactive: Option<u32>,
    /// Connections since it was added.
    pub connections: Option<u64>,
    /// Bytes from clients.
    pub bytes_in: Option<u64>,
    /// Bytes to clients.
    pub bytes_out: Option<u64>,
}

/// What a check found.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendCheck<'a> {
    /// `ipvs` or `nft`.
    pub plane: &'static str,
    /// Connections that were tried.
    pub tried: usize,
    /// Errors and warnings.
    pub findings: Vec<FrontendFinding<'a>>,
}

/// One finding.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendFinding<'a> {
    /// `error` or `warning`.
    pub severity: &'static str,
    /// Stable id.
    pub id: &'static str,
    /// What was found.
    pub message: &'a str,
    /// What to do.
    pub fix: &'a str,
}

/// What `lint` found.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendLint<'a> {
    /// True without errors.
    pub healthy: bool,
    /// How many findings are errors.
    pub errors: usize,
    /// How many are warnings.
    pub warnings: usize,
    /// How many files were read.
    pub files: usize,
    /// The files in which something was checked; empty if nothing was.
    pub checked: Vec<FrontendLintChecked<'a>>,
    /// The files that could not be checked.
    pub unchecked: Vec<FrontendLintUnchecked<'a>>,
    /// What is wrong.
    pub findings: Vec<FrontendLintFinding<'a>>,
}

/// A file in which something was checked.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendLintChecked<'a> {
    /// The file.
    pub path: &'a str,
    /// The program that reads it, such as `haproxy`.
    pub kind: &'static str,
    /// How many servers were checked.
    pub servers: usize,
    /// How many VRRP instances were checked.
    pub instances: usize,
}

/// A file in which nothing was checked.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendLintUnchecked<'a> {
    /// The file.
    pub path: &'a str,
    /// Why.
    pub reason: &'static str,
}

/// A rule violation.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FrontendLintFinding<'a> {
    /// The rule's id, such as `F011`; it never changes its meaning.
    pub rule: &'static str,
    /// The rule's name.
    pub name: &'static str,
    /// `error`, `warning` or `info`.
    pub severity: &'static str,
    /// The file.
    pub path: &'a str,
    /// The line in it.
    pub line: usize,
    /// What was found there.
    pub message: &'a str,
    /// Why that fails.
    pub why: &'static str,
    /// What to do.
    pub fix: &'static str,
}
