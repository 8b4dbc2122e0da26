//! A fact that may be missing for three different reasons.

use std::error::Error;
use std::fmt;

use serde::{Deserialize, Serialize};

/// What is known about one thing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Fact<T> {
    Known(T),
    /// The collector has looked, and the thing does not exist.
    Absent,
    /// The collector has tried to look, and has failed for this reason.
    Unreadable(String),
    /// The command has not asked for it, or it is one of the facts that are never saved.
    #[default]
    NotCollected,
}

/// Why it is not known whether a thing exists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unknown {
    #[error("{0}")]
    Unreadable(String),
    #[error("it was not collected")]
    NotCollected,
}

impl<T> Fact<T> {
    /// Records the result of looking for a thing that may not exist.
    pub fn of<E: fmt::Display>(result: Result<Option<T>, E>) -> Self {
        match result {
            Ok(Some(value)) => Self::Known(value),
            Ok(None) => Self::Absent,
            Err(error) => Self::Unreadable(error.to_string()),
        }
    }

    /// Like [`Fact::of`], for a result from a host. The reason includes the system's error.
    pub fn read(result: Result<Option<T>, impl Error>) -> Self {
        Self::of(result.map_err(|error| match error.source() {
            Some(source) => format!("{error}: {source}"),
            None => error.to_string(),
        }))
    }

    /// Returns the value, or `None` if the thing is known not to exist.
    ///
    /// # Errors
    /// Neither is known. A guard has to refuse then.
    pub fn get(&self) -> Result<Option<&T>, Unknown> {
        match self {
            Self::Known(value) => Ok(Some(value)),
            Self::Absent => Ok(None),
            Self::Unreadable(why) => Err(Unknown::Unreadable(why.clone())),
            Self::NotCollected => Err(Unknown::NotCollected),
        }
    }

    /// Returns the value if it was seen. This is for conclusions from what is there. Whoever
    /// concludes something from a thing's absence has to use [`Fact::get`].
    pub fn known(&self) -> Option<&T> {
        self.get().ok().flatten()
    }

    pub fn known_mut(&mut self) -> Option<&mut T> {
        match self {
            Self::Known(value) => Some(value),
            _ => None,
        }
    }

    /// Returns the reason if the collector has tried in vain.
    pub fn failure(&self) -> Option<&str> {
        match self {
            Self::Unreadable(why) => Some(why),
            _ => None,
        }
    }

    pub fn is_absent(&self) -> bool {
        matches!(self, Self::Absent)
    }

    pub fn is_not_collected(&self) -> bool {
        matches!(self, Self::NotCollected)
    }
}
