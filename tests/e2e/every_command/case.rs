//! One command of a scene, and what is expected of it.

use super::scene::Scene;

pub(super) struct Case {
    /// The command without `--yes`. It has only the arguments without which it would do nothing.
    /// `{NAME}` stands for a host's address, or for a value of the scene.
    pub(super) line: &'static str,
    /// The exit codes that show that the command has done what the case is for.
    pub(super) codes: &'static [i32],
    pub(super) before: Option<fn(&mut Scene)>,
    /// Parts of the descriptions of work that the command is meant to leave open.
    pub(super) leaves: &'static [&'static str],
    /// The host on which root runs it, in place of the operator.
    pub(super) host: Option<&'static str>,
    /// The hosts that are no part of the cluster afterwards.
    pub(super) departed: &'static [&'static str],
    /// No host is left afterwards, so some key's copy is the last one.
    pub(super) ends_the_cluster: bool,
    /// A host, and its path that has secrets because the case asks for that. It is deleted afterwards.
    pub(super) product: Option<(&'static str, &'static str)>,
}

/// A command that does its work. With 5, it says that more remains to be done.
pub(super) fn run(line: &'static str) -> Case {
    Case {
        line,
        codes: &[0, 5],
        before: None,
        leaves: &[],
        host: None,
        departed: &[],
        ends_the_cluster: false,
        product: None,
    }
}

/// A command that does its own work, but can't update what depends on that.
pub(super) fn unfinished(line: &'static str) -> Case {
    Case {
        codes: &[5],
        ..run(line)
    }
}

/// A command that is not for this cluster, and says so.
pub(super) fn refused(line: &'static str) -> Case {
    Case {
        codes: &[2, 3],
        ..run(line)
    }
}

impl Case {
    pub(super) fn after(self, before: fn(&mut Scene)) -> Self {
        Self {
            before: Some(before),
            ..self
        }
    }

    pub(super) fn leaving(self, leaves: &'static [&'static str]) -> Self {
        Self { leaves, ..self }
    }

    pub(super) fn on(self, host: &'static str) -> Self {
        Self {
            host: Some(host),
            ..self
        }
    }

    pub(super) fn without(self, departed: &'static [&'static str]) -> Self {
        Self { departed, ..self }
    }

    pub(super) fn without_the_last(self, departed: &'static [&'static str]) -> Self {
        Self {
            ends_the_cluster: true,
            ..self.without(departed)
        }
    }

    pub(super) fn deleting(self, host: &'static str, path: &'static str) -> Self {
        Self {
            product: Some((host, path)),
            ..self
        }
    }
}
