//! One node's parsed files, and which of them form pairs.
//!
//! Invariant: each file is parsed once, and a certificate has only one use. All per-file lookups go
//! through maps, because a tree may contain thousands of files.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use super::expected::{is_key_name, stem};
use super::finding::FileLocation;
use super::tree::{CheckRequest, ExpectedPair, NodeTree, PairUse, TreeFile};
use crate::inspect::{CertificateFacts, Contents, Format, Material, PrivateKeyFacts, read};

/// A file and its parsed contents.
pub(super) struct ParsedFile<'a> {
    pub(super) file: &'a TreeFile,
    /// `None` if the file could not be read.
    pub(super) contents: Option<Contents>,
}

/// A certificate and its location in the tree.
pub(super) struct LocatedCert<'a> {
    /// `None` if the file is not part of an expected pair.
    pub(super) used_as: Option<PairUse>,
    pub(super) at: FileLocation<'a>,
    pub(super) facts: &'a CertificateFacts,
    /// The remaining certificates of the file, if this is the first one.
    pub(super) following: Vec<CertificateFacts>,
    /// True for the first certificate of its file, the one that etcd presents.
    pub(super) is_first: bool,
}

/// A certificate file and its key file.
pub(super) struct Pair {
    /// `None` if this is not an expected pair.
    pub(super) used_as: Option<PairUse>,
    pub(super) cert: PathBuf,
    pub(super) key: PathBuf,
}

/// A node with its files.
pub(super) struct Node<'a> {
    pub(super) tree: &'a NodeTree,
    pub(super) files: Vec<ParsedFile<'a>>,
    /// Indices into `files`, by path.
    indices: HashMap<&'a Path, usize>,
    /// The expected pairs, by certificate path.
    uses: HashMap<&'a Path, &'a ExpectedPair>,
    /// The key paths of the expected pairs.
    expected_keys: HashSet<&'a Path>,
    /// Key files by directory and stem, to match them with certificates by name.
    keys_by_stem: HashMap<(Option<&'a Path>, &'a str), &'a Path>,
}

