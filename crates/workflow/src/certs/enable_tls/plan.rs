//! The order of steps of `certs enable-tls`. Pure: facts in, plan or refusal out.

use etcdha_manifest::ClusterState;
use etcdha_manifest::etcd_edit::{FlagChanges, pod_with};
use etcdha_manifest::etcd_tls::{Changes, Round};
use etcdha_manifest::member_lists::with_scalar;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, RefusalId, Scheme};
use etcdha_plan::{
    Action, Plan, RestartMember, Step, Target, UpdateMember, VerifyMembers, WaitPublished, WaitTls,
    WriteFile,
};

use super::EnableTlsRequest;
use super::observe::{Observed, ObservedMember};
use crate::Refusal;
use crate::member::add::chown_files;
use crate::member::config::ensure_restart_keeps_members;
use crate::member::health::{ensure_can_add_member, require_quorum};
use crate::node::files::{pod_config, rewrite};

/// Adds the restarts to `plan`, which issues the missing certificates.
///
/// # Errors
/// `no-quorum`, `alarm-raised`, `version-mismatch`, `learner-limit`, `quorum-at-risk`,
/// `address-in-use`, `update-by-hand`, `lint-error`.
pub fn plan(
    request: &EnableTlsRequest,
    observed: &Observed,
    mut plan: Plan,
) -> Result<Plan, Refusal> {
    let (spec, voters) = (&request.spec, require_quorum(&observed.view)?.voters);
    let mut members = observed.members.clone();
    let leader = observed.view.leader().map(|it| it.info.id);
    members.sort_by_key(|it| Some(it.listed.info.id) == leader);
    let last = request.close_plain.then_some(Round::Clients);
    let mut steps = Vec::new();
    let serves_both = observed.can_serve_both();
    // No port shows this round, so it is repeated until a later one has begun.
    let is_due = |it: &ObservedMember| !it.setup.settings.contains_key("cert-file");
    let needs_files = members.iter().all(|it| !it.has_peer_tls) || members.iter().any(is_due);
    let first = if serves_both {
        Some(Round::BothWays)
    } else {
        needs_files.then_some(Round::Certificates)
    };
    for round in first.into_iter().chain([Round::Peers]).chain(last) {
        for member in &mut members {
            steps.extend(turn(request, member, round, voters)?);
        }
    }
    if !steps.is_empty() {
        check(request, observed, voters)?;
        // A killed run may have restarted a member a moment ago.
        plan.steps.push(Step::new(
            Target::Cluster,
            Action::VerifyMembers(VerifyMembers::of(voters)),
        ));
        plan.notes.push(format!(
            "Each member restarts in turn; {} of {voters} serve meanwhile.",
            voters - 1
        ));
    }
    plan.steps.extend(steps);
    if let Some(file) = declaration(&observed.cluster_file, serves_both || request.close_plain)? {
        observed.may_edit.clone()?;
        plan.steps
            .push(Step::new(Target::Operator, Action::WriteFile(file)));
    }
    if request.close_plain && !serves_both {
        plan.notes.push("Clients lose etcd until you move them to https; for apiservers: etcdha apiserver repoint".to_owned());
    }
    plan.command = "certs enable-tls".into();
    plan.headline = format!("switch cluster {} to mutual TLS", spec.name);
    Ok(plan)
}

fn check(request: &EnableTlsRequest, observed: &Observed, voters: usize) -> Result<(), Refusal> {
    ensure_can_add_member(&observed.view, |it| !it.info.is_learner)?;
    if voters < 3 && !request.allow_quorum_risk {
        let what = "writes stop during each restart, because fewer than three members vote";
        return Err(Refusal::new(
            RefusalId::QuorumAtRisk,
            what,
            "accept that with --allow-quorum-risk",
        ));
    }
    if let Some(node) = observed
        .plain_apiservers
        .first()
        .filter(|_| request.close_plain && observed.can_serve_both())
    {
        let what = format!("the apiserver of {node} reaches etcd without TLS");
        return Err(Refusal::new(
            RefusalId::AddressInUse,
            what,
            "first: etcdha certs enable-tls, then etcdha apiserver repoint",
        ));
    }
    Ok(())
}

