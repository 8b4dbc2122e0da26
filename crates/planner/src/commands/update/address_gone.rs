//! Plans `member update` for members whose hosts have lost their old addresses.
//!
//! Nothing that names such an address works, so it is replaced wherever etcd and kubeadm keep it.
//! The files come first, because the member list can only change once a quorum answers. A member that
//! has moved can still call one that has not, which is enough for that.
//!
//! Invariant: a marker on the host keeps the old address until the last step, so that a repeated run
//! finds it when no other file has it any more.

use std::path::Path;

use etcdha_inventory::lost_address::{LostAddress, MARKER, Move, NodeFiles};
use etcdha_inventory::matching::MatchBy;
use etcdha_manifest::another_attempt;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ApiserverUrl, Endpoint, Host, Refusal, RefusalId, Sha256, hex, replace_word};
use etcdha_steps::{
    Action, ApiClient, CredentialFiles, FileExpectation, KUBELET_CONF, MakeLeaves, Plan,
    RemoveFile, ReplaceAddress, SetServer, SetService, StartService, Step, Target, UpdateMember,
    VerifyMembers, WaitApi, WaitPublished, WriteFile,
};

use super::COMMAND;
use crate::Planning;
use crate::guards::releases::require_supported;
use crate::request::{Request, UpdateRequest, WorkflowRequest};

const MARKER_MODE: u32 = 0o644;

/// Plans the move, or refuses it.
///
/// # Errors
/// `address-in-use`, `unknown-member`, `member-is-learner`, `version-mismatch`, `update-by-hand`.
pub fn plan(request: &Planning<UpdateRequest>, observed: &LostAddress) -> Result<Plan, Refusal> {
    let mut builder = Builder {
        request,
        observed,
        steps: Vec::new(),
    };
    for moved in &observed.moves {
        check(request, observed, moved)?;
        builder.prepare(moved);
    }
    for node in &observed.nodes {
        builder.settings(node);
    }
    for moved in &observed.moves {
        builder.restart_member(moved);
    }
    let serves = !observed.needs_recovery();
    if serves {
        builder.member_list();
    }
    for node in &observed.nodes {
        builder.control_plane(node, serves)?;
    }
    if serves {
        builder.config_maps();
    }
    if let Some(file) = request.declaration.clone() {
        builder.push(Target::Operator, Action::WriteFile(file));
    }
    // The named member's marker goes last, because a repeated run looks for that one.
    let mut finished = Vec::from_iter(observed.moves.iter().filter(|_| serves));
    finished.sort_by_key(|moved| moved.member.name == request.name);
    for moved in finished {
        let WriteFile {
            what,
            path,
            mode,
            contents,
            ..
        } = marker(moved);
        let sha256 = hex(&Sha256::digest(contents.as_bytes()));
        builder.push(
            &moved.member.name,
            Action::RemoveFile(RemoveFile {
                what,
                path,
                mode,
                sha256,
            }),
        );
    }
    let moves = || observed.moves.iter();
    let targets = Vec::from_iter(
        moves().map(|moved| format!("{} to {}", moved.member.name, moved.member.address)),
    );
    Ok(Plan {
        command: COMMAND.into(),
        headline: format!(
            "move {} in cluster {}",
            targets.join(", "),
            request.spec.name
        ),
        checked: moves()
            .map(|moved| format!("{} no longer has {}", moved.member.name, moved.old))
            .collect(),
        notes: notes(observed),
        steps: builder.steps,
        ..Plan::default()
    })
}

fn check(
    request: &Planning<UpdateRequest>,
    observed: &LostAddress,
    moved: &Move,
) -> Result<(), Refusal> {
    let name = &moved.member.name;
    let old = moved.old;
    if let Some(heir) = request
        .spec
        .members
        .iter()
        .find(|member| member.address == old)
    {
        let what = format!(
            "{} has {old} now, so it is unclear whether a file means it or {name}",
            heir.name
        );
        return Err(Refusal::new(
            RefusalId::AddressInUse,
            what,
            format!("give {} an address that no member had", heir.name),
        ));
    }
    let Some(view) = &observed.view else {
        return Ok(());
    };
    require_supported(view)?;
    let replace = Request::replace(name);
    match view
        .members
        .iter()
        .find(|listed| listed.info.id == moved.id)
    {
        None => Err(Refusal::new(
            RefusalId::UnknownMember,
            format!(
                "the data on {name} is that of {}, which the cluster does not list",
                moved.id
            ),
            replace,
        )),
        Some(listed) if listed.info.is_learner => Err(Refusal::new(
            RefusalId::MemberIsLearner,
            format!("{name} is a learner, so its addition is not finished"),
            replace,
        )),
        Some(_) => Ok(()),
    }
}

