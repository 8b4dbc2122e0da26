//! What a backup needs from the hosts of its cluster, and from the machine that saves it.

use std::collections::BTreeMap;
use std::fmt::Debug;

use etcdha_formats::snapshot::RecordedSignature;
use etcdha_formats::snapshot::packing::Recipient;
use etcdha_formats::snapshot::saved_files::SavedFiles;
use etcdha_inventory::EtcdSetup;
use etcdha_model::etcd::{MemberInfo, MemberView};

/// The beginning of each name in [`HostReader::files_in_use`] that stands for the contents of a
/// file.
pub const FILE_PREFIX: &str = "file ";

/// Reads hosts. Each method may block.
pub trait HostReader: Debug + Send + Sync {
    /// Collects the files for a rebuild, each encrypted for the recipients.
    fn collect_files(&self, members: &[MemberInfo], recipients: &[Recipient]) -> SavedFiles;

    /// Signs the statement of a record with each CA of these members whose key can be used.
    fn sign(&self, members: &[MemberInfo], statement: &str) -> Vec<RecordedSignature>;

    /// Returns a digest for each of those files, and for each CA, by a name for the operator.
    fn files_in_use(&self) -> BTreeMap<String, String>;

    /// Returns how the member on this machine is set up, if that can be read.
    fn local_member(&self) -> Option<EtcdSetup>;

    /// Returns true if this machine has the address of one of the members.
    fn has_address_of(&self, members: &[MemberView]) -> bool;
}
