//! Runs the step [`AddUser`].

use std::time::Duration;

use etcdha_steps::{AddUser, Outcome};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

const TIMEOUT: Duration = Duration::from_secs(60);

impl Operation for AddUser {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let name = self.name.as_str();
        let uid = self.uid.to_string();
        let gid = self.gid.to_string();
        if node.group(name)?.is_none() {
            let command = ["groupadd", "--system", "--gid", &gid, "--", name];
            tool::run(node, &command, TIMEOUT, None, progress)?;
        }
        if node.account(name)?.is_none() {
            let command = [
                ["useradd", "--system", "--no-create-home"].as_slice(),
                &["--home-dir", "/nonexistent", "--shell", "/usr/sbin/nologin"],
                &["--uid", &uid, "--gid", &gid, "--", name],
            ];
            tool::run(node, &command.concat(), TIMEOUT, None, progress)?;
        }
        let found = node
            .account(name)?
            .map(|account| (account.uid, account.gid));
        if found == Some((self.uid, self.gid)) {
            return Ok(Outcome::Plain);
        }
        Err(StepError::PreconditionFailed {
            what: format!("the user {name}"),
            expected: format!("the IDs {uid}:{gid}"),
            found: found.map_or("no such user".to_owned(), |(uid, gid)| {
                format!("{uid}:{gid}")
            }),
        })
    }
}
