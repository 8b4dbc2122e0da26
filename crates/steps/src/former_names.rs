//! Translates the commands and flags that earlier releases have stored in receipts and units.
//!
//! The command line knows only today's names. This is the only place that knows the former ones.

use crate::{Action, Receipt};

/// What `frontend run` is called in the units and static pods that releases up to 0.4.0 have installed.
pub const INSTALLED_FRONTEND_RUN: &str = "care";

/// Each former command, today's command, and the argument with which that does the same.
const COMMANDS: [(&str, &str, Option<&str>); 17] = [
    ("alarm disarm", "etcd disarm", None),
    ("apiserver repoint", "etcd repoint", None),
    (
        "apiserver rollback",
        "etcd repoint",
        Some("--servers=previous"),
    ),
    ("certs rotate-ca", "certs rotate", Some("etcd-ca")),
    ("cluster grow", "member add", None),
    ("cluster recover", "recover", None),
    ("cluster shrink", "member remove", None),
    ("compact", "etcd compact", None),
    ("defrag", "etcd defrag", None),
    ("downgrade", "etcd downgrade", None),
    ("frontend clean", "frontend remove", Some("--this-host")),
    ("frontend install --remove", "frontend remove", None),
    ("frontend write", "render frontend", None),
    ("kubeadm update", "config upload", None),
    ("snapshot restore --cluster", "restore", None),
    ("topology move", "etcd move", None),
    ("upgrade", "etcd upgrade", None),
];

/// What has become of a flag.
#[derive(Clone, Copy)]
enum Flag {
    /// It is now written like this, which may include a value.
    Renamed(&'static str),
    /// Its value is now a positional argument.
    Operand,
    /// It is gone, together with its value.
    Dropped,
}

/// Each former flag, after today's name of its command.
const FLAGS: [(&str, &str, Flag); 37] = [
    ("bundle apply", "replace", Flag::Renamed("force")),
    ("certs csr", "expiring", Flag::Renamed("within")),
    ("certs csr", "hosts", Flag::Renamed("on=hosts")),
    ("certs csr", "replace", Flag::Renamed("force")),
    ("certs gen", "expiring", Flag::Renamed("within")),
    ("certs gen", "hosts", Flag::Renamed("on=hosts")),
    ("certs gen", "replace", Flag::Renamed("force")),
    ("certs renew", "operator", Flag::Renamed("on=operator")),
    ("certs rotate", "snapshot-dir", Flag::Renamed("snapshot")),
    ("certs sign", "expiring", Flag::Renamed("within")),
    ("certs sign", "replace", Flag::Renamed("force")),
    ("apply", "snapshot-dir", Flag::Renamed("snapshot")),
    ("etcd defrag", "always", Flag::Renamed("force")),
    ("etcd downgrade", "binary", Flag::Renamed("etcd-binary")),
    ("etcd downgrade", "snapshot-dir", Flag::Renamed("snapshot")),
    ("etcd move", "apiserver-wait", Flag::Dropped),
    ("etcd upgrade", "binary", Flag::Renamed("etcd-binary")),
    ("etcd upgrade", "snapshot-dir", Flag::Renamed("snapshot")),
    ("frontend install", "by", Flag::Renamed("as")),
    ("frontend install", "nodes", Flag::Operand),
    ("frontend remove", "as", Flag::Dropped),
    ("frontend remove", "binary", Flag::Dropped),
    ("frontend remove", "by", Flag::Dropped),
    ("frontend remove", "ca", Flag::Dropped),
    ("frontend remove", "image", Flag::Dropped),
    ("frontend remove", "nodes", Flag::Operand),
    ("member add", "to", Flag::Dropped),
    ("member remove", "stop-wait", Flag::Renamed("wait")),
    ("member remove", "to", Flag::Dropped),
    ("member replace", "stop-wait", Flag::Dropped),
    ("recover", "etcd", Flag::Renamed("etcd-binary")),
    ("render frontend", "dir", Flag::Renamed("out")),
    ("render frontend", "stdout", Flag::Renamed("out=-")),
    (
        "restore",
        "replace-living",
        Flag::Renamed("replace-running"),
    ),
    ("snapshot schedule install", "dir", Flag::Renamed("out")),
    ("snapshot schedule install", "nodes", Flag::Renamed("node")),
    ("snapshot schedule install", "print", Flag::Renamed("out=-")),
];

/// The kinds of `render frontend` that had another name.
const FRONTEND_KINDS: [(&str, &str); 2] = [("pod", "static-pod"), ("unit", "systemd")];

/// The flags of a whole cluster's restore, which `snapshot restore` has accepted and ignored.
const IGNORED_BY_MEMBER_RESTORE: [&str; 8] = [
    "cacert",
    "cert",
    "endpoints",
    "key",
    "kubeconfig",
    "timeout",
    "user",
    "wait",
];

/// The commands that have taken flags in place of a cluster file, or still do.
const WITH_CLUSTER_FLAGS: [&str; 13] = [
    "certs csr",
    "certs gen",
    "certs renew",
    "etcd move",
    "etcd repoint",
    "member add",
    "member move-leader",
    "member promote",
    "member remove",
    "member replace",
    "member update",
    "node clean",
    "recover",
];

/// Those flags. Each has a value.
const CLUSTER_FLAGS: [&str; 20] = [
    "ca-validity",
    "client-port",
    "data-dir",
    "etcd-image",
    "etcd-version",
    "extra-name",
    "key-algorithm",
    "leaf-validity",
    "member",
    "metrics-port",
    "name",
    "peer-port",
    "pki-ca-cert",
    "pki-ca-key",
    "pki-dir",
    "pki-host-dir",
    "pki-layout",
    "profile",
    "templates",
    "topology",
];

/// A stored command line in today's words.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CommandToRepeat {
    /// The command with its arguments, except those in `cluster_flags`.
    pub arguments: Vec<String>,
    /// The flags that have described the cluster, each with its value. `init` takes them all.
    pub cluster_flags: Vec<(String, String)>,
}

