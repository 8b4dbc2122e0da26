//! What a host shows of a static pod: its processes, its logs, and the kubelet's directories.
//!
//! The kubelet names a static pod `NAME-NODE`, gives each version of its manifest a UID without
//! dashes, and logs to `/var/log/pods/NAMESPACE_NAME-NODE_UID/CONTAINER/N.log`. If that directory
//! is elsewhere or can't be read, nothing is found and the pod is left to the kubelet. A host that
//! can't be reached is an error.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::{Node, Process, pod_log};
use etcdha_host::stat;
use etcdha_manifest::pod::{Container, StaticPod};
use etcdha_model::EtcdVersion;

pub(in crate::operations) const ETCD: &str = "etcd";
pub(in crate::operations) const APISERVER: &str = "kube-apiserver";

pub(super) const MANIFESTS: &str = "/etc/kubernetes/manifests";
const LOGS: &str = "/var/log/pods";
const KUBELET_PODS: &str = "/var/lib/kubelet/pods";

/// After this time, the kubelet forgets that it has restarted a container. So does a new kubelet.
const BACK_OFF_MEMORY_SECONDS: u64 = 600;

/// Enough for the time at the start of a log, and for the arguments that etcd logs there.
const HEAD_BYTES: usize = 16 * 1024;

/// The static pod of one manifest.
pub(super) struct Pod<'a> {
    pub(super) node: &'a Node,
    pub(super) path: PathBuf,
    /// The file name of what its main container runs.
    pub(super) program: String,
    pub(super) name: String,
    pub(super) container: String,
    /// The release of etcd that its process was seen to run.
    pub(super) release: Option<EtcdVersion>,
    /// The arguments of its process, if the manifest determines them. Programs other than etcd and
    /// kube-apiserver may fork or rewrite theirs.
    arguments: Option<Vec<String>>,
    /// The name prefix of its log directories.
    prefix: String,
    /// The prefixes of other pods that match too, as `etcd-events` does for `etcd`.
    longer: Vec<String>,
}

/// A pod of that name that the kubelet has started at some time.
pub(super) struct Instance {
    uid: String,
    logs: PathBuf,
}

impl<'a> Pod<'a> {
    /// The pod of the manifest at `path`, if there is one.
    pub(super) fn read(node: &'a Node, path: &Path) -> Result<Option<Self>, FileError> {
        manifest_at(node, path)?.map_or(Ok(None), |text| Self::of(node, path, &text))
    }

    /// The pod of a manifest that is or was at `path`.
    pub(super) fn of(node: &'a Node, path: &Path, text: &[u8]) -> Result<Option<Self>, FileError> {
        let (Some(mut pod), Some(directory)) = (Self::parse(node, path, text), path.parent())
        else {
            return Ok(None);
        };
        let Some(names) = readable(node.manifests(directory).map(Some))? else {
            return Ok(None);
        };
        for name in names {
            let text = readable(node.read(&directory.join(name)))?;
            let other = text.and_then(|text| Some(log_prefix(&StaticPod::parse(&text).ok()?)));
            let is_longer = |it: &String| *it != pod.prefix && it.starts_with(&pod.prefix);
            pod.longer.extend(other.filter(is_longer));
        }
        Ok(Some(pod))
    }

    fn parse(node: &'a Node, path: &Path, text: &[u8]) -> Option<Self> {
        let parsed = StaticPod::parse(text).ok()?;
        let known = parsed.containers.iter().find_map(|container| {
            let mut known = [ETCD, APISERVER].into_iter();
            let is_it = |it: &&str| command(container) == Some(it) || container.name.value == *it;
            Some((container, known.find(is_it)?))
        });
        let (container, program) = known.or_else(|| {
            let first = parsed.containers.first()?;
            Some((first, command(first).unwrap_or(&first.name.value)))
        })?;
        let words = container.command.iter().chain(&container.args).skip(1);
        let words: Vec<_> = words.map(|word| word.value.clone()).collect();
        // The kubelet expands `$(NAME)` and `$$`.
        let is_literal = known.is_some()
            && command(container) == Some(program)
            && !words.iter().any(|word| word.contains('$'));
        Some(Self {
            node,
            path: path.to_owned(),
            program: program.to_owned(),
            name: parsed.name().to_owned(),
            container: container.name.value.clone(),
            release: None,
            arguments: is_literal.then_some(words),
            longer: Vec::new(),
            prefix: log_prefix(&parsed),
        })
    }

