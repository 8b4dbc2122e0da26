//! Checks with the real kubeadm what etcdha writes for it, and what etcdha leaves on its hosts.

mod config;
mod discover;
mod grown;
mod master;
mod uploaded;