impl Receipt {
    /// Gives a receipt that was read from a file today's name of its command. Its file keeps its name.
    pub fn rename_former_command(&mut self) {
        if let Some((_, command, argument)) = COMMANDS.iter().find(|it| it.0 == self.plan.command) {
            self.stored_as = Some(self.file_name());
            self.plan.command = match argument {
                Some(argument) => format!("{command} {}", argument.replace('=', " ")),
                // A plan that is called `restore` is that of a rebuild on bare hosts.
                None if *command == "restore" => "restore data".to_owned(),
                None => (*command).to_owned(),
            };
        }
        let Some((former, command, argument)) =
            COMMANDS.into_iter().find(|it| self.was_run_as(it.0))
        else {
            return;
        };
        let mut added = Vec::from_iter(argument.map(str::to_owned));
        // These two commands have chosen their members themselves. `member remove` takes one name,
        // and finds any others among the targets of the run that it resumes.
        match former {
            "cluster grow" => added = self.chosen_members(),
            "cluster shrink" => added.extend(self.chosen_members().into_iter().take(1)),
            _ => {}
        }
        let (words, flag) = split_flag(former);
        if let Some(request) = &mut self.request {
            command.clone_into(&mut request.command);
            if let Some(options) = &mut request.options {
                options.retain(|name, _| Some(name.as_str()) != flag);
                for word in added {
                    match split_long(&word) {
                        Some((name, value)) => {
                            options
                                .insert(name.to_owned(), Vec::from_iter(value.map(str::to_owned)));
                        }
                        None => request.operands.push(word),
                    }
                }
                return;
            }
        }
        self.arguments
            .retain(|word| flag.is_none() || word.strip_prefix("--") != flag);
        if let Some(range) = find_command(&self.arguments, words) {
            self.arguments
                .splice(range, command.split(' ').map(str::to_owned).chain(added));
        }
    }

