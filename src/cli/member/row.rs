//! Formats a member for tables and JSON.

use etcdha_model::kubernetes::NodeState;
use etcdha_planner::examine::remarks::Remark;
use etcdha_planner::examine::status::MemberRow;

use crate::cli::output::json::v1;

/// The host part of the member's first peer URL.
pub(in crate::cli) fn address(row: &MemberRow) -> String {
    let url = row.peer_urls.first().or(row.client_urls.first());
    let bare = url
        .and_then(|url| url.split_once("://"))
        .map(|(_, rest)| rest);
    let host = bare
        .and_then(|rest| rest.rsplit_once(':'))
        .map(|(host, _)| host);
    host.unwrap_or_default().trim_matches(['[', ']']).to_owned()
}

/// Converts a member to its JSON form.
pub(in crate::cli) fn json_member(row: &MemberRow) -> v1::Member {
    let live = row.live.as_ref();
    v1::Member {
        name: row.name.clone(),
        id: row.id.to_string(),
        role: row.role.as_str(),
        started: row.started,
        healthy: row.unhealthy_reason.is_none(),
        complaint: row.unhealthy_reason.clone(),
        peer_urls: row.peer_urls.clone(),
        client_urls: row.client_urls.clone(),
        version: live.map(|live| live.version.clone()),
        db_size_bytes: live.map(|live| live.db_size),
        db_in_use_bytes: live.map(|live| live.db_in_use),
        raft_index: live.map(|live| live.raft_index),
        raft_term: live.map(|live| live.raft_term),
        lag_entries: live.map(|live| live.lag),
        read_millis: live
            .and_then(|live| live.read)
            .map(|read| read.as_secs_f64() * 1e3),
        certificate_days: row.certificate_days,
        alarms: row.alarms.clone(),
        node: row.node.map(NodeState::as_str),
        remark: row.remark.map(Remark::as_str),
    }
}

#[cfg(test)]
mod tests {
    use etcdha_model::MemberId;
    use etcdha_planner::examine::status::MemberRole;

    use super::*;

    #[test]
    fn the_address_is_the_bare_host() {
        let row = |url: &str| MemberRow {
            is_leftover: false,
            name: "m1".into(),
            declared_name: None,
            host: None,
            id: MemberId(1),
            peer_urls: vec![url.into()],
            client_urls: vec![],
            role: MemberRole::Voter,
            started: true,
            live: None,
            alarms: vec![],
            certificate_days: None,
            unhealthy_reason: None,
            rejection: None,
            node: None,
            remark: None,
            has_only_alarms: false,
        };
        assert_eq!(address(&row("https://10.0.0.1:2380")), "10.0.0.1");
        assert_eq!(address(&row("https://[fd00::1]:2380")), "fd00::1");
    }
}
