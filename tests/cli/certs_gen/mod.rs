//! `certs gen` and `certs renew`, checked with openssl and Debian's cfssl.

mod adoption;
mod algorithms;
mod clients;
mod distribution;
mod foreign;
mod killed;
mod leaves;
mod lifetimes;
mod owners;
mod renew;
mod second_run;
mod templates;