    /// Returns the command line that repeats this run.
    pub fn command_to_repeat(&self) -> CommandToRepeat {
        let words = match &self.request {
            Some(request) if request.options.is_some() => request.arguments(),
            _ => self.arguments.clone(),
        };
        let is_command = |command: &str| find_command(&words, command).is_some();
        let former_flag = |name: &str| {
            let is_ignored =
                IGNORED_BY_MEMBER_RESTORE.contains(&name) && is_command("snapshot restore");
            let listed = FLAGS.iter().find(|it| it.1 == name && is_command(it.0));
            listed
                .map(|it| it.2)
                .or(is_ignored.then_some(Flag::Dropped))
        };
        let has_cluster_flags = WITH_CLUSTER_FLAGS.into_iter().any(is_command);
        let mut found = CommandToRepeat::default();
        let mut roots = Vec::new();
        let mut rest = words.iter();
        while let Some(word) = rest.next() {
            if word == "--" {
                found
                    .arguments
                    .extend([word].into_iter().chain(rest).cloned());
                break;
            }
            let Some((name, inline)) = split_long(word) else {
                let kind = FRONTEND_KINDS
                    .iter()
                    .find(|it| it.0 == word && is_command("render frontend"));
                found
                    .arguments
                    .push(kind.map_or(word.as_str(), |it| it.1).to_owned());
                continue;
            };
            let mut value = || {
                inline
                    .or_else(|| rest.next().map(String::as_str))
                    .unwrap_or_default()
            };
            match former_flag(name) {
                Some(Flag::Renamed(now)) => found.arguments.push(word.replacen(name, now, 1)),
                Some(Flag::Operand) => found.arguments.push(value().to_owned()),
                Some(Flag::Dropped) => _ = value(),
                None if has_cluster_flags && CLUSTER_FLAGS.contains(&name) => {
                    found
                        .cluster_flags
                        .push((name.to_owned(), value().to_owned()));
                }
                None if name == "member-root" => roots.push((name.to_owned(), value().to_owned())),
                None => found.arguments.push(word.clone()),
            }
        }
        // Every command takes `--member-root`, but it may be about a node that only `--member` names.
        if found.cluster_flags.is_empty() {
            let end = found
                .arguments
                .iter()
                .position(|it| it == "--")
                .unwrap_or(found.arguments.len());
            let flags = roots
                .iter()
                .map(|(name, value)| format!("--{name}={value}"));
            found.arguments.splice(end..end, flags);
        } else {
            found.cluster_flags.extend(roots);
        }
        found
    }

    /// Returns true if the run was started with this command, which may end with a flag.
    fn was_run_as(&self, command: &str) -> bool {
        let (words, flag) = split_flag(command);
        let is_typed = |flag| {
            self.arguments
                .iter()
                .any(|it| it.strip_prefix("--") == Some(flag))
        };
        match &self.request {
            Some(request) if request.options.is_some() => {
                request.command == words && flag.is_none_or(|flag| request.has_option(flag))
            }
            _ => find_command(&self.arguments, words).is_some() && flag.is_none_or(is_typed),
        }
    }

    /// Returns the members that the run has added or removed. In 0.1.0, only its steps name them.
    fn chosen_members(&self) -> Vec<String> {
        if let Some(request) = self.request.as_ref().filter(|it| !it.targets.is_empty()) {
            return request.targets.clone();
        }
        let mut names = Vec::new();
        for step in &self.plan.steps {
            let name = match &step.action {
                Action::Promote(promote) => promote.member.name.as_str(),
                Action::RemoveMember(remove) => remove.name.as_str(),
                // If only a restart was left, adding a member that votes performs it.
                Action::RestartMember(_) | Action::RetireMember(_) if names.is_empty() => {
                    step.on.name()
                }
                _ => continue,
            };
            names.push(name.to_owned());
        }
        names
    }
}

/// Splits `snapshot restore --cluster` into the command's words and the name of the flag.
fn split_flag(command: &str) -> (&str, Option<&str>) {
    command
        .split_once(" --")
        .map_or((command, None), |(words, flag)| (words, Some(flag)))
}

/// Splits `--name=value` or `--name`. Returns `None` for any other word.
fn split_long(word: &str) -> Option<(&str, Option<&str>)> {
    let flag = word.strip_prefix("--")?;
    Some(
        flag.split_once('=')
            .map_or((flag, None), |(name, value)| (name, Some(value))),
    )
}

/// Returns where the command line names this command. Only global flags and their values can come
/// before it, so `etcd upgrade` is not taken for `upgrade`.
fn find_command(words: &[String], command: &str) -> Option<std::ops::Range<usize>> {
    let length = command.split(' ').count();
    let start = words
        .windows(length)
        .position(|it| it.join(" ") == command)?;
    let is_flag = |index: usize| words[index].starts_with('-');
    let is_value = |index: usize| {
        index > 0
            && [
                "-c",
                "-f",
                "-o",
                "-w",
                "--config",
                "--output",
                "--write-out",
                "--color",
                "--ssh-timeout",
                "--member-root",
            ]
            .contains(&words[index - 1].as_str())
    };
    let is_first = !is_value(start) && (0..start).all(|index| is_flag(index) || is_value(index));
    is_first.then_some(start..start + length)
}
