//! The status page served at `/`.
//!
//! Invariant: it is self-contained, with no scripts, images or external fonts, and its Content
//! Security Policy forbids the browser to load any.

mod humanize;
mod server;
mod strip;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcdha_model::Html;
use etcdha_model::Sha256;
use etcdha_model::request::FrontEndRequest;
use humanize::{format_elapsed, format_time};
use jiff::Timestamp;

use super::report::{ControllerReport, ServiceReport};

const STYLE: &str = include_str!("style.css");

/// The Content Security Policy, which allows only the page's own style sheet.
pub(super) fn content_security_policy() -> &'static str {
    static POLICY: LazyLock<String> = LazyLock::new(|| {
        let hash = STANDARD.encode(Sha256::digest(STYLE));
        format!(
            "default-src 'none'; style-src 'sha256-{hash}'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        )
    });
    &POLICY
}

/// Renders the page.
pub(super) fn page(report: &ControllerReport) -> String {
    let mut html = Html::default();
    html.raw("<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">");
    html.raw("<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">");
    html.raw("<meta name=\"color-scheme\" content=\"light dark\">");
    html.raw("<meta http-equiv=\"refresh\" content=\"5\"><link rel=\"icon\" href=\"data:,\">");
    html.element("<title>", title(report), "</title>");
    html.raw("<style>").raw(STYLE).raw("</style></head><body>");
    header(&mut html, report);
    html.raw("<main>");
    alarms(&mut html, report);
    for service in &report.services {
        self::service(&mut html, report, service);
    }
    html.raw("</main>");
    footer(&mut html, report);
    html.raw("</body></html>\n");
    html.finish()
}

/// The page title. The status comes first, so that it is visible in a browser tab.
fn title(report: &ControllerReport) -> String {
    let (ready, all) = counts(report);
    format!("{ready} of {all} ready · {}", report.node)
}

fn counts(report: &ControllerReport) -> (usize, usize) {
    let services = report.services.iter();
    services.fold((0, 0), |(ready, all), service| {
        (ready + service.ready, all + service.servers.len())
    })
}

fn header(html: &mut Html, report: &ControllerReport) {
    html.raw("<header><div><p class=\"kicker\">etcdha front end</p><h1>");
    html.text(&report.node).raw("</h1></div>");
    let (ready, all) = counts(report);
    let open = report.services.iter().any(|it| it.failed_open.is_some());
    let uses_drained = report
        .services
        .iter()
        .any(|it| it.drained_in_use_warning().is_some());
    let (class, sentence) = if report.kernel_error.is_some() {
        ("dead", "The kernel is out of sync".to_owned())
    } else if report.services.iter().any(|it| it.blocked.is_some()) {
        ("dead", "Clients do not always get through".to_owned())
    } else if uses_drained {
        ("dead", "Only drained apiservers answer".to_owned())
    } else if ready == 0 || open {
        ("dead", "No apiserver is ready".to_owned())
    } else if ready < all {
        ("unready", format!("{ready} of {all} apiservers ready"))
    } else {
        let all = match all {
            1 => "The apiserver is ready".to_owned(),
            _ => format!("All {all} apiservers ready"),
        };
        ("ready", all)
    };
    html.raw("<p class=\"verdict ").raw(class).raw("\">");
    html.text(sentence).raw("</p></header>");
}

/// Renders alerts that need attention now.
fn alarms(html: &mut Html, report: &ControllerReport) {
    if let Some(why) = &report.kernel_error {
        html.raw("<p class=\"alarm dead\" role=\"alert\"><strong>The kernel can't be updated;</strong> this is retried every interval. ");
        html.text(why).raw("</p>");
    }
    if let Some(why) = &report.config.error {
        html.raw("<p class=\"alarm unready\" role=\"alert\"><strong>A changed file was rejected;</strong> the configuration of ");
        html.text(format_time(report.config.loaded))
            .raw(" UTC stays active. ");
        html.text(why).raw("</p>");
    }
}

fn service(html: &mut Html, report: &ControllerReport, service: &ServiceReport) {
    html.raw("<section><div class=\"vip\"><h2>");
    html.text(&service.address).raw("</h2><ul class=\"facts\">");
    html.element("<li>", &report.plane, "</li>");
    html.element("<li>", &service.scheduler, "</li>");
    html.raw("<li>").text(service.ready).raw(" of ");
    html.text(service.servers.len())
        .raw(" ready</li><li>repaired ");
    html.element("", report.repaired, "</li></ul></div>");
    if let (Some(why), Some(since)) = (&service.blocked, service.blocked_since) {
        html.raw("<p class=\"alarm dead\" role=\"alert\"><strong>Clients of this node do not always get through</strong> (for ");
        html.text(format_elapsed(report.time, since)).raw("): ");
        html.text(why).raw("</p>");
    }
    if let Some(since) = service.failed_open {
        html.raw("<p class=\"alarm dead\" role=\"alert\"><strong>Failed open.</strong> ");
        match service.drained_in_use_warning() {
            Some(words) => html.text(words).raw("."),
            None => html
                .raw("No apiserver has been ready for ")
                .text(format_elapsed(report.time, since))
                .raw(", so connections go to those that may work."),
        };
        html.raw("</p>");
    }
    drained(html, service);
    html.raw("<div class=\"servers\">");
    for server in &service.servers {
        server::server(html, server, report.time);
    }
    html.raw("</div></section>");
}

/// Lists the manually drained servers and the command that undrains them.
fn drained(html: &mut Html, service: &ServiceReport) {
    let drained: Vec<_> = service.servers.iter().filter(|it| it.by_hand).collect();
    if drained.is_empty() {
        return;
    }
    let names = drained
        .iter()
        .map(|it| it.name.as_ref().unwrap_or(&it.address));
    let names: Vec<_> = names.map(String::as_str).collect();
    let undrain = FrontEndRequest::Undrain(drained.iter().map(|it| it.address.clone()).collect());
    html.raw("<p class=\"alarm drained\"><strong>Drained by hand:</strong> ");
    html.text(names.join(", "));
    html.raw(". When the work there is done, on this node: <code>");
    html.text(undrain.to_string()).raw("</code></p>");
}

fn footer(html: &mut Html, report: &ControllerReport) {
    html.raw("<footer><ul class=\"legend\">");
    for (class, word) in [
        ("<li class=\"ready\">", "ready"),
        ("<li class=\"drained\">", "drained by hand"),
        ("<li class=\"unready\">", "not ready"),
        ("<li class=\"dead\">", "dead"),
    ] {
        html.raw(class).raw("<i></i>").text(word).raw("</li>");
    }
    html.raw("</ul><dl>");
    let mut fact = |name: &'static str, value: String| {
        html.element("<div><dt>", name, "</dt><dd>");
        html.text(value).raw("</dd></div>");
    };
    if let Some(repair) = &report.last_repair {
        let (what, source) = (&repair.what, &repair.culprit);
        let ago = format_elapsed(report.time, repair.time);
        fact("Last repair", format!("{ago} ago: {what} (by: {source})"));
    }
    fact("Running for", format_elapsed(report.time, report.since));
    let loaded = Timestamp::strftime(&report.config.loaded, "%Y-%m-%d %H:%M:%S UTC");
    fact(
        "Configuration",
        format!("{} of {loaded}", report.config.hash),
    );
    let shown = report.time.strftime("%Y-%m-%d %H:%M:%S UTC");
    fact("As of", shown.to_string());
    fact("Version", report.version.clone());
    html.raw("</dl></footer>");
}
