//! Sees to it that the location has a snapshot which the timeline continues, and that this snapshot
//! has today's users, members and files. The watch goes on while one is saved.

use std::time::{Duration, Instant};

use etcdha_clients::etcd::ClusterAccess;
use etcdha_formats::snapshot::segments::{Moment, Settings, TimelineName};
use etcdha_model::SnapshotLocation;
use jiff::Timestamp;
use tokio::time::sleep;

use super::file_limit::FileLimit;
use super::follower::{Follower, POLL};
use super::state::{SavedBase, Task};
use super::{described, settings};
use crate::FILE_PREFIX;
use crate::save::{self, Candidate, FailedMember, SaveError, SaveEvents, SaveRequest, Transfer};
use crate::store::{FOLLOWER_MARK, ListError, list_snapshots};

/// The pause after a failure. It is doubled after each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(120);

/// How often the location is listed, in case somebody has removed the snapshot.
const LIST_INTERVAL: Duration = Duration::from_secs(3600);

/// When the next checks and snapshots are due.
struct Due {
    settings: Instant,
    listing: Instant,
    files: FileLimit,
}

impl Follower<'_> {
    pub(super) async fn keep_a_base(&self) {
        let mut pause = FIRST_PAUSE;
        let mut due = Due {
            settings: Instant::now(),
            listing: Instant::now(),
            files: FileLimit::default(),
        };
        loop {
            sleep(POLL).await;
            let endpoint = self.endpoint.borrow().clone();
            let timeline = self.of_tail(|tail| Some(tail.timeline.clone()));
            let timeline = timeline.filter(|_| self.confirmed_revision().is_some());
            let Some((endpoint, timeline)) = endpoint.zip(timeline) else {
                continue;
            };
            let access = self.job.borrow().access.with_endpoints(vec![endpoint]);
            match self.check_base(&timeline, &access, &mut due).await {
                Ok(()) => {
                    self.succeeded(Task::Base);
                    pause = FIRST_PAUSE;
                }
                Err(why) => {
                    self.failed(Task::Base, why);
                    sleep(pause).await;
                    pause = LONGEST_PAUSE.min(pause * 2);
                }
            }
        }
    }

    async fn check_base(
        &self,
        timeline: &TimelineName,
        access: &ClusterAccess,
        due: &mut Due,
    ) -> Result<(), String> {
        let base = self.state.borrow().base.clone();
        let Some(mut base) = base.filter(|base| base.timeline == *timeline) else {
            self.save_base(timeline, access, Settings::new()).await?;
            due.listing = Instant::now() + LIST_INTERVAL;
            return Ok(());
        };
        if Instant::now() >= due.listing {
            base.revision = self.stored_base(timeline).await.map_err(described)?;
            due.listing = Instant::now() + LIST_INTERVAL;
            if base.revision.is_none() {
                self.note("no snapshot belongs to the timeline any more");
                self.state.borrow_mut().lose_base();
                return Ok(());
            }
            self.state.borrow_mut().base = Some(base.clone());
        }
        if Instant::now() >= due.settings {
            let now = settings::read(access, &self.save_request()).await;
            let now = now.map_err(described)?;
            let mut changed = settings::changed(&base.settings, &now);
            changed.retain(|name| due.files.allows(name, Instant::now()));
            if !changed.is_empty() {
                let names = changed.join(", the ");
                self.note(&format!("a snapshot is due, for a change of the {names}"));
                // More changes often follow, and a downgrade clears its mark within seconds.
                sleep(self.options.interval).await;
                base.settings.extend(now.clone());
                self.save_base(timeline, access, base.settings).await?;
                due.files.record(&changed, Instant::now());
            }
            due.settings = Instant::now() + self.options.settings_interval();
        }
        Ok(())
    }

    /// Returns how a snapshot is saved. Its recipients are read again, and apply to segments too.
    fn save_request(&self) -> SaveRequest {
        let mut job = self.job.borrow_mut();
        if let Some(recipients) = self.events.recipients() {
            job.save.encoding.recipients = recipients;
        }
        job.save.clone()
    }

    /// Returns the revision of the newest snapshot that belongs to the timeline.
    async fn stored_base(&self, timeline: &TimelineName) -> Result<Option<i64>, ListError> {
        let (store, now) = (self.job.borrow().save.store.clone(), Timestamp::now());
        let found = match list_snapshots(&self.location, store.as_ref(), now).await {
            // A client that may only write has to rely on what it has written.
            Err(ListError::Store(error)) if error.code() == Some("AccessDenied") => {
                return Ok(Some(timeline.origin));
            }
            Err(ListError::File(error)) if error.source.kind() == std::io::ErrorKind::NotFound => {
                return Ok(None);
            }
            found => found?,
        };
        let bases = found.snapshots.iter().filter_map(|it| it.as_base(now));
        let bases = bases.filter(|(cluster, moment)| belongs(timeline, cluster, *moment));
        Ok(bases.map(|(_, moment)| moment.revision).max())
    }

    /// `settings` are those that were read earlier. They stand in for any that can't be read now.
    async fn save_base(
        &self,
        timeline: &TimelineName,
        access: &ClusterAccess,
        mut settings: Settings,
    ) -> Result<(), String> {
        let mut request = self.save_request();
        // A file that is gone now is not in this snapshot, so its return has to lead to another one.
        settings.retain(|name, _| !name.starts_with(FILE_PREFIX));
        // The settings are read first, so that a change during the save leads to another one.
        // So does one that stays unknown, once it can be read: the snapshot does not wait for it.
        settings.extend(settings::read(access, &request).await.unwrap_or_default());
        request.now = Timestamp::now();
        request.location = self.location.join(&self.base_name(&request));
        request.copies.clear();
        let observed = save::observe(&request, access).await.map_err(described)?;
        let plan = save::plan(&request, observed).map_err(described)?;
        let saved = save::save(&plan, access, request.store.as_ref(), request.now, &Silent).await;
        let saved = saved.map_err(|error| match error {
            SaveError::AllFailed(failed) => {
                let reasons = failed.iter().map(|it| format!("{}: {}", it.member, it.why));
                format!("save a snapshot: {}", Vec::from_iter(reasons).join("; "))
            }
            error => described(error),
        })?;
        let (name, record) = (saved.location.name(), saved.record);
        let moment = Moment {
            revision: record.revision,
            time: record.taken_at,
        };
        if !belongs(timeline, &record.cluster.id, moment) {
            return Err(format!(
                "{name} is older than the watch, or of another cluster"
            ));
        }
        self.note(&format!(
            "{name} is saved, with revision {}",
            record.revision
        ));
        self.state.borrow_mut().base = Some(SavedBase {
            timeline: timeline.clone(),
            settings,
            revision: Some(record.revision),
        });
        Ok(())
    }

    /// A store can't refuse a name that is being uploaded, so this one differs from those that the
    /// schedules and the other followers use in the same second.
    fn base_name(&self, request: &SaveRequest) -> String {
        let cluster = request.cluster_name.as_deref().unwrap_or("etcd");
        let time = request.now.strftime("%Y%m%dT%H%M%SZ");
        let share = self
            .options
            .share
            .map(|it| it.to_string().replace('/', "of"));
        let (share, extension) = (share.unwrap_or_default(), request.encoding.extension());
        format!("{cluster}-{time}-{FOLLOWER_MARK}{share}.db{extension}")
    }
}

fn belongs(timeline: &TimelineName, cluster: &str, moment: Moment) -> bool {
    timeline.cluster == cluster
        && moment.revision >= timeline.origin
        && moment.time >= timeline.begun
}

struct Silent;

impl SaveEvents for Silent {
    fn fetching(&self, _: &Candidate) {}
    fn transferred(&self, _: Transfer) {}
    fn failed(&self, _: &FailedMember) {}
    fn verifying(&self) {}
    fn comparing(&self) {}
    fn encoding(&self) {}
    fn storing(&self, _: &SnapshotLocation) {}
}
