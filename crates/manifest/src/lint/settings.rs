//! Applies the rules for flags to an etcd that is no static pod: a service, or the `etcd` section of
//! kubeadm's configuration.
//!
//! The settings become the arguments of a pod, with one on each line. The line of a finding then
//! tells which flag it is about, and that flag is looked up in the operator's own files.

use etcdha_model::systemd::ServiceFile;
use serde_json::{Value, json};

use super::report::{Finding, Location};
use super::rule::Rule;
use super::run::lint;
use super::subject::LintFile;
use crate::etcd_service::{EtcdService, EtcdSettings, variable};
use crate::flags::escaped;
use crate::kubeadm::objects;
use crate::pod::StaticPod;

/// The rules that need nothing but one flag.
const SINGLE_FLAG_RULES: [Rule; 22] = [
    Rule::PeerClientCertAuthOff,
    Rule::ClientCertAuthOff,
    Rule::ClientHttp,
    Rule::PeerHttp,
    Rule::SelfSignedTls,
    Rule::MetricsExposed,
    Rule::SanCheckOff,
    Rule::BadUrl,
    Rule::ListenOnName,
    Rule::InitialClusterMalformed,
    Rule::ClusterStateValue,
    Rule::LiteralQuotes,
    Rule::UnknownFlag,
    Rule::DeprecatedFlag,
    Rule::BadValue,
    Rule::QuotaTooLarge,
    Rule::ForceNewCluster,
    Rule::NoFsync,
    Rule::EtcdServersHttp,
    Rule::EtcdServersMalformed,
    Rule::EtcdServersMixed,
    Rule::FlagInBothSpellings,
];

/// The rules that compare the flags of one member with each other.
const WHOLE_MEMBER_RULES: [Rule; 16] = [
    Rule::TrustedCaMissing,
    Rule::PeerTrustedCaMissing,
    Rule::KeyPairMissing,
    Rule::ListenLoopbackOnly,
    Rule::AdvertiseUnreachable,
    Rule::AdvertiseNotListened,
    Rule::PortTwice,
    Rule::NameNotInInitialCluster,
    Rule::MemberTwice,
    Rule::PeerUrlTwice,
    Rule::PeerUrlDiffers,
    Rule::ExistingAlone,
    Rule::InitialClusterMissing,
    Rule::AdvertiseMissing,
    Rule::SingleMemberOutOfReach,
    Rule::ClientCertificatesImplied,
];

/// The flags with which kubeadm secures a member, unless its configuration replaces them.
const KUBEADM_FLAGS: [(&str, &str); 12] = [
    ("listen-client-urls", "https://192.0.2.1:2379"),
    ("advertise-client-urls", "https://192.0.2.1:2379"),
    ("listen-peer-urls", "https://192.0.2.1:2380"),
    ("initial-advertise-peer-urls", "https://192.0.2.1:2380"),
    ("cert-file", "/server.crt"),
    ("key-file", "/server.key"),
    ("trusted-ca-file", "/ca.crt"),
    ("client-cert-auth", "true"),
    ("peer-cert-file", "/peer.crt"),
    ("peer-key-file", "/peer.key"),
    ("peer-trusted-ca-file", "/ca.crt"),
    ("peer-client-cert-auth", "true"),
];

/// Lints a service. A flag whose value only systemd knows is left out, and so are the rules that
/// would miss it.
///
/// # Errors
/// Why its files don't tell its settings.
pub fn lint_service(service: &EtcdService) -> Result<Vec<Finding>, String> {
    let settings = service.settings()?;
    let is_whole = service.unresolved().is_empty();
    let files: Vec<_> = service.files().collect();
    let mut findings = Vec::new();
    for (flag, mut finding) in lint_flags("etcd", &settings)? {
        let rule = finding.rule;
        let is_certain = is_whole || flag.is_some();
        if (SINGLE_FLAG_RULES.contains(&rule) && is_certain)
            || (WHOLE_MEMBER_RULES.contains(&rule) && is_whole)
        {
            finding.location = locate(&files, flag.as_deref());
            findings.push(finding);
        }
    }
    Ok(findings)
}

/// Lints what a configuration of kubeadm says about etcd.
///
/// # Errors
/// The file is not a list of Kubernetes objects.
pub fn lint_kubeadm(file: &ServiceFile) -> Result<Vec<Finding>, String> {
    let mut findings = Vec::new();
    for (_, object) in objects(file.text.as_bytes())? {
        let own = extra_args(&object["etcd"]["local"]["extraArgs"]);
        let defaults = KUBEADM_FLAGS.map(|(flag, value)| (flag.to_owned(), value.to_owned()));
        let all = defaults.into_iter().chain(own.clone()).collect();
        let mut found = lint_flags("etcd", &all)?;
        found.retain(|(flag, _)| flag.as_ref().is_some_and(|flag| own.contains_key(flag)));
        if let Some(endpoints) = object["etcd"]["external"]["endpoints"].as_array() {
            let servers = Vec::from_iter(endpoints.iter().map(text)).join(",");
            let flags = EtcdSettings::from([("etcd-servers".to_owned(), servers)]);
            let of_apiserver = lint_flags("kube-apiserver", &flags)?.into_iter();
            found.extend(of_apiserver.map(|(_, finding)| (Some("endpoints".to_owned()), finding)));
        }
        for (flag, mut finding) in found {
            if SINGLE_FLAG_RULES.contains(&finding.rule) {
                finding.location = locate(&[file], flag.as_deref());
                findings.push(finding);
            }
        }
    }
    Ok(findings)
}

