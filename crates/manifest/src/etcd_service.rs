//! The effective configuration of an etcd that systemd starts: its flags, its variables, or the
//! file that `--config-file` names, for which etcd ignores both.
//!
//! Invariant: an edit is read back, and is an error unless it has the intended effect.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcdha_model::systemd::{EnvironmentFile, Service, Specifiers, Unit, split_words, variables};
use serde_json::json;

use super::flags::{Flags, Form, Program, SHELLS, escaped, file_name};
use super::pod::StaticPod;
use super::yaml::{self, NodeId, Tree};

const PREFIX: &str = "ETCD_";

/// An etcd under systemd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdService {
    /// Its service.
    pub service: Service,
    /// The contents of the file at [`EtcdService::config_path`], if that exists.
    pub config: Option<Vec<u8>>,
}

/// The values of etcd's flags, by name.
pub type EtcdSettings = BTreeMap<String, String>;

impl EtcdService {
    /// An etcd that has no other configuration than this file.
    pub fn of_variables(file: EnvironmentFile) -> Self {
        let unit = Unit::parse(["[Service]\nExecStart=etcd"]);
        let mut service = Service::of(&unit, &Specifiers::default());
        service.files.push(file);
        Self {
            service,
            config: None,
        }
    }

    /// The file that `--config-file` names.
    pub fn config_path(&self) -> Option<PathBuf> {
        let pod = self.as_started().ok()?;
        let flags = flags_of(&pod)?;
        let path = flags.value("config-file").filter(|it| !it.is_empty())?;
        Some(self.service.working_directory.join(path))
    }

    /// Returns the settings that etcd will start with.
    ///
    /// # Errors
    /// Why the files do not determine them.
    pub fn settings(&self) -> Result<EtcdSettings, String> {
        if let Some(path) = self.config_path() {
            let shown = path.display();
            let config = self.config.as_ref();
            let config = config.ok_or_else(|| format!("its {shown} does not exist"))?;
            let tree = yaml::parse(config).map_err(|error| format!("{shown}:{error}"))?;
            return Ok(config_settings(&tree));
        }
        let pod = self.as_started()?;
        let flags = flags_of(&pod).ok_or("its unit does not start etcd")?;
        let setting = |name: &str| Some((name.to_owned(), flags.value(name)?.to_owned()));
        Ok(flags.names().into_iter().filter_map(setting).collect())
    }

    /// Sets flags, or removes those without a value. Returns the environment file that holds them,
    /// and its new text.
    ///
    /// # Errors
    /// Why no single environment file controls these flags.
    pub fn edit(
        &self,
        changes: &[(&str, Option<String>)],
    ) -> Result<(&EnvironmentFile, String), String> {
        let mut wanted = self.settings()?;
        let pod = self.as_started()?;
        let flags = flags_of(&pod).ok_or("its unit does not start etcd")?;
        // etcd exits if a flag is set both on the command line and by a variable.
        let is_argument = |name| flags.all(name).any(|it| it.form != Form::Variable);
        let names = || changes.iter().map(|(name, _)| *name);
        if let Some(name) = names().find(|name| is_argument(name)) {
            return Err(format!("its unit has --{name} on the command line"));
        }
        if let Some(path) = self.config_path() {
            return Err(format!("its etcd reads {}", path.display()));
        }
        let files = &self.service.files;
        let last_with = |is_wanted: &dyn Fn(&String) -> bool| {
            (files.iter()).rposition(|file| variables(&file.text).keys().any(is_wanted))
        };
        let index = last_with(&|it| names().any(|name| variable(name) == *it))
            .or_else(|| last_with(&|it| it.starts_with(PREFIX)))
            .ok_or("no environment file of its unit configures etcd")?;
        let mut edited = self.clone();
        let file = &mut edited.service.files[index];
        for (name, value) in changes {
            match value {
                Some(value) => {
                    file.set(&variable(name), value);
                    wanted.insert((*name).to_owned(), value.clone());
                }
                None => {
                    file.remove(&variable(name));
                    wanted.remove(*name);
                }
            }
        }
        let (text, path) = (file.text.clone(), files[index].path.display());
        // Bytes that are not UTF-8 were replaced when the file was read.
        if text.contains(char::REPLACEMENT_CHARACTER) {
            return Err(format!("{path} is not UTF-8"));
        }
        if edited.settings() != Ok(wanted) {
            return Err(format!(
                "an edit of {path} alone would not have that effect"
            ));
        }
        Ok((&files[index], text))
    }

