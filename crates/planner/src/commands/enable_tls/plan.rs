//! The order of steps of `certs enable-tls`.

use etcdha_manifest::ClusterState;
use etcdha_manifest::cluster_file_edit::with_scalar;
use etcdha_manifest::etcd_edit::pod_with;
use etcdha_manifest::etcd_tls::{Changes, Round};
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, Refusal, RefusalId, Scheme, advice};
use etcdha_steps::{Action, Plan, Step, Target, UpdateMember, WaitPublished, WaitTls, WriteFile};

use super::{Facts, TlsMember};
use crate::member_files::{chown_files, pod_config};
use crate::request::{RepointRequest, Request, WorkflowRequest};
use crate::rolling::{ApiPause, Restart, Rolling};

const GATEWAY_NOTE: &str = "Clients that send a password over HTTP, such as Patroni and APISIX, need \
    a client certificate without a common name. etcd rejects all others. See docs/start/existing-etcd.md.";

/// Adds the restarts to `plan`, which issues the missing certificates. With `close_plain`, the members
/// stop serving clients without TLS.
///
/// # Errors
/// A [`Refusal`] if the cluster can't spare a member, or a member's files can't be edited.
pub fn plan(facts: &Facts, close_plain: bool, mut plan: Plan) -> Result<Plan, Refusal> {
    let cluster = &facts.cluster;
    let mut rolling = cluster.rolling_with(ApiPause::Announce)?;
    ensure_members_work(facts)?;
    let mut members = facts.members.clone();
    for round in rounds(facts, close_plain) {
        members.sort_by_key(|member| Some(member.listed.info.id) == rolling.leader());
        for member in &mut members {
            add_turn(facts, member, round, &mut rolling)?;
        }
    }
    let mut steps = rolling.plan.steps.iter();
    if steps.any(|step| matches!(step.action, Action::RestartMember(_))) {
        ensure_no_apiserver_is_cut_off(facts, close_plain)?;
        let voters = cluster.view.voters().count();
        plan.notes.push(format!(
            "Each member restarts in turn; {} of {voters} serve meanwhile.",
            voters - 1
        ));
    }
    plan.steps.append(&mut rolling.plan.steps);
    plan.notes.append(&mut rolling.plan.notes);
    let serves_both = facts.can_serve_both();
    if let Some(file) = declaration(&facts.cluster_file.file, serves_both || close_plain)? {
        facts.cluster_file.may_edit.clone()?;
        plan.steps
            .push(Step::new(Target::Operator, Action::WriteFile(file)));
    }
    if close_plain && !serves_both {
        plan.notes.push(format!(
            "Clients lose etcd until you move them to https; for apiservers: {}",
            RepointRequest::default()
        ));
    }
    plan.command = "certs enable-tls".into();
    plan.notes
        .extend((facts.has_passwords && !plan.is_empty()).then(|| GATEWAY_NOTE.to_owned()));
    plan.headline = format!("switch cluster {} to mutual TLS", facts.spec.name);
    Ok(plan)
}

fn rounds(facts: &Facts, close_plain: bool) -> Vec<Round> {
    let members = &facts.members;
    let mut rounds = Vec::new();
    // No port shows the round for certificates, so it is repeated until a later one has begun.
    let needs_certificates = members.iter().all(|member| !member.ports.has_peer_tls)
        || members
            .iter()
            .any(|member| member.setup.value("cert-file").is_none());
    if facts.can_serve_both() {
        rounds.push(Round::BothWays);
    } else if needs_certificates {
        rounds.push(Round::Certificates);
    }
    rounds.push(Round::Peers);
    if close_plain {
        rounds.push(Round::Clients);
    }
    tracing::info!(
        ?rounds,
        can_serve_both = facts.can_serve_both(),
        needs_certificates,
        close_plain,
        "chose the rounds of restarts"
    );
    rounds
}

fn ensure_members_work(facts: &Facts) -> Result<(), Refusal> {
    let cluster = &facts.cluster;
    if cluster.is_full {
        let what = "the alarm NOSPACE is raised";
        let fix = Request::EndNospace;
        return Err(Refusal::new(RefusalId::AlarmRaised, what, fix));
    }
    // The rounds are planned from what each port answers, so a member that is down would be put
    // into the wrong one. One that a killed run has just restarted was waited for.
    let mut voters = cluster
        .members
        .iter()
        .filter(|member| !member.listed.info.is_learner);
    if let Some(down) = voters.find(|member| !member.listed.is_healthy()) {
        return Err(down.unhealthy(&facts.options));
    }
    Ok(())
}

fn ensure_no_apiserver_is_cut_off(facts: &Facts, close_plain: bool) -> Result<(), Refusal> {
    if let Some(node) = facts.plain_apiservers.first()
        && close_plain
        && facts.can_serve_both()
    {
        return Err(Refusal::new(
            RefusalId::AddressInUse,
            format!("the apiserver of {node} reaches etcd without TLS"),
            advice!(
                "first: {}, then {}",
                WorkflowRequest::EnableTls { close_plain: false },
                RepointRequest::default()
            ),
        ));
    }
    Ok(())
}

