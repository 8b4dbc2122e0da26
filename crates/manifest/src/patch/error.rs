//! Why an edit is refused.

use crate::{ManifestError, Position};

/// Why a manifest was not edited.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatchError {
    /// The text is not a static pod.
    #[error(transparent)]
    NotAPod(#[from] ManifestError),
    /// There is no such container.
    #[error("no container {wanted:?}; found {found}")]
    NoContainer {
        /// The requested name.
        wanted: String,
        /// The existing names.
        found: String,
    },
    /// The flag to change does not exist.
    #[error("container {container} has no --{name}")]
    NoFlag {
        container: String,
        /// The flag.
        name: String,
    },
    /// The flag to add already exists.
    #[error("{at}: --{name} is already set")]
    FlagExists {
        /// The position in the file.
        at: Position,
        /// The flag.
        name: String,
    },
    /// The flag is set by an environment variable.
    #[error("{at}: --{name} is set by an environment variable; make it a flag first")]
    Variable {
        /// The position in the file.
        at: Position,
        /// The flag.
        name: String,
    },
    /// A shell script hides the flags.
    #[error("container {container} starts through a shell; give it the program as its command")]
    Shell { container: String },
    /// A name or path is in use for something else.
    #[error("{at}: {what}")]
    Taken {
        /// The position in the file.
        at: Position,
        /// What is in the way.
        what: String,
    },
    /// The value is written in a way that can't be edited without touching more.
    #[error("{at}: can't edit {what}; write it as {instead}")]
    Uneditable {
        /// The position in the file.
        at: Position,
        /// What was found.
        what: &'static str,
        /// How to write it so that it can be edited.
        instead: &'static str,
    },
    /// The program would not read the flag as requested.
    #[error(
        "{at}: --{name} would not reach the program as asked for: a word before it has no value of \
         its own or is not a flag; repair the command line there first"
    )]
    FlagNotEffective {
        /// Where the edit starts.
        at: Position,
        /// The flag.
        name: String,
    },
    /// The edited text would mean something other than what was requested.
    #[error(
        "{at}: the edit would change more than asked for; most likely an anchor there is used \
         elsewhere: write the value out in both places"
    )]
    UnintendedChange {
        /// Where the edit starts.
        at: Position,
    },
}
