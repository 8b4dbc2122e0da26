//! Edits etcdha's part of `/etc/hosts` (hosts(5)): a block between two marker lines, which is
//! replaced as a whole.
//!
//! Invariant: every byte outside the block is preserved, and removing a block restores the original
//! bytes. The first line with a name wins, so a conflicting line outside the block is reported but
//! never changed.

use std::net::IpAddr;
use std::ops::Range;

/// The kind of a block. Each kind has its own markers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockKind {
    /// The name of the control plane.
    Frontend,
    /// The names of the nodes.
    Nodes,
}

impl BlockKind {
    /// The start marker.
    const fn begin(self) -> &'static str {
        match self {
            Self::Frontend => "# BEGIN etcdha frontend (written by etcdha; changes are lost)",
            Self::Nodes => "# BEGIN etcdha nodes (written by etcdha; changes are lost)",
        }
    }

    /// The start marker if the preceding text did not end with a newline.
    const fn begin_joined(self) -> &'static str {
        match self {
            Self::Frontend => "# BEGIN etcdha frontend (written by etcdha; changes are lost) +",
            Self::Nodes => "# BEGIN etcdha nodes (written by etcdha; changes are lost) +",
        }
    }

    /// The end marker.
    const fn end(self) -> &'static str {
        match self {
            Self::Frontend => "# END etcdha frontend",
            Self::Nodes => "# END etcdha nodes",
        }
    }
}

/// A host name and its address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostName {
    pub address: IpAddr,
    pub name: String,
}

/// A line outside the block that maps one of our names to another address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The line number, starting at 1.
    pub line: usize,
    /// The address on that line.
    pub address: String,
    pub name: String,
}

/// Why the file can't be edited.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostsError {
    /// A marker has no counterpart.
    #[error(
        "line {line}: {found:?} without its counterpart: etcdha's block can't be distinguished from other lines"
    )]
    UnmatchedMarker {
        /// The line number, starting at 1.
        line: usize,
        /// The marker.
        found: &'static str,
    },
}

/// Returns the entries of the block, or `None` if there is no block.
///
/// # Errors
/// A marker has no counterpart.
pub fn names(kind: BlockKind, text: &[u8]) -> Result<Option<Vec<HostName>>, HostsError> {
    let Some(block) = find(kind, text)?.into_iter().next() else {
        return Ok(None);
    };
    let lines = lines(&text[block.bytes]).map(|(_, line)| line);
    Ok(Some(lines.flat_map(parse).collect()))
}

/// Returns the text with these entries in the block. Appends the block if there is none.
///
/// # Errors
/// A marker has no counterpart.
pub fn with_block(kind: BlockKind, text: &[u8], names: &[HostName]) -> Result<Vec<u8>, HostsError> {
    let found = find(kind, text)?;
    let joined = |is_joined: bool| {
        if is_joined {
            kind.begin_joined()
        } else {
            kind.begin()
        }
    };
    let block = |begin: &str, end: &str| {
        let mut block = format!("{begin}\n");
        for HostName { address, name } in names {
            block += &format!("{address} {name}\n");
        }
        block + kind.end() + end
    };
    let Some(first) = found.first() else {
        let is_joined = !text.is_empty() && !text.ends_with(b"\n");
        let mut out = text.to_owned();
        out.extend(is_joined.then_some(b'\n'));
        out.extend(block(joined(is_joined), "\n").bytes());
        return Ok(out);
    };
    let mut out = text[..first.bytes.start].to_owned();
    let end = if text[first.bytes.clone()].ends_with(b"\n") {
        "\n"
    } else {
        ""
    };
    out.extend(block(joined(first.is_joined), end).bytes());
    out.extend(remove_blocks(kind, &text[first.bytes.end..])?);
    Ok(out)
}

/// Returns the text without the block.
///
/// # Errors
/// A marker has no counterpart.
pub fn without_block(kind: BlockKind, text: &[u8]) -> Result<Vec<u8>, HostsError> {
    remove_blocks(kind, text)
}

