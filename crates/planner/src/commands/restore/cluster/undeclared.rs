//! Refuses to restore a part of a cluster while other members may go on with the old data.

use etcdha_inventory::restoring::{Restoring, UndeclaredMember};
use etcdha_model::{NodeName, Refusal, RefusalId};

use super::ClusterRestore;

/// Every undeclared member must be given up by name and must not respond. No flag overrides this.
pub(super) fn check(request: &ClusterRestore, observed: &Restoring) -> Result<(), Refusal> {
    let is_given_up = |undeclared_member: &&UndeclaredMember| {
        let mut without = request.without.iter();
        without.any(|name| name.as_str() == undeclared_member.name)
    };
    let undeclared = observed.undeclared.iter();
    let unnamed: Vec<_> = undeclared.filter(|it| !is_given_up(it)).collect();
    if let Some(first) = unnamed.first() {
        let names: Vec<_> = unnamed.iter().map(|it| it.name.clone()).collect();
        let what = format!(
            "{} belong{} to this cluster, too, as {} says, and the cluster file does not name {}: what is not \
             restored goes on with the old data, beside the new cluster",
            names.join(", "),
            if names.len() == 1 { "s" } else { "" },
            first.known_by,
            if names.len() == 1 { "it" } else { "them" },
        );
        let fix = format!(
            "add those that still exist to members: in the cluster file; for those that are lost: --without {}",
            names.join(" --without ")
        );
        return Err(Refusal::new(RefusalId::MembersUnnamed, what, fix));
    }
    let mut running = observed.undeclared.iter();
    let running = running.find_map(|it| Some((&it.name, it.answers_at.as_ref()?)));
    let Some((name, url)) = running else {
        return Ok(());
    };
    let what = format!(
        "{name} is to be left out, but {url} answers: its clients would go on with the old data"
    );
    let fix =
        format!("switch {name} off, or restore it as well: add it to members: in the cluster file");
    Err(Refusal::new(RefusalId::LeftOutLives, what, fix))
}

/// Returns a `--without` name that is neither in the cluster file nor an undeclared member.
pub fn unknown_left_out<'a>(
    request: &'a ClusterRestore,
    observed: &Restoring,
) -> Option<&'a NodeName> {
    request.without.iter().find(|name| {
        let mut undeclared = observed.undeclared.iter();
        request.spec.member(name).is_none()
            && !undeclared.any(|candidate| candidate.name == name.as_str())
    })
}
