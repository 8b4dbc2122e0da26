//! Asks each member of etcd with etcdctl, using the certificate that its process was started with.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::declared::Declared;
use crate::{Binaries, EtcdRelease, Host, wait};

/// Where the check keeps its etcdctl on a host. No installer and no command of etcdha looks there.
const ETCDCTL: &str = "/opt/check/etcdctl";

/// The way to the member of one host.
pub(super) struct Member<'a> {
    host: &'a Host,
    flags: Vec<String>,
}

impl<'a> Member<'a> {
    pub(super) fn of(host: &'a Host) -> Result<Self> {
        let settings = settings_of_process(host)?;
        let urls = settings.get("advertise-client-urls");
        let url = urls.and_then(|urls| urls.split(',').next());
        let mut flags = vec![format!(
            "--endpoints={}",
            url.context("it has no client URL")?
        )];
        for (flag, setting) in [
            ("cacert", "trusted-ca-file"),
            ("cert", "cert-file"),
            ("key", "key-file"),
        ] {
            flags.extend(settings.get(setting).map(|path| format!("--{flag}={path}")));
        }
        let program = host.path(ETCDCTL);
        if !program.exists() {
            std::fs::create_dir_all(program.parent().unwrap_or(Path::new("/")))?;
            std::fs::copy(Binaries::find().etcdctl(EtcdRelease::V3_5)?, program)?;
        }
        Ok(Self { host, flags })
    }

    pub(super) fn etcdctl(&self, request: &[&str]) -> Result<String> {
        let flags = self.flags.iter().map(String::as_str);
        let argv = [ETCDCTL].into_iter().chain(flags);
        let argv = Vec::from_iter(argv.chain(request.iter().copied()));
        Ok(self.host.check(&argv)?.stdout)
    }

    fn json(&self, request: &[&str]) -> Result<Value> {
        let text = self.etcdctl(&[request, &["--write-out=json"]].concat())?;
        serde_json::from_str(&text).context("parse what etcdctl printed")
    }
}

/// Returns the settings of a host's etcd by the names of their flags, wherever it has them from.
fn settings_of_process(host: &Host) -> Result<BTreeMap<String, String>> {
    let pid = host.check(&["pgrep", "--oldest", "--exact", "etcd"]);
    let pid = pid.context("no etcd runs")?.stdout;
    let read = |path: &str| Ok::<_, anyhow::Error>(host.check(&["cat", path])?.stdout);
    let environment = read(&format!("/proc/{}/environ", pid.trim()))?;
    let arguments = read(&format!("/proc/{}/cmdline", pid.trim()))?;
    let mut settings = BTreeMap::new();
    for variable in environment.split('\0') {
        if let Some((name, value)) = variable
            .strip_prefix("ETCD_")
            .and_then(|it| it.split_once('='))
        {
            settings.insert(name.to_lowercase().replace('_', "-"), value.to_owned());
        }
    }
    let arguments = Vec::from_iter(arguments.split('\0'));
    for pair in arguments.windows(2) {
        if let Some(flag) = pair[0].strip_prefix("--") {
            let (name, value) = flag.split_once('=').unwrap_or((flag, pair[1]));
            settings.insert(name.to_owned(), value.to_owned());
        }
    }
    if let Some(file) = settings.get("config-file") {
        let file: Value = serde_saphyr::from_str(&read(file)?)?;
        let sections = [&file, &file["client-transport-security"]];
        let entries = sections.into_iter().filter_map(Value::as_object).flatten();
        let entries = entries.filter_map(|(name, it)| Some((name.clone(), it.as_str()?.into())));
        settings = entries.collect();
    }
    Ok(settings)
}

/// A key has its own name as its value.
pub(super) fn write(cluster: &Declared<'_>, key: &str) -> Result<()> {
    let member = Member::of(cluster.members[0])?;
    member.etcdctl(&["put", key, key]).map(drop)
}

pub(super) fn check(cluster: &Declared<'_>, keys: &[String], deadline: Duration) -> Result<()> {
    let members = wait::until("the members of etcd to agree", deadline, || {
        let members = cluster.members.iter().map(|host| Member::of(host));
        let members = members.collect::<Result<Vec<_>>>()?;
        ensure_one_cluster(&members)?;
        ensure_same_data(&members)?;
        Ok(members)
    })?;
    for member in members {
        for key in keys {
            let value = member.etcdctl(&["get", key, "--print-value-only"])?;
            let name = member.host.name();
            ensure!(value.trim() == key, "the write of {key} is lost on {name}");
        }
    }
    Ok(())
}

/// Every member serves, and lists exactly the declared members as voters.
fn ensure_one_cluster(members: &[Member<'_>]) -> Result<()> {
    let (mut own_ids, mut lists) = (BTreeSet::new(), Vec::new());
    for member in members {
        member.etcdctl(&["endpoint", "health"])?;
        let list = member.json(&["member", "list"])?;
        own_ids.insert(list["header"]["member_id"].to_string());
        let listed = list["members"].as_array().context("it lists no members")?;
        ensure!(listed.iter().all(|it| it["isLearner"] != true), "{list}");
        lists.push(BTreeSet::from_iter(
            listed.iter().map(|it| it["ID"].to_string()),
        ));
    }
    ensure!(
        own_ids.len() == members.len() && lists.iter().all(|list| *list == own_ids),
        "the declared members have the ids {own_ids:?}, and they list {lists:?}"
    );
    Ok(())
}

fn ensure_same_data(members: &[Member<'_>]) -> Result<()> {
    let latest = members[0].json(&["endpoint", "hashkv"])?;
    let (latest, compacted) = (
        &latest[0]["HashKV"]["header"]["revision"],
        &latest[0]["HashKV"]["compact_revision"],
    );
    // etcd 3.4 does not accept the revision of the last compaction, which a restore begins with.
    let revision = if latest == compacted {
        "--rev=0".to_owned()
    } else {
        format!("--rev={latest}")
    };
    let mut hashes = BTreeSet::new();
    for member in members {
        let answer = member.json(&["endpoint", "hashkv", &revision])?;
        let hash = answer[0]["HashKV"]["hash"].as_u64();
        hashes.insert(hash.with_context(|| format!("no hash is in {answer}"))?);
    }
    ensure!(hashes.len() == 1, "the hashes at {revision} are {hashes:?}");
    Ok(())
}