/// Reads a map of flags, or the list that it has been since v1beta4.
fn extra_args(arguments: &Value) -> EtcdSettings {
    match arguments {
        Value::Object(map) => map
            .iter()
            .map(|(name, value)| (name.clone(), text(value)))
            .collect(),
        Value::Array(list) => list
            .iter()
            .map(|it| (text(&it["name"]), text(&it["value"])))
            .collect(),
        _ => EtcdSettings::new(),
    }
}

fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns all findings about a program with these flags, each with its flag if it has one.
fn lint_flags(
    program: &str,
    settings: &EtcdSettings,
) -> Result<Vec<(Option<String>, Finding)>, String> {
    let head = format!(
        "apiVersion: v1\nkind: Pod\nmetadata: {{name: {program}}}\nspec:\n  hostNetwork: true\n  \
         containers:\n  - name: {program}\n    command:\n    - {program}\n"
    );
    let mut pod = head.clone();
    for (flag, value) in settings {
        pod += &format!("    - {}\n", json!(escaped(&format!("--{flag}={value}"))));
    }
    let pod = StaticPod::parse(pod.as_bytes());
    let pod = pod.map_err(|_| "its settings have control characters".to_owned())?;
    let flag_of = |finding: &Finding| {
        let line = finding.location.line;
        settings
            .keys()
            .nth(line.checked_sub(head.lines().count() + 1)?)
            .cloned()
    };
    let findings = lint(&[LintFile::new("", pod)]).findings.into_iter();
    Ok(findings
        .map(|finding| (flag_of(&finding), finding))
        .collect())
}

/// Finds the last line that sets a flag, since that one counts. The default is the first file's start.
fn locate(files: &[&ServiceFile], flag: Option<&str>) -> Location {
    let mut location = Location {
        file: files
            .first()
            .map(|file| file.path.display().to_string())
            .unwrap_or_default(),
        line: 1,
        column: 1,
    };
    let Some(flag) = flag else {
        return location;
    };
    let spellings = [flag.to_owned(), variable(flag)];
    let is_in_name =
        |character: char| character.is_ascii_alphanumeric() || "-_".contains(character);
    for file in files {
        for (number, line) in (1..).zip(file.text.lines()) {
            let mut words = line
                .split(|it| !is_in_name(it))
                .map(|it| it.trim_start_matches('-'));
            if !line.trim_start().starts_with('#')
                && words.any(|it| spellings.contains(&it.to_owned()))
            {
                location.file = file.path.display().to_string();
                location.line = number;
            }
        }
    }
    location
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> ServiceFile {
        ServiceFile {
            path: "file".into(),
            mode: 0o644,
            text: text.into(),
        }
    }

    fn summary(findings: &[Finding]) -> Vec<String> {
        let line = |it: &Finding| format!("{} {}", it.location.line, it.rule);
        findings.iter().map(line).collect()
    }

    #[test]
    fn a_finding_has_the_line_of_its_variable() {
        let variables = file(
            "# ETCD_FORCE_NEW_CLUSTER=false\nETCD_NAME=a\nETCD_FORCE_NEW_CLUSTER=true\n\
             ETCD_LISTEN_CLIENT_URLS=http://10.0.0.1:2379\n\
             ETCD_ADVERTISE_CLIENT_URLS=http://10.0.0.1:2379\n",
        );
        let found = summary(&lint_service(&EtcdService::of_variables(variables)).unwrap());
        assert!(found.contains(&"3 M068".to_owned()), "{found:?}");
        assert!(found.contains(&"4 M024".to_owned()), "{found:?}");
    }

    #[test]
    fn only_what_a_configuration_of_kubeadm_sets_is_reported() {
        let head = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\netcd:\n";
        for (etcd, expected) in [
            ("  local: {}\n", vec![]),
            (
                "  local:\n    extraArgs: {force-new-cluster: 'true'}\n",
                vec!["5 M068"],
            ),
            (
                "  local:\n    extraArgs:\n    - {name: listen-client-urls, value: 'http://10.0.0.1:2379'}\n",
                vec!["6 M024"],
            ),
            (
                "  external:\n    endpoints: [http://10.0.0.1:2379]\n",
                vec!["5 M081"],
            ),
        ] {
            let found = lint_kubeadm(&file(&format!("{head}{etcd}"))).unwrap();
            assert_eq!(summary(&found), expected, "{etcd}");
        }
    }
}