    /// The process as a static pod, so that one parser reads the flags of both.
    fn as_started(&self) -> Result<StaticPod, String> {
        if let Some(specifier) = self.service.unknown_specifier {
            return Err(format!("only systemd can resolve %{specifier} in its unit"));
        }
        if let Some(file) = self.service.files.iter().find(|it| it.depends_on_release()) {
            return Err(format!(
                "a comment in {} ends with a backslash, which hides the next line from some \
                 releases of systemd",
                file.path.display()
            ));
        }
        let mut environment = self.service.environment();
        environment.retain(|name, _| name.starts_with(PREFIX));
        let arguments = arguments(&self.service.command(), &environment)?;
        let arguments = arguments.iter().map(|word| escaped(word));
        let command = Vec::from_iter(std::iter::once("etcd".to_owned()).chain(arguments));
        let variables = environment.iter();
        let variables = variables.map(|(name, it)| json!({"name": name, "value": escaped(it)}));
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "etcd"},
            "spec": {"containers": [
                {"name": "etcd", "command": command, "env": Vec::from_iter(variables)},
            ]},
        });
        let pod = StaticPod::parse(pod.to_string().as_bytes());
        pod.map_err(|_| "its settings have control characters".to_owned())
    }
}

fn flags_of(pod: &StaticPod) -> Option<Flags<'_>> {
    let container = Program::Etcd.container(pod)?;
    Some(Flags::of(container, Program::Etcd.dialect()))
}

fn variable(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_ascii_uppercase().replace('-', "_"))
}

/// Finds etcd's arguments in a command that may start it through a shell or in a container.
fn arguments(
    command: &[String],
    environment: &BTreeMap<String, String>,
) -> Result<Vec<String>, String> {
    let (program, rest) = command.split_first().ok_or("its unit starts nothing")?;
    let name = file_name(program);
    if name == "etcd" {
        return Ok(rest.to_vec());
    }
    let in_shell = SHELLS.contains(&name);
    let words = if in_shell {
        rest.iter().flat_map(|it| split_words(it)).collect()
    } else {
        rest.to_vec()
    };
    let starts_etcd = |pair: &[String]| file_name(&pair[0]) == "etcd" && pair[1].starts_with('-');
    let own = match words.windows(2).rposition(starts_etcd) {
        _ if name.starts_with("etcd") => &words[..],
        Some(at) => &words[at + 1..],
        // A script that passes the variables on.
        None if environment.contains_key("ETCD_NAME") => &[],
        None => {
            return Err(format!(
                "its unit starts {program}, which hides etcd's flags"
            ));
        }
    };
    if in_shell && own.iter().any(|word| word.contains(['$', '`'])) {
        return Err("a shell computes its flags".to_owned());
    }
    Ok(own.to_vec())
}

