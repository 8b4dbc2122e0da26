//! Runs the real binary in a scrubbed environment and compares what a person or a script sees.

#![expect(clippy::unwrap_used, reason = "a helper that fails, fails its test")]

mod apiserver;
mod bundle;
mod certs_check;
mod certs_gen;
mod certs_offline;
mod certs_revoke;
mod certs_show;
mod cfssl;
mod config;
mod docs;
mod doctor;
mod documents;
mod etcd_releases;
mod frontend;
mod frontend_proxies;
mod harness;
mod host_commands;
mod host_identity;
mod host_links;
mod init;
mod init_hosts;
mod kubeadm;
mod manifest;
mod manifest_vs_etcd;
mod old_paths;
mod openssl;
mod packages;
mod released;
mod resume;
mod root;
mod secrets;
mod snapshot_damage;
mod snapshot_drill;
mod snapshot_others;
mod snapshot_packed;
mod snapshot_prune;
mod snapshot_read;
mod snapshot_restore;
mod snapshot_schedule;
mod ssh_logins;
mod suggestions;
mod systemd;
mod undo;
