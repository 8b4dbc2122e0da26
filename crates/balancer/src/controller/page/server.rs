//! The status page's section for one apiserver.

use std::fmt::Display;

use etcdha_model::bytes;
use jiff::Timestamp;

use super::humanize::{format_count, format_elapsed, format_seconds, format_time};
use super::strip::strip;
use crate::controller::report::ServerReport;
use etcdha_model::Html;

pub(super) fn server(html: &mut Html, server: &ServerReport, now: Timestamp) {
    let (class, symbol, label) = state(server);
    html.raw("<article class=\"").raw(class);
    html.raw("\"><div class=\"name\"><h3>");
    match &server.name {
        Some(name) => html
            .text(name)
            .raw(" <small>")
            .text(&server.address)
            .raw("</small>"),
        None => html.text(&server.address),
    };
    html.raw("</h3><p class=\"state\"><span aria-hidden=\"true\">");
    html.raw(symbol)
        .raw("</span> ")
        .raw(label)
        .raw(" <small>for ");
    html.text(format_elapsed(now, server.since))
        .raw("</small></p></div><dl>");
    let mut fact = |name: &'static str, value: Option<String>, detail: Option<String>| {
        html.element("<div><dt>", name, "</dt><dd>");
        html.text(value.as_deref().unwrap_or("–"));
        if let Some(detail) = detail {
            html.element(" <small>", detail, "</small>");
        }
        html.raw("</dd></div>");
    };
    fact("Probe", server.probe_seconds.map(format_seconds), None);
    fact("Active", number(server.active), None);
    // Only IPVS counts them.
    if let Some(connections) = server.connections {
        let sent = server.bytes_out.map(|it| format!("{} out", bytes(it)));
        fact("Connections", Some(format_count(connections)), sent);
    }
    fact("Weight", number(server.weight), None);
    html.raw("</dl><div class=\"hour\">");
    strip(html, &server.history, now);
    html.raw(
        "<p class=\"scale\"><span>1 hour ago</span><span>30 min</span><span>now</span></p></div>",
    );
    if let Some(error) = &server.last_error {
        html.raw("<p class=\"error\"><span>Last error</span> ");
        html.text(error);
        if let Some(time) = server.last_error_time {
            html.raw(" <small>")
                .text(format_elapsed(now, time))
                .raw(" ago, ");
            html.text(format_time(time)).raw(" UTC</small>");
        }
        html.raw("</p>");
    }
    html.raw("</article>");
}

fn number(number: Option<impl Display>) -> Option<String> {
    number.map(|it| it.to_string())
}

/// CSS class, symbol and label of a state. The last two work without colour vision.
fn state(server: &ServerReport) -> (&'static str, &'static str, &'static str) {
    let is_used = server.weight.is_some_and(|weight| weight > 0);
    match (server.state.as_str(), server.by_hand) {
        ("draining", true) if is_used => ("drained", "◐", "drained, and in use"),
        ("ready", _) => ("ready", "●", "ready"),
        ("draining", true) => ("drained", "◐", "draining by hand"),
        ("draining", false) => ("unready", "▲", "not ready, draining"),
        ("drained", _) => ("drained", "○", "drained by hand"),
        ("unready", _) => ("unready", "▲", "not ready"),
        ("dead", _) => ("dead", "✕", "dead"),
        _ => ("unknown", "?", "not known yet"),
    }
}