/// The keys of a configuration file are the flags' names, except in the two sections for TLS.
fn config_settings(tree: &Tree) -> EtcdSettings {
    let mut settings = EtcdSettings::new();
    let mut add = |flag: String, id: NodeId| {
        let scalars = std::iter::once(&id).chain(tree.items(id));
        let scalars = scalars.filter(|it| tree.scalar(**it).is_some() && !tree.is_null(**it));
        let value = Vec::from_iter(scalars.map(|it| tree.key(*it))).join(",");
        if !value.is_empty() {
            settings.insert(flag, value);
        }
    };
    for (key, value) in tree.entries(tree.root()) {
        let (prefix, side) = match tree.key(*key) {
            "client-transport-security" => ("", "client"),
            "peer-transport-security" => ("peer-", "peer"),
            flag => {
                add(flag.to_owned(), *value);
                continue;
            }
        };
        for (key, value) in tree.entries(*value) {
            match tree.key(*key) {
                key if key.starts_with("allowed-") => add(format!("{side}-cert-{key}"), *value),
                key => add(format!("{prefix}{key}"), *value),
            }
        }
    }
    settings
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A service with these settings, and an environment file.
    pub(crate) fn etcd(settings: &str, file: &str) -> EtcdService {
        let text = format!("[Service]\nExecStart=/usr/bin/etcd $DAEMON_ARGS\n{settings}");
        let mut service = Service::of(&Unit::parse([text.as_str()]), &Specifiers::default());
        service.files.push(EnvironmentFile {
            path: "/etc/etcd.env".into(),
            mode: 0o600,
            text: file.to_owned(),
        });
        EtcdService {
            service,
            config: None,
        }
    }

    fn shown(etcd: &EtcdService) -> String {
        match etcd.settings() {
            Ok(all) => Vec::from_iter(all.iter().map(|(k, v)| format!("{k}={v}"))).join(" "),
            Err(why) => why,
        }
    }

    #[test]
    fn each_way_to_start_etcd_gives_the_same_settings() {
        for (settings, file) in [
            ("", "ETCD_NAME=e1\nETCD_DATA_DIR=/d$\nETCD_WAL_DIR=\n"),
            (
                "Environment=ETCD_NAME=old",
                "ETCD_NAME=e1\nETCD_DATA_DIR=/d$",
            ),
            ("", "DAEMON_ARGS='--name e1 -data-dir=/d$'"),
            (
                "ExecStart=/opt/etcd \\\n --name=e1 \\\n --data-dir /d$$",
                "",
            ),
            (
                "ExecStart=/usr/bin/docker run --name etcd --rm image /bin/etcd --name=e1 --data-dir=/d$",
                "",
            ),
            (
                r#"ExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\"${N}\"""#,
                "N=e1\nETCD_DATA_DIR=/d$",
            ),
            ("ExecStart=/opt/start", "ETCD_NAME=e1\nETCD_DATA_DIR=/d$"),
        ] {
            let found = shown(&etcd(settings, file));
            assert_eq!(found, "data-dir=/d$ name=e1", "{settings} {file}");
        }
    }

    #[test]
    fn what_the_files_leave_open_is_an_error() {
        for (settings, file, why) in [
            ("ExecStart=/opt/start", "", "hides etcd's flags"),
            (
                "ExecStart=/bin/sh -c 'etcd --name=`hostname`'",
                "",
                "a shell",
            ),
            ("Environment=ETCD_NAME=%H", "", "resolve %H"),
            ("", "# x \\\nETCD_NAME=e1", "ends with a backslash"),
            ("", "ETCD_CONFIG_FILE=/e.yaml", "/e.yaml does not exist"),
        ] {
            let found = etcd(settings, file).settings().unwrap_err();
            assert!(found.contains(why), "{found}");
        }
    }

    #[test]
    fn a_configuration_file_replaces_flags_and_variables() {
        let mut etcd = etcd(
            "WorkingDirectory=/etc\nExecStart=/bin/etcd --config-file e.yaml --data-dir=/ignored",
            "ETCD_NAME=ignored",
        );
        assert_eq!(etcd.config_path(), Some("/etc/e.yaml".into()));
        let config = "name: 'e1' # ours\r\nwal-dir:\r\nlog-outputs: [a, b]\r\n\
                      client-transport-security: {cert-file: /s}\r\n\
                      peer-transport-security: {cert-file: /p, allowed-cn: [e]}\r\n";
        etcd.config = Some(config.into());
        assert_eq!(
            shown(&etcd),
            "cert-file=/s log-outputs=a,b name=e1 peer-cert-allowed-cn=e peer-cert-file=/p"
        );
        let why = etcd.edit(&[("name", None)]).unwrap_err();
        assert_eq!(why, "its etcd reads /etc/e.yaml");
    }

    #[test]
    fn an_edit_goes_to_the_file_that_counts_or_is_refused() {
        let rename = [("name", Some("e2".to_owned()))];
        let mut two = etcd("", "ETCD_NAME=e1\n");
        two.service.files.push(EnvironmentFile {
            text: "ETCD_DEBUG=true\n".to_owned(),
            ..EnvironmentFile::default()
        });
        let (file, text) = two.edit(&rename).unwrap();
        assert_eq!((file, &*text), (&two.service.files[0], "ETCD_NAME=e2\n"));
        for (settings, file, change) in [
            ("", "ETCD_DEBUG=1\nDAEMON_ARGS=--name=e1", &rename),
            ("", "ETCD_DEBUG='open", &rename),
            ("", "ETCD_NAME=e1\n# \u{fffd}", &rename),
            (
                "Environment=ETCD_NAME=e1",
                "ETCD_DEBUG=1",
                &[("name", None)],
            ),
        ] {
            assert!(etcd(settings, file).edit(change).is_err(), "{file}");
        }
    }
}
