//! etcdha knows which cluster it talks to, even if the file mixes two or names only part of one.

mod file_of_two;
mod old_file;
pub(crate) mod second_cluster;
mod started_empty;
