//! The generated documents in `docs/` match the code.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha::cli::{ExitCode, reference};
use etcdha_formats::snapshot::verify;
use etcdha_manifest::lint;
use etcdha_model::{ClusterSpec, RefusalId};
use etcdha_pki::check::Rule;
use etcdha_planner::findings::FindingId;
use regex::Regex;
use serde_json::Value;

use crate::harness::check_document;
use crate::manual::{manual, product_code, section};

#[test]
fn the_command_reference_is_the_help_of_every_command() {
    let pages = reference();
    for page in &pages {
        check_document(
            &format!("docs/reference/commands/{}", page.name),
            &page.text,
        );
    }
    let expected: BTreeSet<_> = pages.into_iter().map(|page| page.name).collect();
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/commands");
    let found = std::fs::read_dir(dir).unwrap();
    let found: BTreeSet<_> = found
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    assert_eq!(found, expected, "a page for each group and nothing else");
}

#[test]
fn a_page_of_the_command_reference_has_all_commands_of_its_group() {
    let pages = reference();
    let headings = |name: &str| -> Vec<_> {
        let page = pages.iter().find(|page| page.name == name).unwrap();
        let lines = page.text.lines();
        lines.filter(|line| line.starts_with('#')).collect()
    };
    assert_eq!(headings("etcdha.md"), ["# etcdha"]);
    assert_eq!(headings("apply.md"), ["# etcdha apply"]);
    let snapshot = headings("snapshot.md");
    assert_eq!(snapshot[0], "# etcdha snapshot");
    assert!(snapshot.contains(&"## etcdha snapshot save"));
    assert!(snapshot.contains(&"## etcdha snapshot schedule install"));
}

/// Each row of the README's figures links to the section of the performance page that has it.
#[test]
fn the_figures_of_the_readme_are_those_of_the_performance_page() {
    let performance = include_str!("../../docs/reference/performance.md");
    let figures = section(include_str!("../../README.md"), "figures").unwrap();
    let row = Regex::new(r"docs/reference/performance\.md#([^)]+)\).*\| (.+) \|$").unwrap();
    let table = figures.lines().filter(|line| line.starts_with('|'));
    let rows: Vec<_> = table.skip(2).collect();
    assert!(!rows.is_empty());
    for line in rows {
        let found = row.captures(line);
        let found = found.unwrap_or_else(|| panic!("no link to a section: {line}"));
        let measured = section(performance, &found[1]).unwrap_or_default();
        for figure in found[2].split("; ") {
            // Without the space before it, "5 s" would be found in "35 s".
            let whole = Regex::new(&format!(r"\s{}\b", regex::escape(figure))).unwrap();
            assert!(whole.is_match(&measured), "not measured: {line}");
        }
    }
}

