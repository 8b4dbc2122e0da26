//! Sets up or removes apiserver load balancing in this machine's kernel.

use std::fmt;
use std::net::SocketAddr;

use etcdha_model::{CheckedFrontend, Frontend};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// This machine's load balancing before and after, as contents of the front end's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetKernel {
    /// The previous configuration; `None` if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// The new configuration; `None` to remove load balancing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// Virtual addresses to remove if `after` is `None`, whether or not `before` lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<SocketAddr>,
}

impl fmt::Display for SetKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let read = |text: &Option<String>| Frontend::parse(text.as_deref()?).ok();
        let services = |checked: CheckedFrontend| {
            let services = checked.frontend.services.into_values();
            let labels =
                services.map(|service| format!("{} ({})", service.key, service.servers.len()));
            labels.collect::<Vec<_>>().join(", ")
        };
        match (read(&self.after), read(&self.before)) {
            (Some(after), _) => write!(f, "balance {} in the kernel", services(after)),
            (None, Some(before)) => write!(f, "take {} out of the kernel", services(before)),
            (None, None) if self.gone.is_empty() => {
                write!(f, "take the front end out of the kernel")
            }
            (None, None) => {
                let gone: Vec<_> = self.gone.iter().map(ToString::to_string).collect();
                write!(f, "take {} out of the kernel", gone.join(", "))
            }
        }
    }
}

impl Description for SetKernel {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
