//! Creates the system account that runs etcd.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// A user without a login, and the group of the same name. The plan chooses their IDs, because its
/// later steps give them files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddUser {
    pub name: String,
    pub uid: u32,
    pub gid: u32,
}

impl fmt::Display for AddUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "add the user {}", self.name)
    }
}

impl Description for AddUser {
    fn reversibility(&self) -> Reversibility {
        // Files may belong to it by now, and another account would inherit them with its ID.
        Reversibility::Leaves("the user is kept")
    }
}
