//! M050–M059: whether etcd reads the flags as intended.

use crate::etcd_flags;
use crate::etcd_values::expected_form;
use crate::flags::{Form, Program, parse_bool};
use crate::lint::check::{Check, Sink};
use crate::lint::rule::Rule;
use crate::lint::subject::Workload;

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (Rule::LiteralQuotes, Check::Program(literal_quotes)),
    (Rule::UnknownFlag, Check::Etcd(unknown_flag)),
    (Rule::FlagNotInRelease, Check::Etcd(not_in_release)),
    (Rule::DeprecatedFlag, Check::Etcd(deprecated)),
    (Rule::FlagRepeated, Check::Program(repeated)),
    (Rule::BooleanWithSpace, Check::Etcd(boolean_with_space)),
    (Rule::StrayWord, Check::Etcd(stray_word)),
    (Rule::ConfigFile, Check::Program(config_file)),
    (Rule::FlagAndVariable, Check::Etcd(flag_and_variable)),
    (Rule::BadValue, Check::Etcd(bad_value)),
];

/// True for the flags that these rules cover: all of etcd's, and kube-apiserver's `etcd-*` flags.
fn is_covered(workload: &Workload<'_>, name: &str) -> bool {
    workload.program == Program::Etcd || name.starts_with("etcd-")
}

fn literal_quotes(workload: &Workload<'_>, sink: &mut Sink) {
    for flag in workload
        .flags
        .iter()
        .filter(|flag| is_covered(workload, &flag.name))
    {
        let value = flag.value.as_deref().unwrap_or_default();
        let is_json = flag.name == "log-rotation-config-json";
        let quoted = value.starts_with(['"', '\'']) || value.ends_with(['"', '\'']);
        let inside = value.contains("=\"") || value.contains("='") || value.contains(",\"");
        if (quoted || inside) && !is_json {
            let bare: String = value.chars().filter(|c| !['"', '\''].contains(c)).collect();
            let message = format!("--{}: the value is {value}, quotes included", flag.name);
            sink.report(flag.at, message, format!("write --{}={bare}", flag.name));
        }
    }
}

fn unknown_flag(workload: &Workload<'_>, sink: &mut Sink) {
    if workload.is_newer_than_known() {
        return sink.unknown_release();
    }
    for flag in workload
        .flags
        .iter()
        .filter(|flag| etcd_flags::find(&flag.name).is_none())
    {
        // Kubernetes sets variables like ETCD_PORT for services; etcd warns and continues.
        if flag.form == Form::Variable {
            continue;
        }
        let message = format!("--{} is not a flag of etcd", flag.name);
        let fix = match etcd_flags::nearest(&flag.name) {
            Some(near) => format!("write --{near}"),
            None => "remove it".into(),
        };
        sink.report(flag.at, message, fix);
    }
}

fn not_in_release(workload: &Workload<'_>, sink: &mut Sink) {
    let Some(version) = &workload.version else {
        return sink.unknown_release();
    };
    for flag in workload
        .flags
        .iter()
        .filter(|flag| flag.form != Form::Variable)
    {
        let Some(known) = etcd_flags::find(&flag.name).filter(|known| !known.is_in(version)) else {
            continue;
        };
        let message = format!(
            "etcd {version} has no --{}; known in {}",
            flag.name,
            known.releases()
        );
        let fix = match etcd_flags::replacement(&flag.name, version) {
            Some(instead) => format!("write {instead}"),
            None => "remove it".into(),
        };
        sink.report(flag.at, message, fix);
    }
}

fn deprecated(workload: &Workload<'_>, sink: &mut Sink) {
    let Some(version) = &workload.version else {
        return sink.unknown_release();
    };
    for flag in workload
        .flags
        .iter()
        .filter(|flag| etcd_flags::knows(version, &flag.name))
    {
        let is_old = flag.name.starts_with("experimental-") || flag.name.starts_with("log-output");
        // M106 reports a flag that is given together with its replacement.
        let is_doubled = workload.flags.iter().any(|new| {
            let value = new.value.as_deref().unwrap_or_default();
            etcd_flags::supersedes(&new.name, value, &flag.name)
        });
        let instead =
            etcd_flags::replacement(&flag.name, version).filter(|_| is_old && !is_doubled);
        if let Some(instead) = instead.filter(|instead| instead[2..] != flag.name) {
            let message = format!("--{} is deprecated in etcd {version}", flag.name);
            sink.report(flag.at, message, format!("write {instead}"));
        }
    }
}

