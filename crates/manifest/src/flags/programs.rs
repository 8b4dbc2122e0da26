//! Identifies the program that a container runs, and how it parses its flags.

use super::command::{command_program, file_name};
use super::parse::{Dialect, Flags};
use crate::etcd_flags;
use crate::pod::{Container, StaticPod};

/// A program whose flags this tool knows how to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    Etcd,
    /// kube-apiserver.
    Apiserver,
}

impl Program {
    /// Recognises the program by its file name, else by the image or the container's name.
    pub fn of(container: &Container) -> Option<Self> {
        match command_program(container) {
            Some("hyperkube") => Self::in_hyperkube(container),
            Some(program) if !SHELLS_AND_WRAPPERS.contains(&program) => Self::named(program),
            _ => container
                .image
                .as_ref()
                .and_then(|image| Self::named(repository(&image.value)))
                .or_else(|| Self::named(&container.name.value)),
        }
    }

    /// Up to 1.18, hyperkube runs the Kubernetes program named by its first argument, with or
    /// without `kube-`.
    fn in_hyperkube(container: &Container) -> Option<Self> {
        let mut words = container.command.iter().chain(&container.args).skip(1);
        let first = words.find(|word| !word.value.starts_with('-'))?;
        matches!(first.value.as_str(), "apiserver" | "kube-apiserver").then_some(Self::Apiserver)
    }

    /// Its file name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::Apiserver => "kube-apiserver",
        }
    }

    fn named(name: &str) -> Option<Self> {
        match name {
            "etcd" => Some(Self::Etcd),
            "kube-apiserver" => Some(Self::Apiserver),
            _ => None,
        }
    }

    /// The first container of `pod` that runs this program.
    pub fn container(self, pod: &StaticPod) -> Option<&Container> {
        pod.containers
            .iter()
            .find(|container| Self::of(container) == Some(self))
    }

    /// Reads the flags that this program gets in `container`, also if a shell script passes them.
    pub fn flags(self, container: &Container) -> Flags<'_> {
        Flags::with_script(container, self.dialect(), self.name())
    }

    /// How it reads its flags.
    pub fn dialect(self) -> Dialect {
        match self {
            Self::Etcd => Dialect::Go {
                is_boolean: etcd_flags::is_boolean,
                variables: "ETCD_",
            },
            Self::Apiserver => Dialect::Pflag,
        }
    }
}

const SHELLS_AND_WRAPPERS: [&str; 6] = ["sh", "bash", "ash", "dash", "busybox", "tini"];

/// The last component of an image's name, without tag and digest.
fn repository(image: &str) -> &str {
    let untagged = image.split('@').next().unwrap_or(image);
    let last = file_name(untagged);
    last.split(':').next().unwrap_or(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_behind_paths_shells_and_images() {
        for (container, program) in [
            (
                "name: a, command: [/usr/local/bin/etcd]",
                Some(Program::Etcd),
            ),
            ("name: etcd, command: [sh, -c, x]", Some(Program::Etcd)),
            (
                "name: a, image: 'r:5/etcd:3.5.1@sha256:0', args: [--name=x]",
                Some(Program::Etcd),
            ),
            (
                "name: a, command: [kube-apiserver]",
                Some(Program::Apiserver),
            ),
            (
                "name: a, command: [/hyperkube, apiserver, --etcd-servers=x]",
                Some(Program::Apiserver),
            ),
            (
                "name: a, command: [/hyperkube], args: [kube-apiserver]",
                Some(Program::Apiserver),
            ),
            ("name: a, command: [/hyperkube, scheduler]", None),
            ("name: etcd, command: [/bin/backup]", None),
            ("name: a", None),
        ] {
            let text = format!(
                "{{apiVersion: v1, kind: Pod, metadata: {{}}, spec: {{containers: [{{{container}}}]}}}}"
            );
            let pod = StaticPod::parse(text.as_bytes()).unwrap();
            assert_eq!(Program::of(&pod.containers[0]), program, "{container}");
        }
    }
}
