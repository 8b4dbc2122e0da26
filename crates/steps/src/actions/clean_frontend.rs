//! Removes a node's front end, also from its kernel, by running `frontend remove --this-host` there.

use std::fmt;

use etcdha_model::request::WorkflowRequest;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The step has no parameters: the node's own files say what is there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanFrontend {}

impl fmt::Display for CleanFrontend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("remove the front end")
    }
}

impl Description for CleanFrontend {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible(WorkflowRequest::Apply.to_string())
    }
}
