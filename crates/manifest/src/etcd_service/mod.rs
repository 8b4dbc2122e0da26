//! The effective configuration of an etcd that systemd starts: its flags, its variables, or the
//! file that `--config-file` names, for which etcd ignores both.
//!
//! Invariant: a value that the files leave open is never guessed, and hides no other value.

mod config_file;
mod edit;
mod inherit;
mod release;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_model::systemd::{Service, ServiceFile, Specifiers, Unit, split_words, variables};
use serde_json::{Value, json};

use super::etcd_flags::{Kind, find, names_a_file};
use super::flags::{Flags, Program, SHELLS, escaped, file_name};
use super::pod::StaticPod;
use super::yaml;

pub(crate) use config_file::is_ignored_in_file;
pub use inherit::MEMBER_FILES;

/// Marks a value that only systemd or a shell can determine.
const UNRESOLVED: char = '\u{fffc}';

const PREFIX: &str = "ETCD_";

/// An etcd under systemd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdService {
    pub service: Service,
    /// The file at [`EtcdService::config_path`], if that exists.
    pub config: Option<ServiceFile>,
}

/// The values of etcd's flags, by name.
pub type EtcdSettings = BTreeMap<String, String>;

impl EtcdService {
    /// An etcd that has no other configuration than this file.
    pub fn of_variables(file: ServiceFile) -> Self {
        let unit = Unit::parse(["[Service]\nExecStart=etcd"]);
        let mut service = Service::of(&unit, &Specifiers::default());
        service.files.push(file);
        Self {
            service,
            config: None,
        }
    }

    /// An etcd that is started with this configuration file, and with nothing else.
    pub fn of_config_file(file: ServiceFile) -> Self {
        let unit = Unit::parse(["[Service]\nExecStart=etcd --config-file /etcd.yml"]);
        Self {
            service: Service::of(&unit, &Specifiers::default()),
            config: Some(file),
        }
    }

    /// The value of a flag in a single file, which may be a unit, variables or a configuration.
    pub fn flag_in(file: ServiceFile, flag: &str) -> Option<String> {
        let config = yaml::parse(file.text.as_bytes()).map(|tree| config_file::settings(&tree));
        let unit = Self {
            service: Service::of_files(vec![file.clone()], &Specifiers::default()),
            config: None,
        };
        let all = [
            Self::of_variables(file).settings().ok(),
            unit.settings().ok(),
            config.ok(),
        ];
        all.into_iter().find_map(|settings| settings?.remove(flag))
    }

    /// The file that `--config-file` names.
    pub fn config_path(&self) -> Option<PathBuf> {
        self.config_path_in(&self.as_started().ok()?)
    }

    fn config_path_in(&self, started: &EtcdSettings) -> Option<PathBuf> {
        let path = started.get("config-file").filter(|it| !it.is_empty())?;
        Some(self.service.working_directory.join(path))
    }

    /// Its unit, drop-ins, environment files and configuration file.
    pub fn files(&self) -> impl Iterator<Item = &ServiceFile> {
        let service = &self.service;
        service
            .unit_files
            .iter()
            .chain(&service.files)
            .chain(&self.config)
    }

    /// Returns the settings that etcd will start with, except the [unresolved](Self::unresolved) ones.
    ///
    /// # Errors
    /// Why the files determine none of them.
    pub fn settings(&self) -> Result<EtcdSettings, String> {
        let mut settings = self.all_settings()?;
        settings.retain(|_, value| !value.contains(UNRESOLVED));
        Ok(settings)
    }

    /// The flags whose values only systemd or a shell can determine.
    pub fn unresolved(&self) -> Vec<String> {
        let mut settings = self.all_settings().unwrap_or_default();
        settings.retain(|_, value| value.contains(UNRESOLVED));
        settings.into_keys().collect()
    }