/// Finds lines outside the block that map one of these names to another address.
///
/// # Errors
/// A marker has no counterpart.
pub fn conflicts(
    kind: BlockKind,
    text: &[u8],
    names: &[HostName],
) -> Result<Vec<Conflict>, HostsError> {
    let blocks = find(kind, text)?;
    let mut at = 0;
    let mut found = Vec::new();
    for (line, bytes) in lines(text) {
        let start = at;
        at += bytes.len();
        if blocks.iter().any(|block| block.bytes.contains(&start)) {
            continue;
        }
        for there in entries(bytes) {
            let same_name = |ours: &&HostName| ours.name.eq_ignore_ascii_case(&there.1);
            let elsewhere = names
                .iter()
                .filter(same_name)
                .any(|ours| there.0.parse() != Ok(ours.address));
            if elsewhere {
                let (address, name) = there;
                found.push(Conflict {
                    line,
                    address,
                    name,
                });
            }
        }
    }
    Ok(found)
}

/// Returns the names that any line maps to an address.
pub fn names_of(text: &[u8], address: IpAddr) -> impl Iterator<Item = String> {
    let all = lines(text).flat_map(|(_, line)| parse(line));
    all.filter(move |it| it.address == address)
        .map(|it| it.name)
}

/// The location of a block in the text.
struct Block {
    bytes: Range<usize>,
    is_joined: bool,
}

fn find(kind: BlockKind, text: &[u8]) -> Result<Vec<Block>, HostsError> {
    let (begin, joined, end) = (kind.begin(), kind.begin_joined(), kind.end());
    let (mut blocks, mut open) = (Vec::new(), None);
    let mut at = 0;
    for (number, line) in lines(text) {
        let start = at;
        at += line.len();
        match (line.trim_ascii(), open.take()) {
            (marker, None) if marker == begin.as_bytes() || marker == joined.as_bytes() => {
                open = Some((number, start, marker == joined.as_bytes()));
            }
            (marker, Some((_, from, is_joined))) if marker == end.as_bytes() => {
                blocks.push(Block {
                    bytes: from..at,
                    is_joined,
                });
            }
            (marker, None) if marker == end.as_bytes() => {
                let (line, found) = (number, end);
                return Err(HostsError::UnmatchedMarker { line, found });
            }
            (marker, Some((line, ..)))
                if marker == begin.as_bytes() || marker == joined.as_bytes() =>
            {
                return Err(HostsError::UnmatchedMarker { line, found: begin });
            }
            (_, still) => open = still,
        }
    }
    match open {
        Some((line, ..)) => Err(HostsError::UnmatchedMarker { line, found: begin }),
        None => Ok(blocks),
    }
}

/// Removes all blocks of this kind.
fn remove_blocks(kind: BlockKind, text: &[u8]) -> Result<Vec<u8>, HostsError> {
    let (mut out, mut at) = (Vec::new(), 0);
    for block in find(kind, text)? {
        out.extend(&text[at..block.bytes.start]);
        if block.is_joined && out.ends_with(b"\n") {
            out.pop();
        }
        at = block.bytes.end;
    }
    out.extend(&text[at..]);
    Ok(out)
}

/// Lines including their newlines, numbered from 1.
fn lines(text: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    (1..).zip(text.split_inclusive(|byte| *byte == b'\n'))
}

fn parse(line: &[u8]) -> Vec<HostName> {
    let entries = entries(line).into_iter();
    let parsed = entries.filter_map(|(address, name)| {
        Some(HostName {
            address: address.parse().ok()?,
            name,
        })
    });
    parsed.collect()
}

