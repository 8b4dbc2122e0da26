//! Applies edits one by one and verifies each.

use serde_json::Value;

use super::edit::Edit;
use super::error::PatchError;
use super::flag_edits::Target;
use super::mount_edits::{add_mount, remove_mount, set_annotation, set_image};
use super::splice::{Splice, splice};
use crate::Position;
use crate::pod::StaticPod;
use crate::yaml::to_value;

/// The bytes to replace, and the document that the result must parse to.
pub(super) struct Change {
    pub(super) splices: Vec<Splice>,
    pub(super) expected: Value,
}

impl Change {
    /// An empty change.
    pub(super) fn of(pod: &StaticPod) -> Result<Self, PatchError> {
        Ok(Self {
            splices: Vec::new(),
            expected: to_value(&pod.tree)?,
        })
    }
}

/// Applies `edits` in order, and preserves all unrelated bytes.
///
/// # Errors
/// The text is not a static pod, an edit does not apply to it, or it is written in a way that can't
/// be edited without touching more. No edit is applied in that case.
pub fn patch(text: &str, edits: &[Edit]) -> Result<String, PatchError> {
    let mut text = text.to_owned();
    for edit in edits {
        text = apply(&text, edit)?;
    }
    Ok(text)
}

fn apply(text: &str, edit: &Edit) -> Result<String, PatchError> {
    let pod = StaticPod::parse(text.as_bytes())?;
    let change = match edit {
        Edit::SetFlag {
            container,
            name,
            value,
        } => Target::find(&pod, container)?.set(name, value)?,
        Edit::AddFlag {
            container,
            name,
            value,
            after,
        } => Target::find(&pod, container)?.add(name, value, after.as_deref())?,
        Edit::RepeatFlag {
            container,
            name,
            value,
        } => Target::find(&pod, container)?.insert(name, value, Some(name))?,
        Edit::RemoveMount {
            container,
            mount_path,
        } => remove_mount(&pod, container, mount_path)?,
        Edit::RemoveFlag { container, name } => Target::find(&pod, container)?.remove(name)?,
        Edit::SetImage { container, image } => set_image(&pod, container, image)?,
        Edit::SetAnnotation { key, value } => set_annotation(&pod, key, value)?,
        Edit::AddMount { container, mount } => add_mount(&pod, container, mount)?,
    };
    let first = change
        .splices
        .iter()
        .map(|splice| splice.range.start)
        .min()
        .unwrap_or(0);
    let at = pod.tree.lines().position(text, first);
    let edited = splice(text, change.splices);
    let after = StaticPod::parse(edited.as_bytes())
        .ok()
        .filter(|after| to_value(&after.tree).is_ok_and(|parsed| parsed == change.expected));
    let after = after.ok_or(PatchError::UnintendedChange { at })?;
    verify_flag(&after, edit, at)?;
    Ok(edited)
}

/// Verifies that the program reads the flag as intended. An argument in the right position may
/// still not be a flag, if an earlier one consumes it as its value or ends flag parsing.
fn verify_flag(after: &StaticPod, edit: &Edit, at: Position) -> Result<(), PatchError> {
    let (container, name, wanted) = match edit {
        Edit::SetFlag {
            container,
            name,
            value,
        }
        | Edit::AddFlag {
            container,
            name,
            value,
            ..
        } => (container, name, Some(value.as_str())),
        Edit::RemoveFlag { container, name } => (container, name, None),
        Edit::SetImage { .. }
        | Edit::SetAnnotation { .. }
        | Edit::AddMount { .. }
        | Edit::RemoveMount { .. }
        | Edit::RepeatFlag { .. } => return Ok(()),
    };
    if Target::find(after, container)?.value(name) == wanted {
        Ok(())
    } else {
        let name = name.clone();
        Err(PatchError::FlagNotEffective { at, name })
    }
}
