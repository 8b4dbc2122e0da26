//! `node serve`: the agent that executes the requests of a run on another machine.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::thread;

use etcdha_engine::AgentState;
use etcdha_host::Hosts;
use etcdha_host::remote::{self, survey};
use etcdha_model::ClusterSpec;

use crate::hosts::identity;
use crate::hosts::survey::{Reader, Survey};
use crate::ssh::{MARKER, SERVES};
use crate::{Cluster, apply, cert_lifetime, collect, discover, snapshot};

/// Serves requests on stdin and stdout until the client ends.
///
/// # Errors
/// The client can't be written to.
pub fn serve() -> io::Result<()> {
    // `io::stdout` is line buffered, which would split frames at newlines.
    let mut stdout_file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    // The leading newline ends any partial line that login scripts have printed.
    writeln!(stdout_file, "\n{MARKER} {SERVES}")?;
    let handler = AgentState::default();
    remote::serve(
        io::stdin(),
        stdout_file,
        env!("CARGO_PKG_VERSION"),
        &|job| match job.name {
            survey::JOB => survey::serve_job(job, read_ahead),
            _ => handler.serve_job(job),
        },
    )
}

/// Makes the reads of a survey on this host, which has that `name` in the cluster file. A discovery has
/// no such file.
fn read_ahead(hosts: Hosts, name: &str, request: Option<(String, Survey)>) {
    let Some((file, survey)) = request else {
        return discover::read_ahead(&hosts, name);
    };
    let Ok(mut spec) = ClusterSpec::parse(&file).map(|checked| checked.spec) else {
        return;
    };
    // A member without `ssh:` is the operator's machine, and must not be taken for this one.
    for member in spec.members.iter_mut().chain(&mut spec.absent) {
        member.ssh.get_or_insert_with(|| member.name.to_string());
    }
    let spec = Cluster::new(spec, hosts).for_inspection();
    let member = spec.members.iter().find(|it| it.name.as_str() == name);
    let Some(member) = member.filter(|it| identity::ensure(&spec, [*it]).is_ok()) else {
        return;
    };
    thread::scope(|scope| {
        for reader in &survey.readers {
            scope.spawn(|| match *reader {
                Reader::Apply => apply::read_ahead(&spec, member),
                Reader::BackupFiles => snapshot::files::read_ahead(&spec),
                Reader::Renewal => drop(cert_lifetime::read_ahead(&spec, member)),
                Reader::Restore => collect::restoring::read_ahead(&spec, member),
                Reader::Upgrade => apply::read_ahead_for_upgrade(&spec, member),
            });
        }
        collect::read_ahead(&spec, member, &survey);
    });
}