/// The names of a line, each with the line's address.
fn entries(line: &[u8]) -> Vec<(String, String)> {
    let line = line.split(|byte| *byte == b'#').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line);
    let mut entries = line.split_whitespace();
    let Some(address) = entries.next() else {
        return Vec::new();
    };
    entries
        .map(|name| (address.to_owned(), name.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const KIND: BlockKind = BlockKind::Frontend;
    const BEGIN: &str = KIND.begin();
    const BEGIN_JOINED: &str = KIND.begin_joined();
    const END: &str = KIND.end();

    fn to(address: &str) -> Vec<HostName> {
        vec![HostName {
            address: address.parse().unwrap(),
            name: "api.example".into(),
        }]
    }

    #[test]
    fn a_block_is_added_replaced_and_removed() {
        let text = b"127.0.0.1 localhost\n# mine\n";
        let first = with_block(KIND, text, &to("169.254.247.1")).unwrap();
        insta::assert_snapshot!(String::from_utf8_lossy(&first), @r"
        127.0.0.1 localhost
        # mine
        # BEGIN etcdha frontend (written by etcdha; changes are lost)
        169.254.247.1 api.example
        # END etcdha frontend
        ");
        assert_eq!(
            with_block(KIND, &first, &to("169.254.247.1")).unwrap(),
            first
        );
        let mut behind = first.clone();
        behind.extend(b"10.0.0.9 other");
        let second = with_block(KIND, &behind, &to("10.0.0.11")).unwrap();
        assert_eq!(names(KIND, &second).unwrap(), Some(to("10.0.0.11")));
        assert_eq!(
            without_block(KIND, &second).unwrap(),
            b"127.0.0.1 localhost\n# mine\n10.0.0.9 other"
        );
    }

    #[test]
    fn a_conflicting_foreign_line_is_reported() {
        let text = b"10.0.0.1 a API.example # api.example\n169.254.247.1\tapi.example\n";
        let found = conflicts(KIND, text, &to("169.254.247.1")).unwrap();
        let expected = Conflict {
            line: 1,
            address: "10.0.0.1".into(),
            name: "API.example".into(),
        };
        assert_eq!(found, [expected]);
        let ours = with_block(KIND, b"", &to("10.0.0.11")).unwrap();
        assert_eq!(conflicts(KIND, &ours, &to("169.254.247.1")).unwrap(), []);
    }

    #[test]
    fn an_unmatched_marker_is_an_error() {
        for text in [
            format!("a\n{BEGIN}\nb\n"),
            format!("{END}\n"),
            format!("{BEGIN}\n{BEGIN}\n{END}\n"),
        ] {
            assert!(
                with_block(KIND, text.as_bytes(), &to("10.0.0.1")).is_err(),
                "{text}"
            );
            assert!(without_block(KIND, text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn two_kinds_of_block_coexist() {
        let first = with_block(KIND, b"127.0.0.1 localhost", &to("10.0.0.1")).unwrap();
        let both = with_block(BlockKind::Nodes, &first, &to("10.0.0.2")).unwrap();
        assert_eq!(names(KIND, &both).unwrap(), Some(to("10.0.0.1")));
        assert_eq!(
            names(BlockKind::Nodes, &both).unwrap(),
            Some(to("10.0.0.2"))
        );
        assert_eq!(without_block(BlockKind::Nodes, &both).unwrap(), first);
    }

    proptest! {
        #[test]
        fn other_bytes_stay(text in proptest::collection::vec(any::<u8>(), 0..200)) {
            let added = with_block(KIND, &text, &to("10.0.0.1")).unwrap();
            prop_assert_eq!(names(KIND, &added).unwrap(), Some(to("10.0.0.1")));
            let changed = with_block(KIND, &added, &to("10.0.0.2")).unwrap();
            prop_assert_eq!(without_block(KIND, &changed).unwrap(), text);
        }

        #[test]
        fn no_input_panics(
            parts in proptest::collection::vec(
                prop_oneof![Just(BEGIN), Just(BEGIN_JOINED), Just(END), Just("\n"), Just("10.0.0.1 api.example"), Just(" \r")],
                0..12,
            )
        ) {
            let text = parts.concat();
            if let Ok(changed) = with_block(KIND, text.as_bytes(), &to("10.0.0.1")) {
                prop_assert_eq!(with_block(KIND, &changed, &to("10.0.0.1")).unwrap(), changed.clone());
                prop_assert_eq!(names(KIND, &changed).unwrap(), Some(to("10.0.0.1")));
            }
            let _ = conflicts(KIND, text.as_bytes(), &to("10.0.0.1"));
        }
    }
}
