//! Edits of a container's flags.

use serde_json::Value;

use super::append::{flow_separator, insert_lines};
use super::apply::Change;
use super::error::PatchError;
use super::layout::{
    editable_style, end_of_lines, is_plain_item, item_lines, line_prefix, unshared_entry,
    unshared_node,
};
use super::splice::Splice;
use crate::flags::{ArgumentList, Dialect, Flag, Flags, Form, Program, escaped};
use crate::pod::{Container, Located, StaticPod};
use crate::yaml::{NodeId, NodeKind, quote_like};

/// The index of a container and its flags.
pub(super) struct Target<'a> {
    pod: &'a StaticPod,
    container: &'a Container,
    index: usize,
    flags: Flags<'a>,
}

type ArgumentRef = (ArgumentList, usize);

impl<'a> Target<'a> {
    pub(super) fn find(pod: &'a StaticPod, name: &str) -> Result<Self, PatchError> {
        let index = find_container(pod, name)?;
        let container = &pod.containers[index];
        let flags = Flags::of(container, dialect(container));
        if flags.in_shell() {
            return Err(PatchError::Shell {
                container: name.to_owned(),
            });
        }
        Ok(Self {
            pod,
            container,
            index,
            flags,
        })
    }

    /// The value the program gets.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.flags.value(name)
    }

    /// The occurrences on the command line.
    fn occurrences(&self, name: &str) -> Result<Vec<&Flag<'a>>, PatchError> {
        let found: Vec<&Flag<'a>> = self.flags.iter().filter(|flag| flag.name == name).collect();
        if let Some(variable) = found.iter().find(|flag| flag.form == Form::Variable) {
            return Err(PatchError::Variable {
                at: variable.at,
                name: name.to_owned(),
            });
        }
        Ok(found)
    }

    fn missing(&self, name: &str) -> PatchError {
        let container = self.container.name.value.clone();
        PatchError::NoFlag {
            container,
            name: name.to_owned(),
        }
    }

    pub(super) fn set(&self, name: &str, value: &str) -> Result<Change, PatchError> {
        let found = self.occurrences(name)?;
        let (last, earlier) = found.split_last().ok_or_else(|| self.missing(name))?;
        let mut change = self.remove_arguments(earlier)?;
        let value = escaped(value);
        let (word, text) = match (last.form, last.value_argument, last.argument) {
            (Form::Separate, Some(word), _) => (word, value),
            (_, _, Some(word)) => {
                let written = &self.source(word).value;
                let name = written
                    .split_once('=')
                    .map_or(written.as_str(), |(name, _)| name);
                (word, format!("{name}={value}"))
            }
            _ => return Err(self.missing(name)),
        };
        if self.source(word).value != text {
            let node = self.node(word)?;
            let style = editable_style(&self.pod.tree, node)?;
            let written = quote_like(style, &text, self.in_flow(word)?);
            change.splices.push(Splice::replace(
                self.pod.tree.node(node).span.clone(),
                written,
            ));
        }
        // Removing earlier words moves this one forward in its list.
        let before = removed_before(earlier, word);
        if let Some(slot) = self
            .list(&mut change.expected, word.0)
            .get_mut(word.1 - before)
        {
            *slot = Value::String(text);
        }
        Ok(change)
    }

    pub(super) fn remove(&self, name: &str) -> Result<Change, PatchError> {
        let found = self.occurrences(name)?;
        if found.is_empty() {
            return Err(self.missing(name));
        }
        self.remove_arguments(&found)
    }

    pub(super) fn add(
        &self,
        name: &str,
        value: &str,
        after: Option<&str>,
    ) -> Result<Change, PatchError> {
        if let Some(flag) = self.flags.get(name) {
            return Err(PatchError::FlagExists {
                at: flag.at,
                name: name.to_owned(),
            });
        }
        self.insert(name, value, after)
    }

    /// Inserts a flag, whether or not it is there already.
    pub(super) fn insert(
        &self,
        name: &str,
        value: &str,
        after: Option<&str>,
    ) -> Result<Change, PatchError> {
        let neighbour = self
            .neighbour(after)
            .ok_or_else(|| self.missing("flag at all"))?;
        let text = format!("--{name}={}", escaped(value));
        let splice = self.insert_after(neighbour, &text)?;
        let mut change = Change::of(self.pod)?;
        change.splices.push(splice);
        let list = self.list(&mut change.expected, neighbour.0);
        list.insert(neighbour.1 + 1, Value::String(text));
        Ok(change)
    }

    /// The argument after which a new flag is inserted.
    fn neighbour(&self, after: Option<&str>) -> Option<ArgumentRef> {
        let wanted = after
            .and_then(|name| self.flags.get(name))
            .filter(|f| f.argument.is_some());
        let last = || {
            self.flags
                .iter()
                .filter(|flag| flag.argument.is_some())
                .last()
        };
        let flag = wanted.or_else(last);
        let of_flag = flag.and_then(|flag| flag.value_argument.or(flag.argument));
        of_flag.or_else(|| {
            let last = self.container.command.len().checked_sub(1)?;
            Some((ArgumentList::Command, last))
        })
    }

    fn insert_after(&self, neighbour: ArgumentRef, text: &str) -> Result<Splice, PatchError> {
        let tree = &self.pod.tree;
        let node = self.node(neighbour)?;
        let style = editable_style(tree, node)?;
        if self.in_flow(neighbour)? {
            let written = quote_like(style, text, true);
            let separator = flow_separator(tree, node);
            return Ok(Splice::insert(
                tree.node(node).span.end,
                format!("{separator}{written}"),
            ));
        }
        if !is_plain_item(tree, node) {
            let at = tree.position(node);
            let (what, instead) = ("an item that shares its line", "one item per line");
            return Err(PatchError::Uneditable { at, what, instead });
        }
        let line = format!(
            "{}{}\n",
            line_prefix(tree, node),
            quote_like(style, text, false)
        );
        Ok(insert_lines(tree, end_of_lines(tree, node), &line))
    }

    fn remove_arguments(&self, flags: &[&Flag<'_>]) -> Result<Change, PatchError> {
        let mut change = Change::of(self.pod)?;
        let mut words = arguments_of(flags);
        words.sort_by_key(|(list, index)| (*list == ArgumentList::Args, *index));
        for list in [ArgumentList::Command, ArgumentList::Args] {
            let indices: Vec<usize> = words
                .iter()
                .filter(|word| word.0 == list)
                .map(|word| word.1)
                .collect();
            if indices.is_empty() {
                continue;
            }
            change.splices.extend(self.removal(list, &indices)?);
            let items = self.list(&mut change.expected, list);
            for index in indices.iter().rev() {
                items.remove(*index);
            }
        }
        Ok(change)
    }

    fn removal(&self, list: ArgumentList, indices: &[usize]) -> Result<Vec<Splice>, PatchError> {
        let tree = &self.pod.tree;
        let first = self.node((list, indices[0]))?;
        let nodes = tree.items(self.list_node(list)?).to_vec();
        if nodes.len() == indices.len() {
            let at = tree.position(first);
            let (what, instead) = ("a list that would become empty", "no list");
            return Err(PatchError::Uneditable { at, what, instead });
        }
        if !self.in_flow((list, indices[0]))? {
            let ranges = indices.iter().map(|index| item_lines(tree, nodes[*index]));
            return ranges.map(|range| range.map(Splice::remove)).collect();
        }
        indices
            .iter()
            .map(|index| self.flow_removal(&nodes, *index, indices))
            .collect()
    }

    /// Removes an item of a flow list with one of the commas around it.
    fn flow_removal(
        &self,
        nodes: &[NodeId],
        index: usize,
        removed: &[usize],
    ) -> Result<Splice, PatchError> {
        let tree = &self.pod.tree;
        let span = |index: usize| tree.node(nodes[index]).span.clone();
        let next = nodes.get(index + 1).map(|_| span(index + 1).start);
        // All items from here to the end are removed, so remove the preceding comma instead.
        let all_follow = (index..nodes.len()).all(|later| removed.contains(&later));
        let range = match next {
            Some(next) if !all_follow => span(index).start..next,
            _ => span(index - 1).end..span(index).end,
        };
        let own = &tree.text()[range.clone()];
        let outside = own.replacen(&tree.text()[span(index)], "", 1);
        if outside.contains('#') {
            let at = tree.position(nodes[index]);
            let (what, instead) = ("an item with a comment beside it", "one item per line");
            return Err(PatchError::Uneditable { at, what, instead });
        }
        editable_style(tree, nodes[index])?;
        Ok(Splice::remove(range))
    }

    fn source(&self, word: ArgumentRef) -> &'a Located<String> {
        match word.0 {
            ArgumentList::Command => &self.container.command[word.1],
            ArgumentList::Args => &self.container.args[word.1],
        }
    }

    fn list_node(&self, list: ArgumentList) -> Result<NodeId, PatchError> {
        let tree = &self.pod.tree;
        let container = unshared_container(self.pod, self.index)?;
        let key = key_of(list);
        let entry = unshared_entry(tree, container, key)?;
        entry
            .map(|entry| entry.value)
            .ok_or_else(|| self.missing(key))
    }

    fn node(&self, word: ArgumentRef) -> Result<NodeId, PatchError> {
        let tree = &self.pod.tree;
        let items = tree.items(self.list_node(word.0)?);
        let node = items
            .get(word.1)
            .copied()
            .ok_or_else(|| self.missing(key_of(word.0)))?;
        unshared_node(tree, node)
    }

    fn in_flow(&self, word: ArgumentRef) -> Result<bool, PatchError> {
        let list = self.list_node(word.0)?;
        Ok(matches!(
            self.pod.tree.node(list).kind,
            NodeKind::Sequence { flow: true, .. }
        ))
    }

    /// The list in the expected document.
    fn list<'v>(&self, expected: &'v mut Value, list: ArgumentList) -> &'v mut Vec<Value> {
        let value = &mut expected["spec"]["containers"][self.index][key_of(list)];
        if !value.is_array() {
            *value = Value::Array(Vec::new());
        }
        match value {
            Value::Array(items) => items,
            _ => unreachable!("made an array above"),
        }
    }
}