    /// The same pod, whose etcd may have been seen to run a release.
    pub(super) fn running(self, release: Option<&EtcdVersion>) -> Self {
        Self {
            release: release.cloned(),
            ..self
        }
    }

    pub(super) fn instances(&self) -> Result<Vec<Instance>, FileError> {
        let names = readable(files::list(self.node.path(LOGS)))?;
        let instance = |name: &String| {
            let (_, uid) = name.strip_prefix(&self.prefix)?.rsplit_once('_')?;
            let is_other = self.longer.iter().any(|other| name.starts_with(other));
            (!is_other && !uid.contains('-')).then(|| Instance {
                uid: uid.to_owned(),
                logs: Path::new(LOGS).join(name),
            })
        };
        Ok(names.iter().filter_map(instance).collect())
    }

    /// The processes of its container, whichever version of the manifest started them.
    pub(super) fn processes(&self) -> Result<Vec<Process>, FileError> {
        let instances = self.instances()?;
        if instances.is_empty() {
            return Ok(Vec::new());
        }
        let mut found = self.node.processes(&self.program)?;
        found.retain(|process| {
            process.container.as_ref().is_some_and(|container| {
                container.name == self.container
                    && instances.iter().any(|it| it.uid == container.pod_uid)
            })
        });
        Ok(found)
    }

    /// False for a root directory that is mounted without its `/proc`.
    pub(super) fn shows_processes(&self) -> Result<bool, FileError> {
        Ok(self.node.host.can_run() || readable(stat::exists(self.node.path("/proc/1")))?)
    }

    /// Its processes whose arguments differ from the manifest's.
    pub(super) fn outdated(&self) -> Result<Vec<Process>, FileError> {
        let mut found = self.processes()?;
        found.retain(|process| self.is_outdated(process));
        Ok(found)
    }

    fn is_outdated(&self, process: &Process) -> bool {
        self.differs_from(&process.argv)
    }

    /// Returns true if this command line is known not to be the manifest's.
    fn differs_from(&self, argv: &[String]) -> bool {
        let wanted = self.arguments.as_deref();
        wanted.is_some_and(|wanted| argv.get(1..) != Some(wanted))
    }

    /// When the manifest was written, by the host's clock.
    pub(super) fn written(&self) -> Result<Option<SystemTime>, FileError> {
        readable(self.node.modified(&self.path))
    }

    /// True once the kubelet has acted on the manifest. The pod may be pulling its image, or
    /// crashing.
    pub(super) fn has_appeared(&self) -> Result<bool, FileError> {
        Ok(self.has_new_instance()?
            || self.processes()?.iter().any(|it| !self.is_outdated(it))
            || !self.logs()?.is_empty())
    }

