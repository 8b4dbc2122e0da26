//! How etcd handles the certificates and CRLs that etcdha issues.

mod applications;
mod handshakes;
mod renew;
mod revoke;
mod sign;
