//! Reads the front end's section of the cluster file.

use super::frontend::FrontendSpec;
use super::parse::{ADDRESS, port, set};
use super::proxy;
use super::reader::{self, Reader, Section};
use super::yaml::Node;
use crate::yaml::Scalar;
use crate::{PlaneChoice, Scheduler};

/// Keys of the section `frontend`.
pub(super) const FRONTEND: &[&str] = &[
    "vip",
    "secondVip",
    "port",
    "plane",
    "scheduler",
    "serveRemote",
    "accept",
    "failClosed",
    "proxy",
];

pub(super) fn section(reader: &mut Reader<'_>, root: &Section<'_>) -> FrontendSpec {
    let section = reader.section("frontend", root.get("frontend"), FRONTEND);
    let mut frontend = FrontendSpec {
        vip: section.parsed(reader, "vip", ADDRESS),
        second_vip: section.parsed(reader, "secondVip", ADDRESS),
        port: port(reader, &section, "port"),
        ..FrontendSpec::default()
    };
    set(&mut frontend.plane, plane(reader, &section));
    set(&mut frontend.scheduler, scheduler(reader, &section));
    set(
        &mut frontend.serve_remote,
        boolean(reader, &section, "serveRemote"),
    );
    frontend.accept = codes(reader, &section);
    set(
        &mut frontend.fail_closed,
        boolean(reader, &section, "failClosed"),
    );
    frontend.proxy = proxy::section(reader, &section);
    frontend
}

/// Reads `accept`, the additional status codes that count as healthy.
pub(super) fn codes(reader: &mut Reader<'_>, section: &Section<'_>) -> Vec<u16> {
    let items = section.list(reader, "accept").into_iter();
    let codes = items
        .filter_map(|(path, item)| reader::parse(reader, &path, item, "a status code such as 401"));
    codes.collect()
}

pub(super) fn plane(reader: &mut Reader<'_>, section: &Section<'_>) -> Option<PlaneChoice> {
    section.choice(
        reader,
        "plane",
        &PlaneChoice::ALL.map(|it| (it.as_str(), it)),
    )
}

pub(super) fn scheduler(reader: &mut Reader<'_>, section: &Section<'_>) -> Option<Scheduler> {
    section.choice(
        reader,
        "scheduler",
        &Scheduler::ALL.map(|it| (it.as_str(), it)),
    )
}

/// Reads a boolean in any spelling that Kubernetes takes, such as `true`, `TRUE` or `yes`.
pub(super) fn boolean(reader: &mut Reader<'_>, section: &Section<'_>, key: &str) -> Option<bool> {
    if let Node::Scalar(text) = section.get(key)?.node()
        && let Scalar::Bool(value) = Scalar::plain(text)
    {
        return Some(value);
    }
    section.choice(reader, key, &[("true", true), ("false", false)])
}
