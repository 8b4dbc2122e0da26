//! How each step is run and undone. The files have the names of those in the crate `steps`, which
//! define the steps and say what they are for.

mod add_learner;
mod add_user;
mod allow_kubelet_access;
mod apply_addon;
mod backup;
mod bootstrap_kubelet;
mod change_component;
mod change_kernel;
mod chown_files;
mod clean_frontend;
mod compact;
mod copy_crl;
mod copy_from_master;
mod copy_secret;
mod cross_certificates;
mod defragment;
mod delete_node;
mod delete_records;
mod delete_secrets;
mod delete_tokens;
mod disarm;
mod drain_node;
mod edit_kube_proxy;
mod enable_downgrade;
mod enable_unit;
mod encrypt_secrets;
mod expectation;
mod fetch_release;
mod first_segment;
mod first_snapshot;
mod force_raft_snapshot;
mod import_images;
mod install_ca;
mod install_files;
mod install_key;
mod install_program;
mod install_release;
mod install_service;
mod issuing;
mod join_with_token;
mod keep_directory;
mod kube_proxy;
mod kubeadm_files;
mod kubeadm_init;
mod kubeadm_join;
mod kubeadm_reset;
mod kubeadm_upgrade;
mod kubeadm_write;
mod learner_restart;
mod leave_service;
mod make_ca;
mod make_leaves;
mod make_requests;
mod mark_master;
mod member_list;
mod move_leader;
mod package_manager;
mod packaged;
mod place_certificates;
mod prepare_data_dir;
mod promote;
mod publish_frontend;
pub(crate) mod pull_image;
mod put_files;
mod record_removal;
mod record_rotation;
mod record_settings;
mod refill_tokens;
mod relayed_restart;
mod release_leadership;
mod reload_service;
mod remove_dir;
mod remove_file;
mod remove_member;
mod remove_segments;
mod remove_snapshot;
mod remove_upload;
mod replace_address;
mod replace_certificates;
mod replace_manifest;
mod repoint_apiserver;
mod restart_kubelet;
pub(crate) mod restart_member;
mod restart_older_pods;
mod restart_program;
pub(super) mod restore_data_dir;
mod restore_keys;
mod restore_labels;
mod restore_mark;
mod restore_objects;
mod resume_program;
mod retire_cas;
mod retire_member;
mod retired_keys;
mod revive_service;
mod rewrite_encrypted;
mod set_cluster_info_ca;
mod set_config_map_server;
mod set_drained;
mod set_kernel;
mod set_kubeadm_state;
mod set_server;
mod set_service;
mod sign_request;
mod spread_dns;
mod stage_data;
mod start_pod;
mod start_service;
mod static_pod;
mod stop_etcd;
mod stop_pod;
mod stop_service;
mod store_ca;
mod store_removal;
mod swap_data;
mod tool;
mod undo_pairs;
mod update_kubeadm_config;
mod update_member;
mod verify_keys;
mod verify_members;
mod verify_no_writes;
mod verify_one_owner;
mod verify_restored;
mod verify_served;
mod verify_trust;
mod verify_write_through;
mod wait_api;
mod wait_apiserver;
mod wait_caught_up;
mod wait_cluster_version;
mod wait_component;
mod wait_frontend;
mod wait_lease;
mod wait_peer_port;
mod wait_published;
mod wait_restarted;
mod wait_restored;
mod wait_started;
mod wait_stopped;
mod wait_tls;
mod wait_tokens;
mod wait_tried;
mod write_crl;
mod write_file;

#[cfg(test)]
mod certificate_tests;

use etcdha_steps::{Action, Outcome, with_parameters};
pub use kubeadm_files::{is_left_empty, is_lost};
pub use record_rotation::recorded_authority;
pub use restore_objects::ObjectWriter;
pub use static_pod::{etcd_failure, logged_by_pod};
pub use store_ca::{kept_key_suffix, kept_path};
pub use swap_data::{undone_path, writes_since};
pub use wait_published::wait_until_published;

use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

/// The behaviour of a step.
trait Operation {
    /// Executes the step. Must be idempotent: a killed run may have done the work without recording
    /// it.
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError>;

    /// Undoes the step; harmless if there is nothing to undo.
    async fn undo(
        &self,
        _context: &Context,
        _on: &str,
        _outcome: &Outcome,
    ) -> Result<(), StepError> {
        Ok(())
    }
}

/// Runs an action on the node `on`.
pub(crate) async fn run(
    action: &Action,
    context: &mut Context,
    on: &str,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    with_parameters!(action, step => step.run(context, on, progress).await)
}

/// Undoes an action that has ended with `outcome`.
pub(crate) async fn undo(
    action: &Action,
    context: &Context,
    on: &str,
    outcome: &Outcome,
) -> Result<(), StepError> {
    with_parameters!(action, step => step.undo(context, on, outcome).await)
}