fn repeated(workload: &Workload<'_>, sink: &mut Sink) {
    let names = workload.flags.names();
    // Gates given several times add up.
    let names = names
        .into_iter()
        .filter(|name| *name != "feature-gates" && is_covered(workload, name));
    for name in names {
        let on_line: Vec<_> = workload
            .flags
            .all(name)
            .filter(|flag| flag.form != Form::Variable)
            .collect();
        let Some((last, earlier)) = on_line
            .split_last()
            .filter(|(_, earlier)| !earlier.is_empty())
        else {
            continue;
        };
        let first = earlier[0].at.line;
        let message = match name {
            "etcd-servers" | "etcd-servers-overrides" => {
                format!("--{name} is also on line {first}: the values are combined")
            }
            _ => format!("--{name} is also on line {first}: only this value counts"),
        };
        sink.report(last.at, message, format!("give --{name} once"));
    }
}

fn boolean_with_space(workload: &Workload<'_>, sink: &mut Sink) {
    if let Some((word, flag)) = stray_after_boolean(workload) {
        let message = format!("--{flag} {word}: etcd takes {word} for a stray word and exits");
        let at = workload
            .flags
            .stray()
            .map_or(workload.container.at, |stray| stray.source.at);
        sink.report(at, message, format!("write --{flag}={word}"));
    }
}

/// The stray argument and the boolean flag before it.
fn stray_after_boolean(workload: &Workload<'_>) -> Option<(String, String)> {
    let stray = workload.flags.stray()?;
    let word = stray.source.value.clone();
    parse_bool(&word)?;
    let last = workload
        .flags
        .iter()
        .filter(|flag| flag.form != Form::Variable)
        .last()?;
    let is_boolean = last.form == Form::Bare && etcd_flags::is_boolean(&last.name);
    is_boolean.then(|| (word, last.name.clone()))
}

fn stray_word(workload: &Workload<'_>, sink: &mut Sink) {
    if let (Some(stray), None) = (workload.flags.stray(), stray_after_boolean(workload)) {
        let word = &stray.source.value;
        let message = format!("{word:?} is not a flag: etcd exits, and reads none that follow");
        sink.report(
            stray.source.at,
            message,
            "remove it, or join it to its flag with =",
        );
    }
}

fn config_file(workload: &Workload<'_>, sink: &mut Sink) {
    if workload.program == Program::Etcd && workload.flags.get("config-file").is_some() {
        let message = "--config-file: etcd ignores all other flags, and none was checked";
        sink.report(
            workload.at("config-file"),
            message.into(),
            "use flags, or check the file",
        );
    }
}

fn flag_and_variable(workload: &Workload<'_>, sink: &mut Sink) {
    for variable in workload
        .flags
        .iter()
        .filter(|flag| flag.form == Form::Variable)
    {
        let mut on_line = workload
            .flags
            .all(&variable.name)
            .filter(|flag| flag.form != Form::Variable);
        if let Some(flag) = on_line.next() {
            let message = format!(
                "the variable for --{} is shadowed by the flag on line {}: etcd exits",
                variable.name, flag.at.line
            );
            sink.report(variable.at, message, "remove the variable");
        }
    }
}

fn bad_value(workload: &Workload<'_>, sink: &mut Sink) {
    for flag in workload.flags.iter() {
        let (Some(known), Some(value)) = (etcd_flags::find(&flag.name), flag.value.as_deref())
        else {
            continue;
        };
        let Some(expected) = expected_form(known.kind, value) else {
            continue;
        };
        // M050 reports quotes around a value.
        if value.contains(['"', '\'']) {
            continue;
        }
        let message = format!("--{}={value}: etcd expects {expected}", flag.name);
        sink.report(flag.at, message, format!("write {expected}"));
    }
}
