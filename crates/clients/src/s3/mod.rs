//! A client for S3-compatible stores: puts, reads, lists and removes objects.
//!
//! Invariant: secrets never appear in an error, a log or `Debug`. Every uploaded object is compared
//! with what was sent; a failed upload leaves nothing behind, unless the process is killed.
//!
//! rusty-s3, which does no I/O, signs the requests and parses the responses. They are sent with
//! hyper and rustls, which etcd's client needs anyway.

mod access;
mod client;
mod credentials;
mod download;
mod error;
#[cfg(test)]
mod mock;
mod objects;
mod proxy;
mod retry;
pub(crate) mod transport;
mod trust;
mod upload;
mod uploads;
mod xml;

pub(crate) use access::roots;
pub use access::{AccessError, S3Access, S3Credentials, S3Settings};
pub use client::S3Client;
pub use download::Fetched;
pub use error::S3Error;
pub use objects::{ListedObject, Removal};
pub use proxy::{Proxy, ProxySettings};
