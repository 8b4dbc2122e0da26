//! `certs rotate --repair`: puts back what kubeadm or a restore has undone after a rotation.
//!
//! kubeadm writes a renewed leaf without its chain. So the masters keep the cross certificates in files of
//! their own, and this command appends them again. Nothing restarts, because an apiserver reloads its leaves.

use etcdha_inventory::certificate_files::{APISERVER, kubernetes_dir};
use etcdha_model::{Refusal, RefusalId, advice};
use etcdha_steps::certificate_file::append_cross;
use etcdha_steps::{Action, Plan, RetireCas, Step};

use crate::commands::cert_lifetime::Renewal;
use crate::commands::cert_lifetime::draft::Draft;
use crate::guards::known::require;
use crate::guards::rotation::ensure_no_rotation;
use crate::request::Query;

/// # Errors
/// A rotation is under way, or only the API could show what is left to do, and does not answer.
pub fn plan(request: &Renewal<'_>) -> Result<Plan, Refusal> {
    ensure_no_rotation(request.inventory)?;
    let mut draft = Draft::new(request);
    if let Some(retired) = require(
        &request.inventory.retired_cas,
        "what is left of the replaced CAs",
    )? {
        draft.note_unreachable(|_| false);
        draft.edit("append the cross certificate", |file, chain| {
            if retired
                .lacking_cross
                .contains(&(file.node.clone(), file.path.clone()))
            {
                retired
                    .cross
                    .values()
                    .for_each(|cross| append_cross(chain, cross));
            }
            Ok(())
        })?;
        if !draft.plan.is_empty() {
            draft.verify_served(|node, program| {
                program == APISERVER && request.found.runs(node, program)
            });
        }
        if let Some((master, api)) = draft.any_api().filter(|_| !retired.config_maps.is_empty()) {
            let retire = RetireCas {
                api,
                directory: kubernetes_dir(request.spec),
                moved: request.found.stored.moved_on(&master),
            };
            draft
                .plan
                .steps
                .push(Step::new(&master, Action::RetireCas(retire)));
            draft.note("If cluster-info has a replaced CA, all bootstrap tokens are deleted.");
        }
        if let Some(why) = &retired.unchecked {
            let what = format!("the ConfigMaps can't be checked for replaced CAs: {why}");
            if draft.plan.is_empty() {
                return Err(Refusal::new(
                    RefusalId::FactUnknown,
                    what,
                    advice!("{} looks for the cause", Query::Doctor),
                ));
            }
            draft.note(format!("Run this again later, because {what}."));
        }
    }
    Ok(draft.finish(super::COMMAND, "repair the rotation"))
}
