//! An examination as one page without scripts or links, what to do first. Pure.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_model::{Html, bytes, counted};
use etcdha_pki::check::WARN_DAYS;

use super::Examination;
use crate::examine::overview::Overview;
use crate::examine::status::MemberRole;
use crate::findings::FindingId;
use crate::findings::{Danger, grouped};

/// The end of the timeline. Its scale is logarithmic, and style.css has the places of its marks.
const TIMELINE_DAYS: f64 = 3650.0;

/// Renders the page.
pub fn render(found: &Examination) -> String {
    let mut html = Html::default();
    html.raw("<!doctype html><html lang=en><meta charset=utf-8>")
        .raw("<meta name=viewport content='width=device-width,initial-scale=1'>")
        .element(
            "<title>",
            format_args!("{}: {}", found.name, found.verdict()),
            "</title>",
        )
        .raw(concat!("<style>", include_str!("style.css"), "</style>"));
    let worst = found.findings.first().filter(|_| !found.is_healthy());
    html.element(
        "<header class=",
        worst.map_or("good", |finding| finding.danger.as_str()),
        ">",
    )
    .element("<p>Cluster <b>", &found.name, "</b>")
    .element(" at ", found.at.strftime("%F %R UTC"), "</p>")
    .element("<h1>", found.verdict(), "</h1></header>");
    if let Some(overview) = &found.overview {
        summary(&mut html, overview);
    }
    findings(&mut html, found, "What to do", |danger| {
        danger != Danger::Notice
    });
    if let Some(overview) = &found.overview {
        members(&mut html, found, overview);
    }
    timeline(&mut html, found);
    backups(&mut html, found);
    findings(&mut html, found, "What can wait", |danger| {
        danger == Danger::Notice
    });
    html.raw("</html>\n");
    html.finish()
}

fn summary(html: &mut Html, overview: &Overview) {
    let leader = overview
        .cluster
        .members
        .iter()
        .find(|row| row.role == MemberRole::Leader);
    html.element(
        "<dl><div><dt>Leader<dd>",
        leader.map_or("none", |row| &row.name),
        "</div>",
    )
    .element(
        "<div><dt>etcd tolerates<dd>",
        counted(overview.cluster.tolerates, "failure"),
        "</div>",
    );
    if let Some(plane) = &overview.control_plane {
        let ready = overview
            .apiservers
            .iter()
            .filter(|row| row.ready.is_ok())
            .count();
        let answer = plane
            .tolerates_master_failure()
            .map_or(
                "not proven",
                |is_proven| if is_proven { "yes" } else { "no" },
            );
        html.element(
            "<div><dt>Apiservers ready<dd>",
            format_args!("{ready} of {}", overview.apiservers.len()),
            "</div>",
        )
        .element("<div><dt>May a master die?<dd>", answer, "</div>");
    }
    html.raw("</dl>");
}

fn findings(html: &mut Html, found: &Examination, title: &str, is_shown: impl Fn(Danger) -> bool) {
    // As in the terminal, a cause stands above what follows from it.
    let groups = grouped(&found.findings)
        .into_iter()
        .filter(|group| is_shown(group.danger));
    let ordered = groups.flat_map(|group| std::iter::once(group.cause).chain(group.effects));
    for (index, finding) in ordered.enumerate() {
        if index == 0 {
            html.element("<h2>", title, "</h2>");
        }
        html.element("<article class=", finding.danger.as_str(), ">")
            .element("<strong>", finding.danger.as_str(), "</strong> ")
            .element(
                "<small>",
                format_args!("{}, {}", finding.area().as_str(), finding.id),
                "</small>",
            );
        for line in finding.message.lines() {
            html.element("<p>", line, "</p>");
        }
        for line in finding.advice().unwrap_or_default().lines() {
            let command = (line
                .split_once(": etcdha ")
                .map(|(prose, _)| prose.len() + 2))
            .or(line.starts_with("etcdha ").then_some(0));
            let (prose, command) = line.split_at(command.unwrap_or(line.len()));
            if !prose.is_empty() {
                html.element("<p>", prose, "</p>");
            }
            if !command.is_empty() {
                html.element("<code>", command, "</code>");
            }
        }
        html.raw("</article>");
    }
}

