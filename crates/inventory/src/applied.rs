//! What a cluster remembers of the cluster files that were applied to it.
//!
//! Several people have copies of the file, and a copy may be old, or have edits that nobody has
//! applied yet. This record tells those from the state that an operator has agreed to. It lies on the
//! hosts and not in etcd, so that it can be read while etcd is down, and a restore does not take it back.

use std::fmt;
use std::net::IpAddr;

use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Section};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The record, as each host of etcd or of the control plane has it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AppliedState {
    /// It grows with each change, so the newest copy is found without trusting any clock.
    pub sequence: u64,
    /// The addresses of the cluster's nodes. They tell its record from that of a host's earlier cluster.
    pub addresses: Vec<IpAddr>,
    /// The files from which a section is in effect, the oldest first.
    pub files: Vec<AppliedFile>,
    /// The recipients of the declared backups, also after those have ended.
    pub recipients: Vec<String>,
    pub removed_recipients: Vec<RemovedRecipient>,
    pub removed_hosts: Vec<RemovedHost>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AppliedFile {
    /// The sections that no later file has replaced.
    pub sections: Vec<Section>,
    pub text: String,
    pub author: Author,
}

/// Who has made a change, and when.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Author {
    /// The user and the machine, as in `admin@laptop`.
    pub name: String,
    /// The time on that machine. It is only shown.
    pub at: Timestamp,
}

impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} at {}",
            self.name,
            self.at.strftime("%Y-%m-%d %H:%MZ")
        )
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RemovedRecipient {
    pub recipient: String,
    pub author: Author,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RemovedHost {
    pub name: NodeName,
    /// It is unknown if the cluster file no longer had the host.
    pub address: Option<IpAddr>,
    pub author: Author,
}

impl RemovedHost {
    /// An old file has the same name and address. If either is new, somebody has written that entry.
    pub fn is(&self, member: &MemberSpec) -> bool {
        self.name == member.name && self.address.is_none_or(|it| it == member.address)
    }
}

impl AppliedState {
    /// Gives `spec` the settings that were last applied. Returns the sections that this has changed.
    pub fn put_into(&self, spec: &mut ClusterSpec) -> Vec<Section> {
        let mut changed = Vec::new();
        for (section, _, applied) in self.sections() {
            let before = spec.clone();
            spec.take_section(section, applied);
            changed.extend((*spec != before).then_some(section));
        }
        changed
    }

    /// Returns each section that is recorded, with its file. A file that this release can't read says
    /// nothing.
    fn sections(&self) -> Vec<(Section, &Author, ClusterSpec)> {
        let mut sections = Vec::new();
        for file in &self.files {
            if let Ok(parsed) = ClusterSpec::parse(&file.text) {
                let each = file.sections.iter();
                sections.extend(each.map(|it| (*it, &file.author, parsed.spec.clone())));
            }
        }
        sections
    }

    /// Records that these sections of a file are in effect. If they were already, the author stays.
    pub fn add_file(&mut self, file: AppliedFile) {
        let is_known = |section: &Section| {
            let mut files = self.files.iter();
            files.any(|known| known.text == file.text && known.sections.contains(section))
        };
        if !file.sections.iter().all(is_known) {
            self.forget(&file.sections);
            self.files.push(file);
        }
    }

    /// Records that it is no longer known which file these sections agree with.
    pub fn forget(&mut self, sections: &[Section]) {
        for file in &mut self.files {
            file.sections.retain(|it| !sections.contains(it));
        }
        self.files.retain(|file| !file.sections.is_empty());
    }

    /// Records that the backups are encrypted for these recipients now, and no longer for the others.
    pub fn set_recipients(&mut self, recipients: &[String], author: &Author) {
        let former = std::mem::replace(&mut self.recipients, recipients.to_vec());
        let removed = former.into_iter().map(|recipient| RemovedRecipient {
            recipient,
            author: author.clone(),
        });
        self.removed_recipients.extend(removed);
        self.removed_recipients
            .retain(|it| !recipients.contains(&it.recipient));
    }

    /// Returns the removed recipients that a cluster file still has.
    pub fn removed_recipients_in(&self, spec: &ClusterSpec) -> Vec<RemovedRecipient> {
        let declared = Vec::from_iter(spec.backup.iter().flat_map(|it| &it.recipients));
        let removed = self.removed_recipients.iter();
        removed
            .filter(|it| declared.contains(&&it.recipient))
            .cloned()
            .collect()
    }

    /// Returns the removed hosts that a cluster file still has, other than as absent.
    pub fn removed_hosts_in(&self, spec: &ClusterSpec) -> Vec<RemovedHost> {
        let removed = self.removed_hosts.iter();
        removed
            .filter(|it| spec.members.iter().any(|member| it.is(member)))
            .cloned()
            .collect()
    }

    /// Compares a cluster file with the record.
    pub fn compare(&self, spec: &ClusterSpec) -> FileComparison {
        let edited = self.put_into(&mut spec.clone());
        let sections = self
            .sections()
            .into_iter()
            .map(|(section, author, _)| RecordedSection {
                section,
                author: author.clone(),
                is_edited: edited.contains(&section),
            });
        FileComparison {
            sections: sections.collect(),
            removed_recipients: self.removed_recipients_in(spec),
            removed_hosts: self.removed_hosts_in(spec),
        }
    }
}

/// How the operator's cluster file relates to the record. It has no text of any file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FileComparison {
    /// A section is missing if no file was applied since the cluster keeps a record.
    pub sections: Vec<RecordedSection>,
    /// The removed recipients that the file still has.
    pub removed_recipients: Vec<RemovedRecipient>,
    /// The removed hosts that the file still has.
    pub removed_hosts: Vec<RemovedHost>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedSection {
    pub section: Section,
    pub author: Author,
    /// True if the operator's file differs from the applied one in this section.
    pub is_edited: bool,
}

impl FileComparison {
    /// Returns true if it is known what was last applied of this section.
    pub fn knows(&self, section: Section) -> bool {
        self.sections.iter().any(|it| it.section == section)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn author(name: &str) -> Author {
        Author {
            name: name.to_owned(),
            at: Timestamp::UNIX_EPOCH,
        }
    }

    fn text(quota: &str, every: &str) -> String {
        format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
             etcd: {{version: 3.5.30, quotaBackendBytes: {quota}}}\n\
             members: [{{name: m1, address: 10.0.0.11}}]\n\
             backup: {{location: /var/backups/etcd, every: {every}}}\n"
        )
    }

    #[test]
    fn each_section_comes_from_the_file_that_it_was_last_applied_from() {
        let file = |sections: &[Section], text: String, name: &str| AppliedFile {
            sections: sections.to_vec(),
            text,
            author: author(name),
        };
        let mut state = AppliedState::default();
        state.add_file(file(&Section::ALL, text("2Gi", "6h"), "first"));
        // This command has installed the schedule, and has left the new quota alone.
        state.add_file(file(&[Section::Backup], text("4Gi", "1h"), "second"));
        state.add_file(file(&[Section::Backup], text("4Gi", "1h"), "third"));
        let authors = Vec::from_iter(state.files.iter().map(|it| it.author.name.as_str()));
        assert_eq!(authors, ["first", "second"]);

        let parse = |text: String| ClusterSpec::parse(&text).unwrap().spec;
        let mut edited = parse(text("8Gi", "1h"));
        assert_eq!(state.put_into(&mut edited), [Section::Etcd]);
        assert_eq!(edited, parse(text("2Gi", "1h")));

        state.forget(&[Section::Backup]);
        let comparison = state.compare(&edited);
        assert!(comparison.knows(Section::Etcd) && !comparison.knows(Section::Backup));
    }

    #[test]
    fn a_recipient_is_removed_until_it_is_applied_again() {
        let mut state = AppliedState::default();
        for (recipients, removed) in [("a b", ""), ("b", "a"), ("c", "a b"), ("a c", "b")] {
            let recipients = Vec::from_iter(recipients.split(' ').map(str::to_owned));
            state.set_recipients(&recipients, &author("somebody"));
            let found = state
                .removed_recipients
                .iter()
                .map(|it| it.recipient.as_str());
            assert_eq!(Vec::from_iter(found).join(" "), removed);
        }
    }
}
