//! Growing a running cluster: `etcdha member add` against real etcd, while a writer records writes.

mod catching_up;
mod disconnected;
pub(crate) mod external;
mod grow;
pub(crate) mod hosts;
mod killed;
mod leader_lost;
mod learner_lost;
mod never_starts;
mod promote;
mod readded;
pub(crate) mod refusals;
pub(crate) mod run;
pub(crate) mod services;
mod undo;