impl<'a> Node<'a> {
    /// Parses the relevant files: those that are expected, are named like a certificate or key,
    /// contain PEM or DER, or could not be read.
    pub(super) fn read(tree: &'a NodeTree) -> Self {
        let mut uses = HashMap::new();
        for pair in &tree.expected {
            // The first entry wins, as in a linear search.
            uses.entry(pair.cert.as_path()).or_insert(pair);
        }
        let expected_keys = tree.expected.iter().map(|pair| pair.key.as_path());
        let expected_keys: HashSet<&Path> = expected_keys.collect();
        let parse = |file: &'a TreeFile| {
            let contents = file.contents.as_ref().ok().map(|bytes| read(bytes));
            let recognised = contents
                .as_ref()
                .is_none_or(|contents| matches!(contents.format, Format::Pem | Format::Der));
            let path = file.path.as_path();
            let expected = uses.contains_key(path) || expected_keys.contains(path);
            (recognised || expected || stem(&file.path).is_some())
                .then_some(ParsedFile { file, contents })
        };
        let files: Vec<ParsedFile<'a>> = tree.files.iter().filter_map(parse).collect();
        let (mut indices, mut keys_by_stem) = (HashMap::new(), HashMap::new());
        for (index, parsed) in files.iter().enumerate() {
            let path = parsed.file.path.as_path();
            indices.entry(path).or_insert(index);
            if let Some(stem) = stem(path).filter(|_| is_key_name(path)) {
                keys_by_stem.entry((path.parent(), stem)).or_insert(path);
            }
        }
        Self {
            tree,
            files,
            indices,
            uses,
            expected_keys,
            keys_by_stem,
        }
    }

    /// Returns the file at `path`.
    pub(super) fn file(&self, path: &Path) -> Option<&ParsedFile<'a>> {
        self.indices.get(path).map(|index| &self.files[*index])
    }

    /// Builds a location in one of this node's files.
    pub(super) fn at<'b>(&self, path: &'b Path, line: Option<usize>) -> FileLocation<'b>
    where
        'a: 'b,
    {
        let node = self.tree.node.as_ref();
        FileLocation { node, path, line }
    }

    /// Returns the expected pair whose certificate file is `path`.
    pub(super) fn expected(&self, path: &Path) -> Option<&ExpectedPair> {
        self.uses.get(path).copied()
    }

    /// Returns the use of the certificate file `path`, if it is part of an expected pair.
    pub(super) fn use_of(&self, path: &Path) -> Option<PairUse> {
        self.expected(path).map(|pair| pair.used_as)
    }

    /// True if `path` is the key file of an expected pair.
    pub(super) fn is_expected_key(&self, path: &Path) -> bool {
        self.expected_keys.contains(path)
    }

    /// Every certificate of the tree.
    pub(super) fn certificates(&self) -> Vec<LocatedCert<'_>> {
        let mut all = Vec::new();
        for parsed in &self.files {
            let Some(contents) = &parsed.contents else {
                continue;
            };
            let path = parsed.file.path.as_path();
            let in_file: Vec<_> = contents
                .readable()
                .filter_map(|item| match &item.material {
                    Material::Certificate(facts) => Some((item.place.line, &**facts)),
                    _ => None,
                })
                .collect();
            for (index, (line, facts)) in in_file.iter().enumerate() {
                let following = in_file.iter().skip(1).filter(|_| index == 0);
                let following = following.map(|(_, facts)| (*facts).clone());
                all.push(LocatedCert {
                    used_as: self.use_of(path),
                    at: self.at(path, line.filter(|_| in_file.len() > 1)),
                    facts,
                    following: following.collect(),
                    is_first: index == 0,
                });
            }
        }
        all
    }

    /// The certificates in the CA's files.
    pub(super) fn authorities(&self) -> Vec<LocatedCert<'_>> {
        let mut found = self.certificates();
        found.retain(|found| found.used_as == Some(PairUse::Ca));
        found
    }

    /// The CAs that must have signed etcd's certificates.
    pub(super) fn trusted(&self, request: &CheckRequest) -> Vec<CertificateFacts> {
        if !request.trusted.is_empty() {
            return request.trusted.clone();
        }
        // Remove duplicates: every directory of a tree may have its own copy.
        let mut seen = HashSet::new();
        let own = self.authorities();
        let own = own.into_iter().filter(|cert| seen.insert(&cert.facts.der));
        own.map(|cert| cert.facts.clone()).collect()
    }

    /// Returns the expected pairs, followed by those that the remaining file names suggest.
    pub(super) fn pairs(&self) -> Vec<Pair> {
        let expected = |pair: &ExpectedPair| Pair {
            used_as: Some(pair.used_as),
            cert: pair.cert.clone(),
            key: pair.key.clone(),
        };
        let mut pairs: Vec<_> = self.tree.expected.iter().map(expected).collect();
        let mut keys_taken: HashSet<PathBuf> = HashSet::new();
        for parsed in &self.files {
            let path = &parsed.file.path;
            let is_expected = self.use_of(path).is_some() || self.is_expected_key(path);
            if is_expected || keys_taken.contains(path) || is_key_name(path) {
                continue;
            }
            if let Some(key) = self.key_beside(path) {
                keys_taken.insert(key.clone());
                pairs.push(Pair {
                    used_as: None,
                    cert: path.clone(),
                    key,
                });
            }
        }
        pairs
    }

    /// Returns the key file whose name matches that of `cert`.
    pub(super) fn key_beside(&self, cert: &Path) -> Option<PathBuf> {
        let key = self.keys_by_stem.get(&(cert.parent(), stem(cert)?));
        key.map(|key| (*key).to_owned())
    }

    /// Every private key of the tree.
    pub(super) fn private_keys(&self) -> impl Iterator<Item = (&Path, &PrivateKeyFacts)> {
        self.files.iter().flat_map(|parsed| {
            let path = parsed.file.path.as_path();
            let contents = parsed.contents.iter();
            contents.flat_map(move |contents| contents.private_keys().map(move |key| (path, key)))
        })
    }
}

impl ParsedFile<'_> {
    /// The first certificate.
    pub(super) fn certificate(&self) -> Option<&CertificateFacts> {
        self.contents.as_ref()?.certificates().next()
    }

    /// The first private key.
    pub(super) fn private_key(&self) -> Option<&PrivateKeyFacts> {
        self.contents.as_ref()?.private_keys().next()
    }
}