#[test]
fn every_metric_and_alert_is_documented_and_no_other_is() {
    let names = |pattern: &str, text: &str| -> BTreeSet<String> {
        let pattern = Regex::new(pattern).unwrap();
        let found = pattern.captures_iter(text);
        found.map(|found| found[1].to_owned()).collect()
    };
    let page = include_str!("../../docs/reference/metrics.md");
    let code: String = product_code().into_iter().map(|(_, code)| code).collect();
    let metrics = names(r#""(etcdha_[a-z_]+)""#, &code);
    assert!(metrics.contains("etcdha_member_up"), "{metrics:?}");
    assert_eq!(names(r"`(etcdha_[a-z_]+)`", page), metrics);
    let alerts = include_str!("../../monitoring/alerts.yml");
    assert_eq!(
        names(r"\| `(Etcdha\w+)` \|", page),
        names(r"- alert: (\w+)", alerts)
    );
}

#[test]
fn the_cluster_file_is_documented_from_its_schema() {
    let schema = ClusterSpec::json_schema();
    let mut page = "# The cluster file\n\n\
        Every key of `etcdha.yaml`. `etcdha init` and `etcdha discover` write the file,\n\
        `etcdha lint` checks it, and `etcdha config schema` prints the JSON schema from\n\
        which this page is generated.\n"
        .to_owned();
    document_section(&mut page, &schema, "", &schema);
    assert!(page.contains("## `members[]`") && page.contains("| `dataDir` |"));
    check_document("docs/reference/cluster-file.md", &page);
}

/// Follows references and optional values to the schema that describes a value.
fn resolved<'a>(root: &'a Value, schema: &'a Value) -> &'a Value {
    match (schema["$ref"].as_str(), schema["anyOf"].get(0)) {
        (Some(reference), _) => root.pointer(&reference[1..]).unwrap(),
        (None, Some(first)) => resolved(root, first),
        (None, None) => schema,
    }
}

fn type_name(root: &Value, schema: &Value) -> String {
    let schema = resolved(root, schema);
    let choices = schema["oneOf"]
        .as_array()
        .into_iter()
        .flatten()
        .chain([schema]);
    let choices = choices.flat_map(|it| {
        it["enum"]
            .as_array()
            .into_iter()
            .flatten()
            .chain([&it["const"]])
    });
    let choices: Vec<_> = choices.filter_map(Value::as_str).collect();
    match schema["type"].get(0).unwrap_or(&schema["type"]).as_str() {
        _ if !choices.is_empty() => format!("`{}`", choices.join("`, `")),
        Some("array") => format!("list of {}", type_name(root, &schema["items"])),
        Some("object") => "map".to_owned(),
        name => name.unwrap().to_owned(),
    }
}

/// Appends a table of the keys at `path`, then those of the maps below it.
fn document_section(page: &mut String, root: &Value, path: &str, schema: &Value) {
    let schema = resolved(root, schema);
    if let Some(items) = schema.get("items") {
        return document_section(page, root, &format!("{path}[]"), items);
    }
    let Some(keys) = schema["properties"].as_object() else {
        return;
    };
    if !path.is_empty() {
        *page += &format!("\n## `{}`\n", &path[1..]);
    }
    *page += "\n| Key | Type | Default | Meaning |\n|---|---|---|---|\n";
    for (key, value) in keys {
        let is_required = schema["required"]
            .as_array()
            .is_some_and(|it| it.contains(&key.as_str().into()));
        let default = match &value["default"] {
            _ if is_required => "required".to_owned(),
            Value::String(text) => format!("`{text}`"),
            other @ (Value::Bool(_) | Value::Number(_)) => format!("`{other}`"),
            _ => String::new(),
        };
        let meaning = value["description"].as_str().unwrap().replace('\n', " ");
        *page += &format!(
            "| `{key}` | {} | {default} | {meaning} |\n",
            type_name(root, value)
        );
    }
    for (key, value) in keys {
        document_section(page, root, &format!("{path}.{key}"), value);
    }
}

#[test]
fn the_refusals_are_documented() {
    check_document("docs/reference/refusals.md", &RefusalId::document());
}

#[test]
fn the_findings_are_documented() {
    check_document("docs/reference/findings.md", &FindingId::document());
}

#[test]
fn the_exit_codes_are_documented() {
    check_document("docs/reference/exit-codes.md", &ExitCode::document());
}

#[test]
fn the_rules_for_certificates_are_documented() {
    check_document("docs/reference/certificate-rules.md", &Rule::document());
}

#[test]
fn the_rules_for_snapshots_are_documented() {
    check_document(
        "docs/reference/snapshot-rules.md",
        &verify::Rule::document(),
    );
}

#[test]
fn the_rules_for_manifests_are_documented() {
    check_document("docs/reference/lint-rules.md", &lint::Rule::document());
}

#[test]
fn the_rules_for_front_ends_are_documented() {
    let page = [
        etcdha_manifest::frontend::lint::Rule::document(),
        etcdha_workflow::frontend::local::Rule::document(),
    ];
    check_document("docs/reference/frontend-rules.md", &page.join("\n"));
}

#[test]
fn the_rules_for_hosts_are_documented() {
    check_document(
        "docs/reference/node-rules.md",
        &etcdha_model::host::Rule::document(),
    );
}

#[test]
fn help_lines_fit_on_the_screen() {
    for page in reference() {
        for line in page.text.lines().filter(|line| !line.starts_with('|')) {
            assert!(line.chars().count() <= 100, "{}: {line}", page.name);
        }
    }
}

/// Table rows can't be wrapped.
#[test]
fn pages_wrap_at_100_columns() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let pages = manual();
    assert!(pages.contains(&root.join("README.md")), "{pages:?}");
    for page in pages {
        let text = std::fs::read_to_string(&page).unwrap();
        for line in text.lines().filter(|line| !line.starts_with('|')) {
            assert!(line.chars().count() <= 100, "{}: {line}", page.display());
        }
    }
}
