//! Clients of the servers that etcdha talks to: etcd, kube-apiserver, and S3-compatible stores.

pub mod apiserver;
pub mod etcd;
pub mod s3;
