//! How etcd handles the certificates and CRLs that etcdha issues.

mod handshakes;
mod renew;
mod revoke;
mod sign;
