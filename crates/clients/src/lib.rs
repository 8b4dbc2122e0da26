//! Clients of the servers that etcdha talks to: etcd, kube-apiserver, container runtimes,
//! S3-compatible stores, and web servers.

pub mod apiserver;
pub mod container_runtime;
pub mod download;
pub mod etcd;
pub mod s3;
