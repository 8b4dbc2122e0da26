//! Finds the files of an earlier snapshot for one whose host had already lost some of its own.
//!
//! A job keeps saving while its host is damaged, so the newest data may have the worst files.
//!
//! Invariant: earlier files are used only if nothing that is left of the later ones shows another
//! CA, service account key or minor release of Kubernetes.

use etcdha_backup::source::{Source, SourceRequest};
use etcdha_backup::store::SnapshotListing;
use etcdha_formats::snapshot::saved_files::{FilePurpose, SavedFiles, SavedHost};
use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_model::SnapshotLocation;

use super::open;

/// Opens the last complete files up to the snapshot `source`, if they can stand in for `incomplete`,
/// which are its own. Returns them with the snapshot that they belong to.
pub async fn open_earlier(
    request: &SourceRequest,
    listing: &SnapshotListing,
    source: &Source,
    incomplete: &OpenedFiles,
) -> Option<(SnapshotLocation, OpenedFiles)> {
    let own = source.record.as_ref()?;
    let earlier = Vec::from_iter(listing.snapshots.iter().filter_map(|stored| {
        let record = stored.record.as_ref()?;
        let is_earlier = record.cluster.id == own.cluster.id && record.taken_at <= own.taken_at;
        let recorded = record.files.as_ref().filter(|_| is_earlier)?;
        let source = Source {
            location: stored.location.clone(),
            record: Some(Box::new(record.clone())),
            ..source.clone()
        };
        Some((source, recorded))
    }));
    let last_complete = earlier.iter().rposition(|(_, it)| it.missing.is_empty())?;
    let ((complete, _), later) = earlier[last_complete..].split_first()?;
    let mut files = try_open(request, complete).await?;
    // Each of the archives in between may be the last one that has a changed file.
    for (between, recorded) in later
        .iter()
        .filter(|(it, _)| it.location != source.location)
    {
        let trust = files.saved.trust();
        match try_open(request, between).await {
            Some(later) if can_stand_in(&files.saved, &later.saved) => files.update_from(&later),
            None if recorded
                .trust
                .iter()
                .all(|(name, key)| trust.get(name) == Some(key)) => {}
            _ => return None,
        }
    }
    can_stand_in(&files.saved, &incomplete.saved).then(|| {
        files.update_from(incomplete);
        (complete.location.clone(), files)
    })
}

/// Opens the last complete files of a directory for its snapshot `source`, which was saved without any.
/// The caller has to compare them with the data.
pub async fn open_last_complete(
    request: &SourceRequest,
    listing: &SnapshotListing,
    source: &Source,
) -> Option<(SnapshotLocation, OpenedFiles)> {
    let (stored, record) = listing.snapshots.iter().rev().find_map(|stored| {
        let record = stored.record.as_ref()?;
        record
            .files
            .as_ref()?
            .missing
            .is_empty()
            .then_some((stored, record))
    })?;
    let other = Source {
        location: stored.location.clone(),
        record: Some(Box::new(record.clone())),
        ..source.clone()
    };
    Some((stored.location.clone(), try_open(request, &other).await?))
}

async fn try_open(request: &SourceRequest, source: &Source) -> Option<OpenedFiles> {
    let opened = open(request, source).await;
    let opened = opened.inspect_err(|error| tracing::debug!(%error, "earlier files are unusable"));
    opened.ok()?
}

fn can_stand_in(earlier: &SavedFiles, later: &SavedFiles) -> bool {
    let trust = earlier.trust();
    let minor = |host: &SavedHost| {
        let release = host.kubernetes_version.as_ref()?;
        Some(Vec::from_iter(release.split('.').take(2)).join("."))
    };
    later.hosts.iter().all(|(origin, later)| {
        let Some(earlier) = earlier.host(*origin) else {
            return false;
        };
        // If only the later flags name a file, the earlier manifests would drop that setting.
        let shared = later
            .files
            .iter()
            .filter(|it| it.purpose == FilePurpose::Shared);
        let missing = later.missing_files.iter().map(|it| &it.path);
        let mut needed = shared.map(|it| &it.path).chain(missing);
        needed.all(|path| earlier.file(path).is_some())
            && later
                .signers
                .iter()
                .all(|(name, key)| trust.get(name) == Some(key))
            && minor(later).is_none_or(|release| minor(earlier) == Some(release))
    })
}

#[cfg(test)]
mod tests {
    use etcdha_formats::snapshot::saved_files::{MissingFile, Origin, SavedFile};

    use super::*;

    fn files(change: impl FnOnce(&mut SavedHost)) -> SavedFiles {
        let mut host = SavedHost {
            signers: [("etcd CA".to_owned(), "old".to_owned())].into(),
            kubernetes_version: Some("v1.33.1".to_owned()),
            ..SavedHost::default()
        };
        change(&mut host);
        SavedFiles {
            hosts: [(Origin::Master, host)].into(),
            has_masters: true,
        }
    }

    #[test]
    fn earlier_files_serve_only_a_cluster_that_has_stayed_the_same() {
        let serve = |change: fn(&mut SavedHost)| can_stand_in(&files(|_| {}), &files(change));
        assert!(serve(|later| later.signers.clear()));
        assert!(serve(
            |later| later.kubernetes_version = Some("v1.33.5".into())
        ));
        assert!(!serve(
            |later| later.kubernetes_version = Some("v1.34.1".into())
        ));
        assert!(!serve(
            |later| later.signers = [("etcd CA".into(), "new".into())].into()
        ));
        assert!(!serve(|later| later.files.push(SavedFile {
            path: "/a.crl".into(),
            mode: 0o644,
            purpose: FilePurpose::Shared,
            encrypted: Vec::new()
        })));
        assert!(!serve(|later| {
            let path = "/policy.yaml".into();
            later.missing_files.push(MissingFile { path, why: None });
        }));
    }
}
