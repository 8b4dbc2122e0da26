//! Plans the add-ons whose files differ from what was last applied. Pure.

use etcdha_plan::{Action, ApplyAddon, FileExpectation, Step};

use super::ApplyRequest;
use super::facts::Facts;
use super::inputs::Addon;
use crate::apiserver::credentials::ADMIN_CONF;

pub(super) fn plan(request: &ApplyRequest, facts: &Facts) -> Vec<Step> {
    let is_due = |it: &&Addon| facts.addons[&it.name] != it.sha256.as_str();
    let step = |addon: &Addon| {
        let apply = ApplyAddon {
            name: addon.name.clone(),
            from: addon.path.clone(),
            expect: FileExpectation::Sha256 {
                hash: addon.sha256.clone(),
            },
            api: facts.api.clone(),
            kubeconfig: ADMIN_CONF.into(),
        };
        Step::new(&facts.source, Action::ApplyAddon(Box::new(apply)))
    };
    Vec::from_iter(request.inputs.addons.iter().filter(is_due).map(step))
}