/// The steps of one member in one round. A killed run may have written its files and not restarted
/// it, so its ports count, too.
fn turn(
    request: &EnableTlsRequest,
    member: &mut ObservedMember,
    round: Round,
    voters: usize,
) -> Result<Vec<Step>, Refusal> {
    let (spec, deadline_seconds) = (&request.spec, request.wait_seconds);
    let (name, info) = (member.spec.name.to_string(), member.listed.info.clone());
    let (client_url, peer_url) = (spec.client_url(&member.spec), spec.peer_url(&member.spec));
    let pki = pod_config(spec, &member.spec, Vec::new(), ClusterState::Existing)
        .etcd
        .pki;
    let changes = round.changes(&member.setup.settings, &pki);
    let (is_live, url) = match round {
        Round::Certificates => (false, None),
        Round::BothWays => (member.has_client_tls, Some(client_url.0.clone())),
        Round::Peers => (member.has_peer_tls, Some(peer_url.0)),
        Round::Clients => (
            info.client_urls.contains(&client_url),
            Some(client_url.0.clone()),
        ),
    };
    let mut actions = Vec::new();
    if !is_live || !changes.is_empty() {
        ensure_restart_keeps_members(&member.spec.name, &member.setup, &FlagChanges::new())?;
        let account = member
            .account
            .filter(|_| matches!(round, Round::Certificates | Round::BothWays));
        actions.extend(account.and_then(|it| chown_files(spec, &member.spec, it, Vec::new())));
        let file = edit(member, &changes).map_err(|why| {
            Refusal::new(
                RefusalId::UpdateByHand,
                format!("the etcd of {name} can't be changed: {why}"),
                "correct that, and run this again",
            )
        })?;
        let unit = member
            .setup
            .service
            .as_ref()
            .map(|it| it.service.specifiers.unit.clone());
        actions.push(Action::RestartMember(Box::new(RestartMember {
            id: info.id,
            file,
            more_files: Vec::new(),
            old_release: None,
            unit,
            spare: 0,
            pauses_writes: voters < 3,
            apiserver: None,
        })));
        if round == Round::Clients {
            actions.push(Action::WaitPublished(WaitPublished {
                id: info.id,
                name: name.clone(),
                client_url,
                gone: None,
                flag: None,
                deadline_seconds,
            }));
        }
        actions.extend(url.map(|url| {
            Action::WaitTls(WaitTls {
                host: url.host,
                port: url.port,
                deadline_seconds,
            })
        }));
    }
    actions.extend(list_with_tls(member, deadline_seconds).filter(|_| round == Round::Peers));
    let verify = (!actions.is_empty()).then(|| {
        Step::new(
            Target::Cluster,
            Action::VerifyMembers(VerifyMembers::of(voters)),
        )
    });
    Ok(actions
        .into_iter()
        .map(|it| Step::new(&member.spec.name, it))
        .chain(verify)
        .collect())
}

/// The step that makes its peer URL in the member list https, unless it is.
fn list_with_tls(member: &ObservedMember, deadline_seconds: u64) -> Option<Action> {
    let info = &member.listed.info;
    let before = info
        .peer_urls
        .iter()
        .find(|it| it.0.scheme == Scheme::Http)?
        .clone();
    let mut after = before.clone();
    after.0.scheme = Scheme::Https;
    Some(Action::UpdateMember(UpdateMember {
        id: info.id,
        name: member.spec.name.to_string(),
        before,
        after,
        others: Vec::new(),
        deadline_seconds: Some(deadline_seconds),
    }))
}

/// Returns the edit, and changes the facts to those after it.
fn edit(member: &mut ObservedMember, changes: &Changes) -> Result<WriteFile, String> {
    let setup = &mut member.setup;
    let needed = [
        "listen-client-urls",
        "advertise-client-urls",
        "listen-peer-urls",
        "initial-advertise-peer-urls",
    ];
    if let Some(flag) = needed.iter().find(|it| !setup.settings.contains_key(**it)) {
        return Err(format!("its files do not set --{flag}"));
    }
    setup.settings.extend(
        changes
            .iter()
            .map(|(flag, value)| ((*flag).to_owned(), value.clone())),
    );
    let Some(etcd) = &mut setup.service else {
        let changes = changes
            .iter()
            .map(|(flag, it)| ((*flag).to_owned(), Some(it.clone())));
        let written = rewrite(
            &member.file,
            pod_with(&member.file.text, &changes.collect())?,
        );
        member.file.text.clone_from(&written.contents);
        return Ok(written);
    };
    let (file, text) = etcd.edit(&Vec::from_iter(
        changes.iter().map(|(flag, it)| (*flag, Some(it.clone()))),
    ))?;
    let written = rewrite(file, text);
    changes
        .iter()
        .try_for_each(|(flag, value)| etcd.set(flag, Some(value)))?;
    Ok(written)
}

fn declaration(file: &ServiceFile, for_clients: bool) -> Result<Option<WriteFile>, Refusal> {
    let has_tls = |text: &String| {
        ClusterSpec::parse(text)
            .is_ok_and(|it| (it.spec.etcd.client_tls || !for_clients) && it.spec.etcd.peer_tls)
    };
    if has_tls(&file.text) {
        return Ok(None);
    }
    let edited = ["peerTls"]
        .into_iter()
        .chain(for_clients.then_some("clientTls"))
        .try_fold(file.text.clone(), |text, key| {
            with_scalar(&text, Some("etcd"), key, Some("true"))
        });
    let text = edited.filter(has_tls).ok_or_else(|| {
        Refusal::new(
            RefusalId::UpdateByHand,
            format!("{} can't be edited", file.path.display()),
            "save it as UTF-8, without aliases under etcd:",
        )
    })?;
    Ok(Some(rewrite(file, text)))
}
