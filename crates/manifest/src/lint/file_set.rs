//! Indexes all files of one run, for the rules that compare them.
//!
//! Invariant: matches are found through a map or a group, never by comparing every pair. A
//! directory may contain a thousand copies of one manifest, and each group of equal files is one
//! finding.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use etcdha_model::Host;

use super::subject::{LintFile, Workload, is_loopback};
use crate::flags::Program;

/// All files of one run.
pub(super) struct FileSet<'a> {
    pub(super) files: &'a [LintFile],
    pub(super) workloads: Vec<Workload<'a>>,
    /// The workload of each file that has one.
    by_file: HashMap<usize, usize>,
    /// Groups of files that define the same pod, of which a kubelet would run only one.
    same_pods: Vec<Vec<usize>>,
    /// The etcd members whose flags are known, without repeated pods.
    members: Vec<usize>,
    /// All etcds, including repeated pods, by the address and port at which they serve clients.
    serving: HashMap<(Host, u16), Vec<usize>>,
    /// The same etcds by directory.
    etcd_in: HashMap<&'a str, Vec<usize>>,
}

impl<'a> FileSet<'a> {
    pub(super) fn new(files: &'a [LintFile]) -> Self {
        let workloads: Vec<_> = files
            .iter()
            .enumerate()
            .filter_map(|(index, file)| Workload::of(index, file))
            .collect();
        let by_file = workloads.iter().enumerate();
        let by_file = by_file.map(|(at, workload)| (workload.index, at)).collect();
        let mut file_set = Self {
            files,
            workloads,
            by_file,
            same_pods: Vec::new(),
            members: Vec::new(),
            serving: HashMap::new(),
            etcd_in: HashMap::new(),
        };
        file_set.same_pods = file_set.find_same_pods();
        file_set.members = file_set.running(Program::Etcd);
        file_set.index_etcds();
        file_set
    }

    /// The workload of a file.
    pub(super) fn workload(&self, file: usize) -> Option<&Workload<'a>> {
        self.workloads.get(*self.by_file.get(&file)?)
    }

    /// The etcd members whose flags are known.
    pub(super) fn members(&self) -> Vec<&Workload<'a>> {
        self.members.iter().map(|at| &self.workloads[*at]).collect()
    }

    /// The apiservers whose flags are known.
    pub(super) fn apiservers(&self) -> Vec<&Workload<'a>> {
        let running = self.running(Program::Apiserver).into_iter();
        running.map(|at| &self.workloads[at]).collect()
    }

    /// Groups of files that define the same pod, each in file order.
    pub(super) fn same_pods(&self) -> &[Vec<usize>] {
        &self.same_pods
    }

    /// The etcds in a directory.
    pub(super) fn etcds_in(&self, directory: &str) -> impl Iterator<Item = &Workload<'a>> {
        let found = self.etcd_in.get(directory).into_iter().flatten();
        found.map(|at| &self.workloads[*at])
    }

    /// The etcds that serve clients from other hosts at this address and port.
    pub(super) fn serving(&self, host: &Host, port: u16) -> impl Iterator<Item = &Workload<'a>> {
        let found = self
            .serving
            .get(&(host.clone(), port))
            .into_iter()
            .flatten();
        found.map(|at| &self.workloads[*at])
    }

    /// Groups the members by key. Each group is in file order, and the groups are ordered by their
    /// first file.
    pub(super) fn groups<K: Ord>(
        &self,
        key: impl Fn(&Workload<'a>) -> Option<K>,
    ) -> Vec<(K, Vec<&Workload<'a>>)> {
        let mut groups: BTreeMap<K, Vec<&Workload<'a>>> = BTreeMap::new();
        for member in self.members() {
            if let Some(key) = key(member) {
                groups.entry(key).or_default().push(member);
            }
        }
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(_, members)| members.first().map(|member| member.index));
        groups
    }

    fn running(&self, program: Program) -> Vec<usize> {
        let repeated = self.same_pods.iter().flat_map(|files| &files[1..]);
        let repeated: BTreeSet<usize> = repeated.copied().collect();
        let runs = |workload: &Workload<'_>| {
            workload.program == program
                && !workload.has_hidden_flags()
                && !repeated.contains(&workload.index)
        };
        let workloads = self.workloads.iter().enumerate();
        let running = workloads.filter(|(_, workload)| runs(workload));
        running.map(|(at, _)| at).collect()
    }

    fn index_etcds(&mut self) {
        for (at, workload) in self.workloads.iter().enumerate() {
            if workload.program != Program::Etcd || workload.has_hidden_flags() {
                continue;
            }
            let directory = workload.file.directory.as_str();
            self.etcd_in.entry(directory).or_default().push(at);
            for flag in ["advertise-client-urls", "listen-client-urls"] {
                for url in workload.valid_urls(flag) {
                    if is_loopback(&url.host) {
                        continue;
                    }
                    let there = self.serving.entry((url.host, url.port)).or_default();
                    if there.last() != Some(&at) {
                        there.push(at);
                    }
                }
            }
        }
    }

    fn find_same_pods(&self) -> Vec<Vec<usize>> {
        let mut groups: HashMap<_, Vec<usize>> = HashMap::new();
        for (index, file) in self.files.iter().enumerate() {
            if file.file_name().starts_with('.') {
                continue;
            }
            // In a kubelet's manifest directory, only the pod name counts.
            let identity = if file.is_in_manifest_directory() {
                None
            } else {
                self.identity(index)
            };
            let pod = (file.directory.as_str(), file.pod.name(), identity);
            groups.entry(pod).or_default().push(index);
        }
        let mut groups: Vec<_> = groups
            .into_values()
            .filter(|files| files.len() > 1)
            .collect();
        groups.sort();
        groups
    }

    /// What distinguishes the pods of several nodes when their manifests are in one directory.
    fn identity(&self, file: usize) -> Option<(bool, Option<String>)> {
        let workload = self.workload(file)?;
        let (is_etcd, flag) = match workload.program {
            Program::Etcd => (true, "name"),
            Program::Apiserver => (false, "advertise-address"),
        };
        Some((is_etcd, workload.flags.value(flag).map(str::to_owned)))
    }
}

/// Names all files of a group except the one that the finding is in: `m1/etcd.yaml`, or
/// `m1/etcd.yaml and 998 more`.
pub(super) fn other_files(first: &str, group: usize) -> String {
    match group.saturating_sub(2) {
        0 => first.to_owned(),
        more => format!("{first} and {more} more"),
    }
}
