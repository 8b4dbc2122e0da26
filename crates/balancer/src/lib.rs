//! The front end on one node: the kernel's load balancing table, and the loop that maintains it.

pub mod controller;
pub mod dataplane;