fn key_of(list: ArgumentList) -> &'static str {
    match list {
        ArgumentList::Command => "command",
        ArgumentList::Args => "args",
    }
}

fn arguments_of(flags: &[&Flag<'_>]) -> Vec<ArgumentRef> {
    flags
        .iter()
        .flat_map(|flag| flag.argument.into_iter().chain(flag.value_argument))
        .collect()
}

fn removed_before(earlier: &[&Flag<'_>], word: ArgumentRef) -> usize {
    arguments_of(earlier)
        .iter()
        .filter(|(list, index)| *list == word.0 && *index < word.1)
        .count()
}

fn dialect(container: &Container) -> Dialect {
    Program::of(container)
        .unwrap_or(Program::Apiserver)
        .dialect()
}

/// The index of the only container of that name. With two, an edit could reach the wrong one.
pub(super) fn find_container(pod: &StaticPod, name: &str) -> Result<usize, PatchError> {
    let containers = pod.containers.iter().enumerate();
    let mut named = containers.filter(|(_, container)| container.name.value == name);
    match (named.next(), named.next()) {
        (Some((index, _)), None) => Ok(index),
        (_, Some((_, second))) => Err(PatchError::Uneditable {
            at: second.name.at,
            what: "a pod with two containers of one name",
            instead: "a pod with distinct container names",
        }),
        (None, None) => {
            let names = pod.containers.iter().map(|it| it.name.value.as_str());
            Err(PatchError::NoContainer {
                wanted: name.to_owned(),
                found: Vec::from_iter(names).join(", "),
            })
        }
    }
}

/// The node of a container, unless it is reached through an alias.
pub(super) fn unshared_container(pod: &StaticPod, index: usize) -> Result<NodeId, PatchError> {
    unshared_spec(pod)?;
    unshared_node(&pod.tree, pod.containers[index].node)
}

/// The node of `spec`.
pub(super) fn unshared_spec(pod: &StaticPod) -> Result<NodeId, PatchError> {
    let tree = &pod.tree;
    let spec = unshared_entry(tree, tree.root(), "spec")?.map(|entry| entry.value);
    let spec = spec.unwrap_or_else(|| tree.root());
    unshared_entry(tree, spec, "containers")?;
    Ok(spec)
}
