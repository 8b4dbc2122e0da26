//! Upgrades a stacked etcd to the release of the new kubeadm, unless `kubeadm-config` names a tag.

use etcdha_model::{EtcdVersion, Refusal, RefusalId, Topology};
use etcdha_steps::{Plan, PlanPhase};

use super::Upgrade;
use crate::commands::apply::etcd_changes::{ensure_no_repair, upgrade_announcement};
use crate::guards::known::require_cluster;
use crate::guards::releases::releases;
use crate::{Options, ReleaseRequest, Request, commands};

impl Upgrade<'_> {
    pub(super) fn etcd(&self) -> Result<Plan, Refusal> {
        let (spec, inventory) = (&self.request.spec, &self.observed.inventory);
        let running = releases(require_cluster(inventory)?.1);
        let is_due = spec.topology == Topology::Stacked
            && (self.due.changes_cluster() || !self.due.masters.is_empty());
        let (Some(oldest), Some(newest), true) = (running.first(), running.last(), is_due) else {
            return Ok(Plan::default());
        };
        let options = self.options();
        let tag = self.facts.kubeadm.config.text_at("/etcd/local/imageTag");
        let follows_kubeadm = tag.is_none() && self.due.changes_cluster();
        if follows_kubeadm && self.found.images.is_none() {
            return self.announce_etcd(newest, &options);
        }
        let image = self.listed_image("etcd").filter(|_| follows_kubeadm);
        let offered = image.and_then(|image| EtcdVersion::from_image(image));
        let request = match offered.filter(|offered| offered >= newest) {
            Some(offered) => ReleaseRequest {
                image: image.cloned(),
                ..ReleaseRequest::upgrade(&offered)
            },
            // After `kubeadm upgrade` by hand, only some members and the file may lack the release.
            None => ReleaseRequest::upgrade(newest),
        };
        let mut plan = Plan::default();
        if *oldest < request.to || spec.etcd.version < request.to {
            let upgrade = Request::ChangeRelease(request.clone());
            plan = commands::plan(&upgrade, &options, inventory)?;
            ensure_no_repair(&plan, &spec.etcd)?;
            plan.differences
                .push(format!("etcd runs release {}.", request.to));
        }
        if let Some(tag) = tag {
            plan.notes.extend(self.check_tag(tag, &request.to)?);
        }
        Ok(plan)
    }

    /// Only the new kubeadm knows its patch release of etcd, so the minor release is checked.
    fn announce_etcd(&self, newest: &EtcdVersion, options: &Options) -> Result<Plan, Refusal> {
        let inventory = &self.observed.inventory;
        let Some((major, minor)) = self.due.to.kubeadm_etcd().filter(|it| *it > newest.minor())
        else {
            let mut plan = Plan::default();
            plan.differences
                .push("etcd is upgraded if the new kubeadm has a newer one.".to_owned());
            return Ok(plan);
        };
        // The pause of a single master is part of the question already.
        let is_asked = options.is_reviewed && self.facts.masters().count() == 1;
        let options = Options {
            allow_quorum_risk: options.allow_quorum_risk || is_asked,
            ..options.clone()
        };
        let request = ReleaseRequest::upgrade(&EtcdVersion::new(major, minor, 0));
        let mut plan = upgrade_announcement(inventory, &request, &options, &[])?;
        for PlanPhase { title, .. } in &mut plan.phases {
            *title = format!("upgrade etcd to kubeadm's {major}.{minor}");
        }
        plan.differences.push(format!(
            "etcd runs {major}.{minor}, and etcd.version says so."
        ));
        Ok(plan)
    }

    /// Refuses a release that the new kubeadm can't give to a master, and warns of one that is behind.
    fn check_tag(&self, tag: &str, release: &EtcdVersion) -> Result<Option<String>, Refusal> {
        let to = self.due.to;
        let mut config = self.facts.kubeadm.config.clone();
        let image = format!("registry.k8s.io/etcd:{tag}");
        if let Err(why) = config.with_etcd(&image, release, false, Some(to)) {
            let what =
                format!("kubeadm-config holds etcd at {tag}, which does not suit {to}: {why}");
            let fix = "set a newer etcd.version in the cluster file";
            return Err(Refusal::new(RefusalId::VersionMismatch, what, fix));
        }
        let newer = to.kubeadm_etcd().filter(|own| *own > release.minor());
        Ok(newer.filter(|_| self.due.changes_cluster()).map(|(major, minor)| {
            format!(
                "etcd stays at {release}, because kubeadm-config has an imageTag. For kubeadm's \
                 {major}.{minor}, set etcd.version."
            )
        }))
    }
}