fn members(html: &mut Html, found: &Examination, overview: &Overview) {
    html.raw("<h2>Members</h2><table><tr><th>Name<th>State<th>Release<th>Database");
    for row in &overview.cluster.members {
        let (class, state) = match &row.unhealthy_reason {
            Some(_) if row.has_only_alarms => ("critical", "alarm"),
            Some(_) if row.rejection.is_some() => ("warning", "unknown"),
            Some(_) => ("critical", "down"),
            None => ("good", row.role.as_str()),
        };
        html.element("<tr class=", class, "><td>")
            .text(row.label())
            .element("<td><strong>", state, "</strong>");
        let Some(live) = &row.live else {
            html.raw("<td><td>");
            continue;
        };
        html.element("<td>", &live.version, "<td>")
            .text(bytes(live.db_size));
        if let Some(quota) = found.quotas.get(&row.name) {
            html.element(" <small>of ", bytes(*quota), "</small>");
        }
    }
    html.raw("</table>");
}

fn timeline(html: &mut Html, found: &Examination) {
    let mut dates: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for expiry in &found.expiries {
        dates
            .entry(expiry.not_after.strftime("%F").to_string())
            .or_default()
            .push(expiry);
    }
    if dates.is_empty() {
        return;
    }
    html.raw("<h2>Certificates expire</h2><section><div class=axis><span>now</span>")
        .raw("<span>30 days</span><span>1 year</span><span>10 years</span></div>");
    for (date, files) in dates {
        let days = files[0]
            .not_after
            .duration_since(found.at)
            .as_secs()
            .div_euclid(24 * 3600);
        let (class, when) = match days {
            ..0 => ("critical", "expired".to_owned()),
            _ => (
                if days < WARN_DAYS { "warning" } else { "good" },
                format!("in {}", counted(days, "day")),
            ),
        };
        let width = (days as f64).clamp(0.0, TIMELINE_DAYS).ln_1p() / TIMELINE_DAYS.ln_1p() * 100.0;
        let list = |names: BTreeSet<&str>| Vec::from_iter(names).join(", ");
        let names = list(
            files
                .iter()
                .filter_map(|expiry| expiry.path.rsplit('/').next())
                .collect(),
        );
        let nodes = list(files.iter().map(|expiry| expiry.node.as_str()).collect());
        html.element("<div class=", class, "><div class=bar>")
            .element(
                "<i style='width:",
                format_args!("{width:.1}"),
                "%'></i></div>",
            )
            .element("<p><strong>", when, "</strong> ")
            .text(date)
            .element(
                "</p><small>",
                format_args!("{names} on {nodes}"),
                "</small></div>",
            );
    }
    html.raw("</section>");
}

fn backups(html: &mut Html, found: &Examination) {
    html.raw("<h2>Backups</h2><table><tr><th>Job<th>Host<th>Last run<th>Result");
    let is_insufficient = (found.findings.iter()).any(|it| it.id == FindingId::BackupInsufficient);
    for (kind, runs) in [("Snapshot", &found.snapshots), ("Drill", &found.drills)] {
        if runs.is_empty() {
            html.element("<tr><td>", kind, "<td colspan=3>none found");
        }
        for (host, run) in runs {
            let (class, result) = match (run.succeeded, is_insufficient && kind == "Snapshot") {
                (false, _) => ("critical", "failed"),
                (true, true) => ("warning", "saved, but not enough for a rebuild"),
                (true, false) => ("good", "ok"),
            };
            html.element("<tr class=", class, "><td>")
                .text(kind)
                .element("<td>", host, "<td>")
                .text(run.at.strftime("%F %R UTC"))
                .element("<td><strong>", result, "</strong>");
        }
    }
    for (host, seconds) in &found.unsaved_seconds {
        html.element("<tr><td>Follower<td>", host, "<td colspan=2>")
            .text(format_args!(
                "the writes of the last {seconds} s are not saved yet"
            ));
    }
    html.raw("</table>");
}
