//! Judges whether a backup would bring a cluster back that has lost all its masters. Pure.

use std::collections::BTreeMap;

use etcdha_model::some_of;

use super::saved_files::RecordedFiles;

/// The verdict on one backup. Each entry is a sentence without its full stop.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survival {
    /// The reasons for which it would not be enough.
    pub problems: Vec<String>,
    /// What could not be checked.
    pub unchecked: Vec<String>,
}

/// Judges a snapshot by the files beside it. `is_elsewhere` says whether it is stored off the
/// cluster's hosts, if that is known. `trust` has the signers and revocation lists that the cluster
/// uses today, and is empty if its hosts were not read.
pub fn survival(
    files: Option<&RecordedFiles>,
    is_elsewhere: Option<bool>,
    trust: &BTreeMap<String, String>,
) -> Survival {
    let mut verdict = Survival::default();
    match is_elsewhere {
        Some(true) => {}
        Some(false) => {
            let problem = "it is stored on a host of the cluster, and would be lost with it";
            verdict.problems.push(problem.to_owned());
        }
        None => {
            let unknown = "whether it is stored off the cluster's hosts";
            verdict.unchecked.push(unknown.to_owned());
        }
    }
    let Some(files) = files else {
        let problem = "it has no CAs, keys and manifests, which are saved only with a recipient";
        verdict.problems.push(problem.to_owned());
        return verdict;
    };
    if !files.missing.is_empty() {
        let missing = some_of(files.missing.iter().map(String::as_str));
        verdict.problems.push(format!("it lacks {missing}"));
    }
    let later = trust.keys().filter(|name| !files.trust.contains_key(*name));
    let later = some_of(later.map(String::as_str));
    // Otherwise the missing files are the likely reason, and have been named.
    if files.missing.is_empty() && !later.is_empty() {
        let problem = format!("it lacks the {later} that the cluster uses today");
        verdict.problems.push(problem);
    }
    let mut unknown = Vec::new();
    for (name, saved) in &files.trust {
        match trust.get(name) {
            Some(present) if present == saved => {}
            Some(_) => {
                let problem = format!("its {name} is not the one that the cluster uses today");
                verdict.problems.push(problem);
            }
            None => unknown.push(name.as_str()),
        }
    }
    if !unknown.is_empty() {
        let names = unknown.join(", ");
        let unknown = format!("whether the cluster still uses its {names}");
        verdict.unchecked.push(unknown);
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_survives_only_if_it_is_complete_elsewhere_and_current() {
        let trust = |key: &str| BTreeMap::from([("etcd CA".to_owned(), key.to_owned())]);
        let old = survival(None, Some(true), &trust("a"));
        assert!(old.problems[0].contains("only with a recipient"), "{old:?}");

        let files = Some(RecordedFiles {
            trust: trust("a"),
            ..RecordedFiles::default()
        });
        let judge = |is_elsewhere, trust| survival(files.as_ref(), is_elsewhere, &trust);
        assert_eq!(judge(Some(true), trust("a")), Survival::default());
        assert_eq!(judge(Some(false), trust("a")).problems.len(), 1);
        assert!(judge(Some(true), trust("b")).problems[0].contains("etcd CA"));
        let mut more = trust("a");
        more.insert("revocation list /a.crl".to_owned(), "c".to_owned());
        assert!(judge(Some(true), more).problems[0].contains("lacks the revocation list"));
        let unknown = judge(None, BTreeMap::new());
        assert_eq!((unknown.problems.len(), unknown.unchecked.len()), (0, 2));
    }
}
