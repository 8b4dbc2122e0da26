use std::fs;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Mutex;

use etcdha_host::remote::{self, IDLE_TIMEOUT, JobResult, Link, Target};
use etcdha_host::{Host, files, locked};
use etcdha_steps::{FileExpectation, WriteFile};

use super::*;
use crate::AgentState;
use crate::engine::Executor;

/// Counts the steps that an agent has run. It ends the connection instead of answering the first
/// `lost` of them.
#[derive(Default)]
struct Steps {
    lost: usize,
    count: Mutex<usize>,
}

fn link(steps: &Arc<Steps>) -> Link {
    let (client_end, agent_end) = UnixStream::pair().unwrap();
    let steps = Arc::clone(steps);
    thread::spawn(move || {
        let agent = AgentState::default();
        let handler = |job: &Job<'_>| -> JobResult {
            let result = agent.serve_job(job);
            let mut count = locked(&steps.count);
            *count += 1;
            if *count <= steps.lost {
                agent_end.shutdown(std::net::Shutdown::Both).unwrap();
            }
            result
        };
        remote::serve(agent_end.try_clone().unwrap(), &agent_end, "", &handler)
    });
    Link::begin(client_end.try_clone().unwrap(), client_end, IDLE_TIMEOUT).unwrap()
}

fn context(steps: &Arc<Steps>, dir: &Path) -> Context {
    let target = Target {
        name: "m1".into(),
        ..Target::default()
    };
    let again = Arc::clone(steps);
    let reconnect = Box::new(move || Ok(link(&again)));
    Context {
        nodes: vec![Node {
            name: "m1".parse().unwrap(),
            host: Host::Ssh(RemoteHost::new(target, Ok(link(steps)), Some(reconnect))),
        }],
        backup_dir: dir.join("backups"),
        ..Context::default()
    }
}

fn write(path: PathBuf, contents: &str) -> Step {
    let file = WriteFile {
        what: "a file".into(),
        path,
        mode: 0o600,
        contents: contents.into(),
        expect: FileExpectation::Absent,
        starts: None,
    };
    let on = etcdha_steps::Target::Node("m1".into());
    Step::new(on, Action::WriteFile(file))
}

#[tokio::test]
async fn a_step_is_one_call_unless_it_would_lose_its_contents_on_the_way() {
    for (contents, calls) in [("text", 1), ("password=hush", 0)] {
        let (steps, dir) = (Arc::default(), tempfile::tempdir().unwrap());
        let (mut context, path) = (context(&steps, dir.path()), dir.path().join("a"));
        let step = write(path.clone(), contents);
        let outcome = context.execute(&step, &drop).await.unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), contents);
        assert_eq!(*locked(&steps.count), calls);
        context.undo(&step, &outcome).await.unwrap();
        assert!(!path.exists());
    }
}

#[tokio::test]
async fn errors_read_the_same_as_those_of_single_calls() {
    let dir = tempfile::tempdir().unwrap();
    let mut context = context(&Arc::default(), dir.path());
    files::write_atomic(dir.path().join("a"), b"another text", 0o600).unwrap();
    for name in ["a", "a/b", ""] {
        let step = write(dir.path().join(name), "text");
        let on_host = context.execute(&step, &drop).await.unwrap_err();
        let here = operations::run(&step.action, &mut context, "m1", &drop).await;
        assert_eq!(format!("{on_host:?}"), format!("{:?}", here.unwrap_err()));
    }
}

#[tokio::test]
async fn a_step_whose_answer_was_lost_is_repeated_and_can_be_undone() {
    let steps = Arc::new(Steps {
        lost: 1,
        ..Steps::default()
    });
    let dir = tempfile::tempdir().unwrap();
    let (mut context, path) = (context(&steps, dir.path()), dir.path().join("a"));
    let step = write(path.clone(), "text");
    let outcome = context.execute(&step, &drop).await.unwrap();
    assert_eq!((*locked(&steps.count), path.exists()), (2, true));
    context.undo(&step, &outcome).await.unwrap();
    assert!(!path.exists());
}