    /// A static pod that runs the same etcd, with absolute paths and the host's root directory.
    ///
    /// # Errors
    /// As [`EtcdService::settings`].
    pub fn as_pod(&self) -> Result<StaticPod, String> {
        let mut settings = self.all_settings()?;
        settings.retain(|_, value| !value.is_empty());
        let default_dir = format!(
            "{}.etcd",
            settings.get("name").map_or("default", String::as_str)
        );
        settings.entry("data-dir".to_owned()).or_insert(default_dir);
        let variables = settings.into_iter().map(|(flag, mut value)| {
            if value.contains(UNRESOLVED) {
                return json!({"name": variable(&flag), "valueFrom": {"fieldRef": {}}});
            }
            if names_a_file(&flag) || flag.ends_with("-dir") {
                value = self
                    .service
                    .working_directory
                    .join(value)
                    .display()
                    .to_string();
            }
            json!({"name": variable(&flag), "value": escaped(&value)})
        });
        pod(&[], variables)
    }

    fn all_settings(&self) -> Result<EtcdSettings, String> {
        let started = self.as_started()?;
        if let Some(path) = self.config_path_in(&started) {
            return Ok(config_file::settings(&self.parse_config(&path)?));
        }
        self.reject_comment_in_urls(&started)?;
        Ok(started)
    }

    /// Unlike a shell, systemd passes a comment at the end of a line on to etcd. Such a URL would
    /// otherwise look like no URL at all.
    fn reject_comment_in_urls(&self, settings: &EtcdSettings) -> Result<(), String> {
        for (flag, value) in settings {
            if !value.contains('#') || find(flag).is_none_or(|known| known.kind != Kind::Urls) {
                continue;
            }
            let name = variable(flag);
            let sets_it = |file: &&ServiceFile| variables(&file.text).get(&name) == Some(value);
            if let Some(file) = self.service.files.iter().rfind(sets_it) {
                return Err(format!(
                    "systemd takes the comment after {name} in {} for a part of the URL; move it \
                     to a line of its own",
                    file.path.display()
                ));
            }
        }
        Ok(())
    }

    /// Parses the file that `--config-file` names, if there is such a flag.
    fn config_tree(&self) -> Result<Option<yaml::Tree>, String> {
        let path = self.config_path();
        path.map(|path| self.parse_config(&path)).transpose()
    }

    fn parse_config(&self, path: &Path) -> Result<yaml::Tree, String> {
        let shown = path.display();
        let config = self.config.as_ref();
        let config = config.ok_or_else(|| format!("its {shown} does not exist"))?;
        let tree = yaml::parse(config.text.as_bytes());
        tree.map_err(|error| format!("{shown}:{error}"))
    }

    /// The flags and variables of the process.
    fn as_started(&self) -> Result<EtcdSettings, String> {
        let service = &self.service;
        if let Some(specifier) = service.unknown_specifier
            && service.file_patterns.iter().any(|it| it.contains('%'))
        {
            return Err(format!("only systemd can resolve %{specifier} in its unit"));
        }
        let mut read_by_systemd = service.unit_files.iter().chain(&service.files);
        if let Some(file) = read_by_systemd.find(|it| it.text.is_utf16()) {
            return Err(format!(
                "{} is in UTF-16, which systemd can't read; save it as UTF-8",
                file.path.display()
            ));
        }
        if let Some(file) = service.files.iter().find(|it| it.depends_on_release()) {
            return Err(format!(
                "a comment in {} ends with a backslash, which hides the next line from some \
                 releases of systemd",
                file.path.display()
            ));
        }
        let (mut command, mut environment) = (service.command(), service.environment());
        if service.unknown_specifier.is_some() {
            for text in command.iter_mut().chain(environment.values_mut()) {
                *text = marked(text, &['%']);
            }
        }
        settings_of_process(&self.arguments(&command, &environment)?, &environment)
    }

    /// Returns true if the unit starts a script, so that only the running process shows all flags.
    pub fn is_behind_script(&self) -> bool {
        let command = self.service.command();
        !command.is_empty() && visible_arguments(&command).is_none()
    }

    fn arguments(
        &self,
        command: &[String],
        environment: &BTreeMap<String, String>,
    ) -> Result<Vec<String>, String> {
        let program = command.first().ok_or("its unit starts nothing")?;
        let of_process = || self.service.script_arguments().map(<[String]>::to_vec);
        if let Some(arguments) = visible_arguments(command).or_else(of_process) {
            return Ok(arguments);
        }
        if !environment.contains_key("ETCD_NAME") {
            return Err(format!(
                "its unit starts {program}, which hides etcd's flags"
            ));
        }
        // The script passes the variables on, and may add flags. etcd exits if a flag repeats a
        // variable, so those are certain. But the default for the data directory would be a guess.
        let is_named = environment.contains_key(&variable("data-dir"));
        Ok(Vec::from_iter(
            (!is_named).then(|| format!("--data-dir={UNRESOLVED}")),
        ))
    }
}

