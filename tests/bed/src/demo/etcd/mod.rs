//! The etcd demo: one member becomes three while a client writes. One file per scene.

mod all_lost;
mod cluster_file;
mod failure;
mod front_end;
mod grow;
mod history;
mod plan;
mod scenes;
mod single_member;
mod status;
mod summary;
mod verify;

pub(super) use scenes::run;