fn notes(observed: &LostAddress) -> Vec<String> {
    let away = observed.unreachable.iter();
    let mut notes = Vec::from_iter(
        away.map(|name| format!("{name} can't be reached, so its files keep the old address.")),
    );
    notes
        .push("Correct DNS, load balancers and the clients on other machines yourself.".to_owned());
    if observed.needs_recovery() {
        notes.push(format!(
            "All members have moved, so none finds another. This plan corrects their files. Two \
             more follow: the cluster is rebuilt from their disks, as by {}, and Kubernetes gets \
             the new addresses.",
            WorkflowRequest::recover()
        ));
    }
    notes
}

fn marker(moved: &Move) -> WriteFile {
    WriteFile {
        what: "the record of its old address".into(),
        path: MARKER.into(),
        mode: MARKER_MODE,
        contents: format!("{}\n", moved.old).into(),
        expect: FileExpectation::Absent,
        starts: None,
    }
}

struct Builder<'a> {
    request: &'a Planning<UpdateRequest>,
    observed: &'a LostAddress,
    steps: Vec<Step>,
}

impl Builder<'_> {
    fn push(&mut self, on: impl Into<Target>, action: Action) {
        self.steps.push(Step::new(on, action));
    }

    fn prepare(&mut self, moved: &Move) {
        self.push(&moved.member.name, Action::WriteFile(marker(moved)));
        if !moved.certificates.is_empty() {
            let leaves = moved.certificates.clone();
            self.push(
                &moved.member.name,
                Action::MakeLeaves(MakeLeaves { leaves }),
            );
        }
    }

    /// Corrects names, kubeconfigs and the kubelet. The kubelet comes first, because it starts static
    /// pods late while its requests go unanswered.
    fn settings(&mut self, node: &NodeFiles) {
        let name = &node.member.name;
        for file in &node.settings {
            self.write(node, file, self.replaced(&file.text));
        }
        for (path, server) in &node.kubeconfigs {
            if let Some(moved) = self
                .observed
                .moves
                .iter()
                .find(|moved| server.host == Host::Ip(moved.old))
            {
                let to = ApiserverUrl::https(Host::Ip(moved.member.address), server.port);
                let step = SetServer {
                    path: path.clone(),
                    from: server.into(),
                    to,
                    kubelet: None,
                };
                self.push(name, Action::SetServer(Box::new(step)));
            }
        }
        let kubelet = node
            .kubeconfigs
            .iter()
            .find(|(path, _)| path == Path::new(KUBELET_CONF));
        if kubelet.is_some_and(|(_, server)| self.has_moved(node) || self.is_moved_server(server)) {
            self.restart(node, "kubelet", node.has_systemd);
        }
    }

    fn restart_member(&mut self, moved: &Move) {
        let mut nodes = self.observed.nodes.iter();
        let Some(node) = nodes.find(|node| node.member.name == moved.member.name) else {
            return;
        };
        for file in &moved.files {
            self.write(node, file, self.replaced(&file.text));
        }
        let mut listed = self.observed.view.iter().flat_map(|view| &view.members);
        let url = self.request.spec.client_url(&moved.member);
        let serves = listed.any(|member| {
            member.info.id == moved.id
                && member.is_healthy()
                && member.info.client_urls.contains(&url)
        });
        if let Some(etcd) = moved.service.as_ref().filter(|_| !serves) {
            self.restart(
                node,
                &etcd.service.specifiers.unit,
                node.has_systemd && self.request.spec.etcd.service.manage,
            );
        }
    }

    fn member_list(&mut self) {
        let spec = &self.request.spec;
        let observed = self.observed;
        let seconds = self.request.wait_seconds;
        let listed = || observed.view.iter().flat_map(|view| &view.members);
        let answering = spec.etcd_members().filter(|member| {
            let entry = MatchBy::PeerUrl.find(spec, member, listed());
            entry.is_some_and(|entry| entry.status.is_ok())
        });
        let others: Vec<_> = answering.map(|member| member.name.to_string()).collect();
        for Move {
            member, old, id, ..
        } in &observed.moves
        {
            let update = UpdateMember {
                id: *id,
                name: member.name.to_string(),
                before: spec.etcd.peer_url(Host::Ip(*old)),
                after: spec.peer_url(member),
                others: others.clone(),
                deadline_seconds: Some(seconds),
            };
            self.push(Target::Cluster, Action::UpdateMember(update));
        }
        for Move { member, id, .. } in &observed.moves {
            let wait = WaitPublished {
                id: *id,
                name: member.name.to_string(),
                client_url: spec.client_url(member),
                gone: None,
                flag: None,
                deadline_seconds: seconds,
            };
            self.push(&member.name, Action::WaitPublished(wait));
        }
        let will_serve = listed().all(|member| {
            member.status.is_ok()
                || observed
                    .moves
                    .iter()
                    .any(|moved| moved.id == member.info.id)
        });
        if let Some(view) = observed.view.as_ref().filter(|_| will_serve) {
            self.push(
                Target::Cluster,
                Action::VerifyMembers(VerifyMembers::of(view.quorum().voters)),
            );
        }
    }

    /// One apiserver at a time: the next follows when this one is ready.
    fn control_plane(&mut self, node: &NodeFiles, serves: bool) -> Result<(), Refusal> {
        let Some(apiserver) = &node.apiserver else {
            return Ok(());
        };
        self.write(node, apiserver, self.replaced(&apiserver.text));
        if !serves {
            return Ok(());
        }
        let is_affected = self.has_moved(node) || apiserver.text != self.replaced(&apiserver.text);
        if let Some(api) = self.api(node).filter(|_| is_affected) {
            self.push(
                &node.member.name,
                Action::WaitApi(WaitApi {
                    api,
                    deadline_seconds: self.request.wait_seconds,
                }),
            );
        }
        let mut kubeconfigs = node.kubeconfigs.iter();
        if kubeconfigs
            .any(|(path, server)| path.ends_with("scheduler.conf") && self.is_moved_server(server))
            || self.has_moved(node)
        {
            for file in &node.controllers {
                let text = another_attempt(&self.replaced(&file.text));
                self.write(
                    node,
                    file,
                    text.map_err(|error| by_hand(node, file, &error.to_string()))?,
                );
            }
        }
        Ok(())
    }

    fn config_maps(&mut self) {
        let masters = self
            .observed
            .nodes
            .iter()
            .filter_map(|node| Some((self.api(node)?, self.has_moved(node))));
        // Only the apiserver of a node that has moved was waited for.
        let Some((api, _)) = masters.max_by_key(|(_, has_moved)| *has_moved) else {
            return;
        };
        for moved in &self.observed.moves {
            let step = ReplaceAddress {
                api: api.clone(),
                from: moved.old,
                to: moved.member.address,
            };
            self.push(Target::Cluster, Action::ReplaceAddress(Box::new(step)));
        }
    }

    fn api(&self, node: &NodeFiles) -> Option<ApiClient> {
        let (path, _) = node
            .kubeconfigs
            .iter()
            .find(|(path, _)| path.ends_with("admin.conf"))?;
        (node.apiserver.is_some() && node.can_run).then(|| ApiClient {
            url: ApiserverUrl::https(
                Host::Ip(node.member.address),
                self.request.spec.apiserver.port,
            ),
            credentials: CredentialFiles::Kubeconfig {
                on: node.member.name.to_string(),
                path: path.clone(),
            },
        })
    }

    fn has_moved(&self, node: &NodeFiles) -> bool {
        self.observed
            .moves
            .iter()
            .any(|moved| moved.member.name == node.member.name)
    }

    /// The new address counts too: a killed run may have written it, and restarted nothing.
    fn is_moved_server(&self, server: &Endpoint) -> bool {
        let mut addresses = self
            .observed
            .moves
            .iter()
            .flat_map(|moved| [moved.old, moved.member.address]);
        addresses.any(|address| server.host == Host::Ip(address))
    }

    fn replaced(&self, text: &str) -> String {
        self.observed
            .moves
            .iter()
            .fold(text.to_owned(), |text, moved| {
                replace_word(
                    &text,
                    &moved.old.to_string(),
                    &moved.member.address.to_string(),
                )
            })
    }

    fn write(&mut self, node: &NodeFiles, file: &ServiceFile, contents: String) {
        if file.text != contents {
            let step = Action::WriteFile(WriteFile::replacing(file, contents));
            self.push(&node.member.name, step);
        }
    }

    fn restart(&mut self, node: &NodeFiles, unit: &str, is_managed: bool) {
        let name = &node.member.name;
        if is_managed {
            for runs in [false, true] {
                self.push(
                    name,
                    Action::SetService(SetService {
                        unit: unit.to_owned(),
                        runs,
                        at_boot: false,
                        release: None,
                    }),
                );
            }
        } else {
            let commands = vec![
                "systemctl daemon-reload".to_owned(),
                format!("systemctl restart {unit}"),
            ];
            self.push(name, Action::StartService(StartService { commands }));
        }
    }
}

fn by_hand(node: &NodeFiles, file: &ServiceFile, why: &str) -> Refusal {
    let what = format!(
        "{} on {} can't be edited: {why}",
        file.path.display(),
        node.member.name
    );
    Refusal::new(
        RefusalId::UpdateByHand,
        what,
        "correct that file, and run this again",
    )
}
