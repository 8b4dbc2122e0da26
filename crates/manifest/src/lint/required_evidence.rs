//! Lists the host files about which the rules need evidence.

use std::collections::{BTreeSet, HashMap};

use super::rules::{CHAINS, file_flags};
use super::subject::{LintFile, Workload};
use crate::flags::Program;
use crate::pod::VolumeSource;

/// What to inspect on the host of one manifest. All paths are host paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequiredEvidence {
    /// Files and directories: is something there, of what kind and mode?
    pub paths: BTreeSet<String>,
    /// Files that hold certificates.
    pub certificates: BTreeSet<String>,
    /// Certificate and CA: did one in the second sign the first?
    pub signatures: BTreeSet<(String, String)>,
    /// Certificate and key: do they belong together?
    pub key_pairs: BTreeSet<(String, String)>,
    /// Files that hold private keys: can they be used?
    pub keys: BTreeSet<String>,
    /// Data directories.
    pub data_dirs: BTreeSet<String>,
}

/// Returns, for each file in order, the evidence that its rules can use.
pub fn required_evidence(files: &[LintFile]) -> Vec<RequiredEvidence> {
    let workloads: Vec<Workload<'_>> = files
        .iter()
        .enumerate()
        .filter_map(|(index, file)| Workload::of(index, file))
        .collect();
    let mut etcds: HashMap<&str, Vec<&Workload<'_>>> = HashMap::new();
    for etcd in workloads.iter().filter(|w| w.program == Program::Etcd) {
        let directory = etcd.file.directory.as_str();
        etcds.entry(directory).or_default().push(etcd);
    }
    let mut all = vec![RequiredEvidence::default(); files.len()];
    for workload in &workloads {
        let local_etcd = etcds.get(workload.file.directory.as_str());
        let local_etcd = local_etcd.and_then(|etcds| etcds.first()).copied();
        all[workload.index] = of(workload, local_etcd);
    }
    all
}

fn of(workload: &Workload<'_>, local_etcd: Option<&Workload<'_>>) -> RequiredEvidence {
    let mut required = RequiredEvidence::default();
    for flag in file_flags(workload) {
        required.paths.extend(workload.host_path(flag));
    }
    for volume in &workload.file.pod.volumes {
        if let VolumeSource::HostPath { path, .. } = &volume.source {
            required.paths.insert(path.value.clone());
        }
    }
    for chain in CHAINS
        .iter()
        .filter(|chain| chain.program == workload.program)
    {
        let (cert, key, ca) = (
            workload.host_path(chain.cert),
            workload.host_path(chain.key),
            workload.host_path(chain.ca),
        );
        required.certificates.extend(cert.clone());
        required.certificates.extend(ca.clone());
        required.signatures.extend(cert.clone().zip(ca));
        required.keys.extend(key.clone());
        required.key_pairs.extend(cert.zip(key));
    }
    match workload.program {
        Program::Etcd => required.data_dirs.extend(workload.host_path("data-dir")),
        Program::Apiserver => with_local_etcd(workload, local_etcd, &mut required),
    }
    required
}

/// An apiserver and the etcd beside it check each other's certificates.
fn with_local_etcd(
    workload: &Workload<'_>,
    local_etcd: Option<&Workload<'_>>,
    required: &mut RequiredEvidence,
) {
    if let Some(etcd) = local_etcd {
        let client = workload.host_path("etcd-certfile");
        required
            .signatures
            .extend(client.zip(etcd.host_path("trusted-ca-file")));
        let server = etcd.host_path("cert-file");
        required
            .signatures
            .extend(server.zip(workload.host_path("etcd-cafile")));
    }
}
