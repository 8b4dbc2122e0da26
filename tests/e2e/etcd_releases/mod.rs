//! Differences between etcd releases, tested against the real binaries.

mod fixture;
mod many_keys;
mod password;
mod prepared_log;
mod promotions;
mod quorum_of_3_4;