    /// True if the kubelet has made a directory for its logs since the manifest was written.
    pub(super) fn has_new_instance(&self) -> Result<bool, FileError> {
        let written = self.written()?;
        for instance in self.instances()? {
            if readable(self.node.modified(&instance.logs))? >= written {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// True while the kubelet keeps the directory of a pod of this name. A working kubelet removes
    /// it within seconds of the pod's end.
    pub(super) fn lingers(&self) -> Result<bool, FileError> {
        Ok(!self.kept_instances()?.is_empty())
    }

    fn kept_instances(&self) -> Result<Vec<Instance>, FileError> {
        let mut kept = Vec::new();
        for instance in self.instances()? {
            let directory = self.node.path(Path::new(KUBELET_PODS).join(&instance.uid));
            if readable(stat::exists(directory))? {
                kept.push(instance);
            }
        }
        Ok(kept)
    }

    /// True if its container has no process, and the kubelet is soon going to start one.
    pub(super) fn is_about_to_start(&self) -> Result<bool, FileError> {
        match &self.kept_instances()?[..] {
            [instance] if self.shows_processes()? && self.processes()?.is_empty() => {
                self.has_short_back_off(instance)
            }
            _ => Ok(false),
        }
    }

    /// True if the kubelet would start this process's container again at once. Otherwise it may wait
    /// for minutes, because it has restarted that container recently.
    pub(super) fn restarts_soon(&self, process: &Process) -> Result<bool, FileError> {
        let kubelets = self.node.processes("kubelet")?;
        let is_kubelet_newer =
            |it: &Process| it.container.is_none() && it.started > process.started;
        if kubelets.iter().any(is_kubelet_newer)
            || process
                .age_seconds
                .is_some_and(|age| age > BACK_OFF_MEMORY_SECONDS)
        {
            return Ok(true);
        }
        let Some(container) = &process.container else {
            return Ok(false);
        };
        let mut instances = self.instances()?.into_iter();
        let instance = instances.find(|it| it.uid == container.pod_uid);
        instance.map_or(Ok(false), |it| self.has_short_back_off(&it))
    }

    /// The logs are numbered by restart. A controller manager or a scheduler may wait for up to 20 s,
    /// since another master's takes over, and a new pod can take as long.
    fn has_short_back_off(&self, instance: &Instance) -> Result<bool, FileError> {
        let logs = self.node.path(instance.logs.join(&self.container));
        let is_elected = ["kube-controller-manager", "kube-scheduler"].contains(&&*self.program);
        let harmless = &["0.log", "1.log", "2.log"][..if is_elected { 3 } else { 1 }];
        let logs = readable(files::list(logs))?;
        Ok(!logs.is_empty() && logs.iter().all(|log| harmless.contains(&log.as_str())))
    }

    /// When the kubelet has last removed or made the directory of any pod, by the host's clock.
    pub(super) fn last_cleanup(&self) -> Result<Option<SystemTime>, FileError> {
        readable(self.node.modified(Path::new(KUBELET_PODS)))
    }

    /// The logs of containers that started since the manifest was written, newest first.
    pub(super) fn logs(&self) -> Result<Vec<PathBuf>, FileError> {
        self.logs_of(self.instances()?)
    }

    /// Like [`Pod::logs`], but only of the pod that the kubelet has made last. It may have started an
    /// old pod or its container after the manifest was written.
    pub(super) fn logs_of_new_pod(&self) -> Result<Vec<PathBuf>, FileError> {
        let written = self.written()?;
        let mut new = Vec::new();
        for instance in self.instances()? {
            let made = readable(self.node.modified(&instance.logs))?;
            if made >= written {
                new.push((made, instance));
            }
        }
        let last = new.into_iter().max_by_key(|(made, _)| *made);
        self.logs_of(Vec::from_iter(last.map(|(_, instance)| instance)))
    }

    /// The kubelet may start an old pod's container once more after the manifest was written. So a pod
    /// that has logged other arguments than the manifest's is left out, however new its log is.
    fn logs_of(&self, instances: Vec<Instance>) -> Result<Vec<PathBuf>, FileError> {
        let (written, mut found) = (self.written()?, Vec::new());
        for instance in instances {
            let directory = instance.logs.join(&self.container);
            let mut own = Vec::new();
            let mut runs_other_arguments = false;
            let names = readable(files::list(self.node.path(&directory)))?;
            for name in names.iter().filter(|name| name.ends_with(".log")) {
                let path = directory.join(name);
                let head = readable(files::read_part(self.node.path(&path), 0, HEAD_BYTES))?;
                let head = String::from_utf8_lossy(&head);
                runs_other_arguments |=
                    pod_log::arguments(&head).is_some_and(|it| self.differs_from(&it));
                let began = pod_log::start_time(&head);
                if began.is_some() && began >= written {
                    own.push((began, path));
                }
            }
            if !runs_other_arguments {
                found.append(&mut own);
            }
        }
        found.sort();
        Ok(found.into_iter().rev().map(|(_, path)| path).collect())
    }
}

/// Takes a file that can't be read for an empty one, unless its host can't be reached.
fn readable<T: Default>(result: Result<T, FileError>) -> Result<T, FileError> {
    match result {
        Err(error) if error.source.kind() != ErrorKind::NotConnected => Ok(T::default()),
        result => result,
    }
}

/// Reads a file if the kubelet takes it for a manifest. A copy elsewhere starts no pod.
pub(super) fn manifest_at(node: &Node, path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    if path.parent() != Some(Path::new(MANIFESTS)) {
        return Ok(None);
    }
    files::read_optional(node.path(path))
}

fn command(container: &Container) -> Option<&str> {
    container.command.first()?.value.rsplit('/').next()
}

fn log_prefix(pod: &StaticPod) -> String {
    let namespace = pod.namespace.as_ref().map_or("default", |it| &it.value);
    format!("{namespace}_{}-", pod.name())
}
