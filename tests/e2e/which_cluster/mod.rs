//! etcdha knows which cluster it talks to: files that mix two, and files that know half of one.

mod file_of_two;
mod old_file;
mod started_empty;
