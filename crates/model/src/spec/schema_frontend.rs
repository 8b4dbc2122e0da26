//! The JSON Schema of a node's front end file (kind `Frontend`).
//!
//! Written by hand, because the Rust types do not mirror the file's structure. Tests check that it
//! has the same keys as the parser and accepts everything that the parser accepts.

use serde_json::{Value, json};

use super::frontend::{Frontend, Probe, ProbeTrust};
use super::kubernetes::APISERVER_PORT;
use super::{API_VERSION, frontend_file};
use crate::{Forward, PlaneChoice, Scheduler};

impl Frontend {
    /// The schema of a whole file, with a description and the default of every field.
    pub fn json_schema() -> Value {
        let defaults = Self::default();
        json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema",
            "$id": "https://etcdha.dev/schema/v1alpha1/frontend.json",
            "title": "etcdha front end file",
            "description": "A node's load balancing and health check settings.",
            "type": "object",
            "additionalProperties": false,
            "required": ["apiVersion", "kind", "services"],
            "properties": {
                "apiVersion": {"const": API_VERSION, "description": "Version of this format."},
                "kind": {"const": frontend_file::KIND, "description": "What the file declares."},
                "plane": choice(
                    "Which kernel load balancer to use.",
                    PlaneChoice::ALL.map(PlaneChoice::as_str),
                    defaults.plane.as_str(),
                ),
                "services": {
                    "description": "Virtual addresses with the servers behind them.",
                    "type": "array", "minItems": 1, "items": service(),
                },
                "probe": probe(),
                "drain": duration(
                    "How long a server that is not ready keeps its connections.",
                    "1m",
                ),
                "failClosed": boolean(
                    "Refuse connections when no server is usable, rather than try all of them.",
                ),
                "serveRemote": boolean("Also balance traffic that this node forwards for others."),
                "networks": {
                    "description": "Service and pod networks, which must not contain a virtual address.",
                    "type": "array", "items": {"type": "string"}, "default": [],
                },
            },
        })
    }
}

fn service() -> Value {
    json!({
        "type": "object",
        "additionalProperties": false,
        "required": ["vip", "servers"],
        "properties": {
            "vip": text("The virtual address."),
            "port": port("The virtual port."),
            "scheduler": choice(
                "How connections are distributed. nftables has round robin, and picks at random for all others.",
                Scheduler::ALL.map(Scheduler::as_str),
                Scheduler::default().as_str(),
            ),
            "schedulerFlags": {
                "description": "Flags of the hashing schedulers: fall back to another server, hash the client's port too.",
                "type": "array", "items": {"enum": ["fallback", "port"]}, "default": [],
            },
            "persistence": duration(
                "How long a client keeps being sent to the same server, in whole seconds. Default: off.",
                "",
            ),
            "forward": choice(
                "How packets are forwarded to the servers.",
                Forward::ALL.map(Forward::as_str),
                Forward::default().as_str(),
            ),
            "servers": {
                "description": "The servers behind it.",
                "type": "array", "minItems": 1, "items": server(),
            },
        },
    })
}

fn server() -> Value {
    json!({
        "type": "object",
        "additionalProperties": false,
        "required": ["address"],
        "properties": {
            "address": text("Its address."),
            "port": port("Its port."),
            "weight": {
                "description": "Its share of new connections; with 0 it is a standby for the others.",
                "type": "integer", "minimum": 0, "maximum": 256, "default": 1,
            },
            "name": text("The name of its host, for display."),
        },
    })
}

fn probe() -> Value {
    let (defaults, trust) = (Probe::default(), ProbeTrust::default());
    let mut ca = text("CA certificates that verify the servers.");
    ca["default"] = json!(trust.ca.display().to_string());
    json!({
        "description": "Health check settings.",
        "type": "object",
        "additionalProperties": false,
        "properties": {
            "path": {
                "description": "The HTTP path to request.",
                "type": "string", "pattern": "^/", "default": defaults.path,
            },
            "interval": duration("Time between probes.", "1s"),
            "timeout": duration("Total timeout for connection, handshake and response. Connecting may take a quarter of it.", "1s"),
            "fall": {
                "description": "Consecutive failures after which a server is unhealthy.",
                "type": "integer", "minimum": 1, "default": defaults.fall,
            },
            "accept": {
                "description": "Status codes that count as healthy besides 200 to 399.",
                "type": "array", "items": {"type": "integer", "minimum": 100, "maximum": 599}, "default": [],
            },
            "ca": ca,
            "serverName": text(
                "The name or address expected in the servers' certificates. Default: each server's own address.",
            ),
            "cert": text("Client certificate, for servers that reject anonymous requests."),
            "key": text("Its key."),
            "insecure": boolean("Skip certificate verification."),
        },
    })
}

fn text(description: &str) -> Value {
    json!({"description": description, "type": "string"})
}

fn boolean(description: &str) -> Value {
    json!({"description": description, "type": "boolean", "default": false})
}

fn port(description: &str) -> Value {
    json!({
        "description": description,
        "type": "integer", "minimum": 1, "maximum": u16::MAX, "default": APISERVER_PORT,
    })
}

/// The schema of a duration such as `1m30s`. An empty `default` means that there is none.
fn duration(description: &str, default: &str) -> Value {
    let mut schema = json!({
        "description": description,
        "type": ["string", "integer"], "pattern": "^\\+?([0-9.]+(y|d|h|m|s|ms|us|µs|μs|ns))+$|^0$",
        "minimum": 0, "maximum": 0,
    });
    if !default.is_empty() {
        schema["default"] = json!(default);
    }
    schema
}

fn choice<const N: usize>(description: &str, names: [&str; N], default: &str) -> Value {
    json!({"description": description, "enum": names.as_slice(), "default": default})
}
