//! Reads the section `backup` of the cluster file.

use std::path::PathBuf;
use std::str::FromStr;

use super::backup::{AddressingStyle, BackupSpec, KeepSpec, StoreSpec};
use super::parse::{set, texts};
use super::parse_frontend::boolean;
use super::reader::{self, Reader, Section};
use crate::{LocationError, SnapshotLocation};

/// Keys of the section `backup`.
pub(super) const BACKUP: &[&str] = &[
    "location",
    "copies",
    "every",
    "at",
    "keep",
    "recipients",
    "unencrypted",
    "compress",
    "continuous",
    "store",
    "scratch",
    "metricsFile",
];
/// Keys of the section `backup.keep`.
pub(super) const KEEP: &[&str] = &["last", "hourly", "daily", "weekly"];
/// Keys of the section `backup.store`.
pub(super) const STORE: &[&str] = &["endpoint", "region", "style", "ca", "credentials"];

const LOCATION: &str = "s3://BUCKET/PREFIX, or a directory such as /var/backups/etcd";
const EVERY: &str = "5m, 6m, 10m, 12m, 15m, 20m, 30m, 1h, 2h, 3h, 4h, 6h, 8h, 12h or 24h";
const COMPRESSION: &str = "zstd, gzip, zstd:LEVEL (1 to 19) or gzip:LEVEL (1 to 9)";

struct Location(SnapshotLocation);

impl FromStr for Location {
    type Err = LocationError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        SnapshotLocation::parse(text.as_ref()).map(Self)
    }
}

pub(super) fn section(reader: &mut Reader<'_>, root: &Section<'_>) -> Option<BackupSpec> {
    let section = reader.section("backup", Some(root.get("backup")?), BACKUP);
    section.require(reader, "location", "s3://etcd-backups/prod");
    let location = section.parsed::<Location>(reader, "location", LOCATION);
    // With a valid stand-in for a wrong location, the other fields are still checked.
    let stand_in = || SnapshotLocation::Path(BackupSpec::USUAL_DIRECTORY.into());
    let mut backup = BackupSpec::new(location.map_or_else(stand_in, |location| location.0));
    for (path, item) in section.list(reader, "copies") {
        let copy = reader::parse::<Location>(reader, &path, item, LOCATION);
        backup.copies.extend(copy.map(|copy| copy.0));
    }
    set(&mut backup.every, section.parsed(reader, "every", EVERY));
    let expected = "a time of day in UTC, such as 02:30";
    set(&mut backup.at, section.parsed(reader, "at", expected));
    backup.keep = keep(reader, &section);
    backup.recipients = texts(reader, &section, "recipients");
    set(
        &mut backup.unencrypted,
        boolean(reader, &section, "unencrypted"),
    );
    backup.compress = section.parsed(reader, "compress", COMPRESSION);
    set(
        &mut backup.continuous,
        boolean(reader, &section, "continuous"),
    );
    backup.store = store(reader, &section);
    backup.scratch = section.text(reader, "scratch").map(PathBuf::from);
    backup.metrics_file = section.text(reader, "metricsFile").map(PathBuf::from);
    Some(backup)
}

fn keep(reader: &mut Reader<'_>, backup: &Section<'_>) -> KeepSpec {
    let section = reader.section("backup.keep", backup.get("keep"), KEEP);
    if KEEP.iter().all(|key| section.get(key).is_none()) {
        return KeepSpec::USUAL;
    }
    let mut count = |key| section.parsed(reader, key, "a number from 0").unwrap_or(0);
    KeepSpec {
        last: count("last"),
        hourly: count("hourly"),
        daily: count("daily"),
        weekly: count("weekly"),
    }
}

fn store(reader: &mut Reader<'_>, backup: &Section<'_>) -> StoreSpec {
    let section = reader.section("backup.store", backup.get("store"), STORE);
    let styles = AddressingStyle::ALL.map(|style| (style.as_str(), style));
    StoreSpec {
        endpoint: section.text(reader, "endpoint"),
        region: section.text(reader, "region"),
        style: section.choice(reader, "style", &styles),
        ca: section.text(reader, "ca").map(PathBuf::from),
        credentials: section.text(reader, "credentials").map(PathBuf::from),
    }
}