/// Adds the steps of one member in one round. A killed run may have written the member's files
/// without restarting it, so what its ports answer counts, too.
fn add_turn(
    facts: &Facts,
    member: &mut TlsMember,
    round: Round,
    rolling: &mut Rolling<'_>,
) -> Result<(), Refusal> {
    let spec = &facts.spec;
    let config = pod_config(spec, &member.spec, Vec::new(), ClusterState::Existing);
    let changes = round.changes(&member.setup.settings, &config.etcd.pki);
    let client_url = spec.client_url(&member.spec);
    let is_in_effect = match round {
        Round::Certificates => false,
        Round::BothWays => member.ports.has_client_tls,
        Round::Peers => member.ports.has_peer_tls,
        Round::Clients => member.listed.info.client_urls.contains(&client_url),
    };
    let list_update = match round {
        Round::Peers => list_with_tls(member, facts.options.wait_seconds),
        _ => None,
    };
    tracing::info!(
        member = %member.spec.name,
        ?round,
        is_in_effect,
        changed_flags = changes.len(),
        "the member restarts, unless its ports and its files show this round already"
    );
    if is_in_effect && changes.is_empty() {
        if let Some(update) = list_update {
            rolling.push(&member.spec.name, update);
            rolling.verify();
        }
        return Ok(());
    }
    let file = edit(member, &changes).map_err(|why| {
        Refusal::new(
            RefusalId::UpdateByHand,
            format!("the etcd of {} can't be changed: {why}", member.spec.name),
            "correct that, and run this again",
        )
    })?;
    let mut restart = Restart::new(&member.spec.name, &member.listed, &member.setup, file);
    if let Some(account) = member.ports.account
        && matches!(round, Round::Certificates | Round::BothWays)
    {
        let chown = chown_files(spec, &member.spec, account, Vec::new());
        restart.preparations.extend(chown);
    }
    restart.proofs = proofs(facts, member, round);
    restart.proofs.extend(list_update);
    rolling.restart(restart)
}

/// Returns the steps that wait until a restarted member speaks TLS where this round has asked it to.
fn proofs(facts: &Facts, member: &TlsMember, round: Round) -> Vec<Action> {
    let spec = &facts.spec;
    let deadline_seconds = facts.options.wait_seconds;
    let client_url = spec.client_url(&member.spec);
    let url = match round {
        Round::Certificates => return Vec::new(),
        Round::BothWays | Round::Clients => client_url.0.clone(),
        Round::Peers => spec.peer_url(&member.spec).0,
    };
    let mut proofs = Vec::new();
    if round == Round::Clients {
        proofs.push(Action::WaitPublished(WaitPublished {
            id: member.listed.info.id,
            name: member.spec.name.to_string(),
            client_url,
            gone: None,
            flag: None,
            deadline_seconds,
        }));
    }
    proofs.push(Action::WaitTls(WaitTls {
        host: url.host,
        port: url.port,
        deadline_seconds,
    }));
    proofs
}

/// The step that makes its peer URL in the member list https, unless it is.
fn list_with_tls(member: &TlsMember, deadline_seconds: u64) -> Option<Action> {
    let info = &member.listed.info;
    let before = info
        .peer_urls
        .iter()
        .find(|url| url.0.scheme == Scheme::Http)?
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
fn edit(member: &mut TlsMember, changes: &Changes) -> Result<WriteFile, String> {
    let setup = &mut member.setup;
    let needed = [
        "listen-client-urls",
        "advertise-client-urls",
        "listen-peer-urls",
        "initial-advertise-peer-urls",
    ];
    if let Some(flag) = needed
        .iter()
        .find(|flag| !setup.settings.contains_key(**flag))
    {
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
            .map(|(flag, value)| ((*flag).to_owned(), Some(value.clone())));
        let written = WriteFile::replacing(
            &member.file,
            pod_with(&member.file.text, &changes.collect())?,
        );
        member.file.text.clone_from(&written.contents);
        return Ok(written);
    };
    let (file, text) = etcd.edit(&Vec::from_iter(
        changes
            .iter()
            .map(|(flag, value)| (*flag, Some(value.clone()))),
    ))?;
    let written = WriteFile::replacing(file, text);
    changes
        .iter()
        .try_for_each(|(flag, value)| etcd.set(flag, Some(value)))?;
    Ok(written)
}

fn declaration(file: &ServiceFile, for_clients: bool) -> Result<Option<WriteFile>, Refusal> {
    let has_tls = |text: &str| {
        ClusterSpec::parse(text).is_ok_and(|checked| {
            (checked.spec.etcd.client_tls || !for_clients) && checked.spec.etcd.peer_tls
        })
    };
    if has_tls(&file.text) {
        return Ok(None);
    }
    let edited = ["peerTls"]
        .into_iter()
        .chain(for_clients.then_some("clientTls"))
        .try_fold(file.text.to_string(), |text, key| {
            with_scalar(&text, Some("etcd"), key, Some("true"))
        });
    let text = edited.filter(|text| has_tls(text)).ok_or_else(|| {
        Refusal::new(
            RefusalId::UpdateByHand,
            format!("{} can't be edited", file.path.display()),
            "write it without aliases under etcd:",
        )
    })?;
    Ok(Some(WriteFile::replacing(file, text)))
}