/// Returns the settings of an etcd that has these arguments and variables.
///
/// # Errors
/// Why they can't be determined.
pub fn settings_of_process(
    arguments: &[String],
    environment: &BTreeMap<String, String>,
) -> Result<EtcdSettings, String> {
    let variables = environment
        .iter()
        .filter(|(name, _)| name.starts_with(PREFIX));
    let pod = pod(
        arguments,
        variables.map(|(name, it)| json!({"name": name, "value": escaped(it)})),
    )?;
    let container = Program::Etcd
        .container(&pod)
        .ok_or("its unit does not start etcd")?;
    let flags = Flags::of(container, Program::Etcd.dialect());
    // Each of these may stand for any flag.
    let stray = flags.stray().map(|it| it.written.as_str());
    if flags
        .names()
        .into_iter()
        .chain(stray)
        .chain(flags.value("config-file"))
        .any(|it| it.contains(UNRESOLVED))
    {
        return Err("a shell or systemd computes its flags".to_owned());
    }
    let setting = |name: &str| Some((name.to_owned(), flags.value(name)?.to_owned()));
    Ok(flags.names().into_iter().filter_map(setting).collect())
}

/// A process as a static pod, so that one parser reads the flags of both.
fn pod(arguments: &[String], variables: impl Iterator<Item = Value>) -> Result<StaticPod, String> {
    let arguments = arguments.iter().map(|word| escaped(word));
    let command = Vec::from_iter(std::iter::once("etcd".to_owned()).chain(arguments));
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "etcd"},
        "spec": {
            "containers": [{
                "name": "etcd", "command": command, "env": Vec::from_iter(variables),
                "volumeMounts": [{"name": "root", "mountPath": "/"}],
            }],
            "volumes": [{"name": "root", "hostPath": {"path": "/"}}],
        },
    });
    let pod = StaticPod::parse(pod.to_string().as_bytes());
    pod.map_err(|_| "its settings have control characters".to_owned())
}

/// Returns the name of the variable that sets a flag.
pub(crate) fn variable(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_ascii_uppercase().replace('-', "_"))
}

/// Finds etcd's arguments in a command that may start it through a shell or in a container. Returns
/// `None` if the command starts a script.
fn visible_arguments(command: &[String]) -> Option<Vec<String>> {
    let (program, rest) = command.split_first()?;
    let name = file_name(program);
    if name == "etcd" {
        return Some(rest.to_vec());
    }
    let in_shell = SHELLS.contains(&name);
    let words = if in_shell {
        rest.iter().flat_map(|it| split_words(it)).collect()
    } else {
        rest.to_vec()
    };
    let starts_etcd = |pair: &[String]| file_name(&pair[0]) == "etcd" && pair[1].starts_with('-');
    // Releases are often installed side by side, under names such as etcd-3.5.
    let own = if name.starts_with("etcd") && !name.ends_with(".sh") {
        &words[..]
    } else {
        &words[words.windows(2).rposition(starts_etcd)? + 1..]
    };
    Some(if in_shell {
        mark_computed(own)
    } else {
        own.to_vec()
    })
}

/// Marks the arguments that a shell computes. A command substitution may span several words.
fn mark_computed(words: &[String]) -> Vec<String> {
    let is_open = |word: &&mut String| {
        word.matches('(').count() > word.matches(')').count() || word.matches('`').count() % 2 == 1
    };
    let mut joined: Vec<String> = Vec::new();
    for word in words {
        match joined.last_mut().filter(is_open) {
            Some(open) => *open += word,
            None => joined.push(word.clone()),
        }
    }
    joined
        .iter()
        .map(|word| marked(word, &['$', '`']))
        .collect()
}

fn marked(text: &str, signs: &[char]) -> String {
    text.replace(signs, &UNRESOLVED.to_string())
}
