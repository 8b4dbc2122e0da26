//! The document as an arena of nodes.
//!
//! An alias points at its anchor's node instead of copying it, and nothing here recurses, so that
//! neither nested nor self-referring input can exhaust the stack.

use std::ops::Range;

use super::lines::{LineIndex, Position};
use super::scalar::Scalar;

/// Index of a node in its tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub(super) usize);

/// How a scalar is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Without quotes.
    Plain,
    /// In `'`.
    SingleQuoted,
    /// In `"`.
    DoubleQuoted,
    /// `|` or `>`; its span includes line breaks that belong to the layout.
    Block,
}

/// The kind and contents of a node.
#[derive(Clone, Debug)]
pub enum NodeKind {
    /// A single value.
    Scalar {
        /// Its text, without quotes and escapes.
        text: String,
        /// How it is written.
        style: Style,
    },
    /// A list.
    Sequence {
        items: Vec<NodeId>,
        /// It is written in `[]`.
        flow: bool,
    },
    /// A map.
    Mapping {
        /// Its keys and values.
        entries: Vec<(NodeId, NodeId)>,
        /// It is written in `{}`.
        flow: bool,
    },
    /// A `*name`, with the node that it refers to.
    Alias(NodeId),
}

/// One node and its byte span. A block collection's span is not meaningful.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its bytes in the source.
    pub span: Range<usize>,
    /// What it is.
    pub kind: NodeKind,
    /// It has an `&anchor`, so editing it could change other parts of the document.
    pub anchored: bool,
    /// It has a `!!str` tag.
    pub tagged_string: bool,
}

/// One YAML document.
#[derive(Clone, Debug)]
pub struct Tree {
    pub(super) text: String,
    pub(super) lines: LineIndex,
    pub(super) nodes: Vec<Node>,
    pub(super) root: NodeId,
    pub(super) first_tag: Option<(Position, String)>,
    pub(super) expanded_size: usize,
}

/// A value found under a key.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub value: NodeId,
    /// It came through an alias or a merge key, so its bytes are elsewhere in the document.
    pub shared: bool,
}

impl Tree {
    /// The source.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The source's lines.
    pub fn lines(&self) -> &LineIndex {
        &self.lines
    }

    /// The top-level node.
    pub fn root(&self) -> NodeId {
        self.root
    }

    /// Looks up a node.
    pub fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id.0]
    }

    /// The first tag other than `!!str` on a scalar. Such tags have no effect on the tree.
    pub fn first_tag(&self) -> Option<(Position, &str)> {
        self.first_tag.as_ref().map(|(at, tag)| (*at, tag.as_str()))
    }

    /// Roughly how many bytes its values would take if each alias were replaced by a copy.
    pub fn expanded_size(&self) -> usize {
        self.expanded_size
    }

    /// Where a node starts.
    pub fn position(&self, id: NodeId) -> Position {
        self.lines.position(&self.text, self.node(id).span.start)
    }

    /// Resolves an alias to its target. Any other node is returned as it is.
    pub fn follow(&self, id: NodeId) -> NodeId {
        match self.node(id).kind {
            NodeKind::Alias(target) => target,
            _ => id,
        }
    }

    /// The resolved scalar; `None` for collections.
    pub fn scalar(&self, id: NodeId) -> Option<Scalar> {
        let node = self.node(self.follow(id));
        match &node.kind {
            NodeKind::Scalar {
                text,
                style: Style::Plain,
            } if !node.tagged_string => {
                // The parser writes an absent value as "~" with an empty span.
                Some(if node.span.is_empty() {
                    Scalar::Null
                } else {
                    Scalar::plain(text)
                })
            }
            NodeKind::Scalar { text, .. } => Some(Scalar::Text(text.clone())),
            _ => None,
        }
    }

    /// True for an absent, empty or `null` value.
    pub fn is_null(&self, id: NodeId) -> bool {
        self.scalar(id) == Some(Scalar::Null)
    }

    /// The entries of a mapping as written, without those merged in; empty for anything else.
    pub fn entries(&self, id: NodeId) -> &[(NodeId, NodeId)] {
        match &self.node(self.follow(id)).kind {
            NodeKind::Mapping { entries, .. } => entries,
            _ => &[],
        }
    }

    /// The items of a sequence; empty for anything else.
    pub fn items(&self, id: NodeId) -> &[NodeId] {
        match &self.node(self.follow(id)).kind {
            NodeKind::Sequence { items, .. } => items,
            _ => &[],
        }
    }

    /// A key's text.
    pub fn key(&self, id: NodeId) -> &str {
        match &self.node(self.follow(id)).kind {
            NodeKind::Scalar { text, .. } => text,
            _ => "",
        }
    }

    /// Looks up `key` in a mapping, then in what `<<` merges into it (one level deep, as
    /// Kubernetes manifests use it).
    pub fn get(&self, mapping: NodeId, key: &str) -> Option<Entry> {
        let shared = self.follow(mapping) != mapping;
        if let Some(entry) = self.own(mapping, key) {
            return Some(Entry {
                shared: shared || self.is_alias(entry.1),
                ..entry.into()
            });
        }
        let (_, merged) = self.own(mapping, "<<")?;
        let sources = match &self.node(self.follow(merged)).kind {
            NodeKind::Sequence { items, .. } => items.clone(),
            _ => vec![merged],
        };
        let found = sources
            .into_iter()
            .find_map(|source| self.own(source, key))?;
        Some(Entry {
            shared: true,
            ..found.into()
        })
    }

    fn own(&self, mapping: NodeId, key: &str) -> Option<(NodeId, NodeId)> {
        self.entries(mapping)
            .iter()
            .copied()
            .find(|(found, _)| self.key(*found) == key)
    }

    /// True for a `*name`.
    pub fn is_alias(&self, id: NodeId) -> bool {
        matches!(self.node(id).kind, NodeKind::Alias(_))
    }

    /// True for a collection in `[]` or `{}`.
    pub fn is_flow(&self, id: NodeId) -> bool {
        matches!(
            self.node(id).kind,
            NodeKind::Mapping { flow: true, .. } | NodeKind::Sequence { flow: true, .. }
        )
    }

    /// Describes a node for a message.
    pub fn describe(&self, id: NodeId) -> String {
        let id = self.follow(id);
        match &self.node(id).kind {
            NodeKind::Sequence { .. } => "a list".into(),
            NodeKind::Mapping { .. } => "a mapping".into(),
            _ => self
                .scalar(id)
                .map_or_else(|| "an alias".into(), |scalar| scalar.describe()),
        }
    }
}

impl From<(NodeId, NodeId)> for Entry {
    fn from((_, value): (NodeId, NodeId)) -> Self {
        Self {
            value,
            shared: false,
        }
    }
}
