//! Identifiers as etcd prints them: members and clusters in lower-case hex, revisions in decimal.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

macro_rules! hex_id {
    ($name:ident, $doc:literal) => {
        #[doc = $doc]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:x}", self.0)
            }
        }

        impl FromStr for $name {
            type Err = std::num::ParseIntError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                u64::from_str_radix(text, 16).map(Self)
            }
        }

        super::serde_as_text!($name);
    };
}

hex_id!(
    MemberId,
    "The id etcd gives a member; displays as `etcdctl` does, in hex."
);
hex_id!(ClusterId, "The id of an etcd cluster; displays in hex.");

/// A revision of etcd's key space: grows by one with every transaction that writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Revision(pub i64);

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_read_and_print_as_hex() {
        let id: MemberId = "8e9e05c52164694d".parse().unwrap();
        assert_eq!(id.to_string(), "8e9e05c52164694d");
        assert!("xyz".parse::<ClusterId>().is_err());
    }
}
