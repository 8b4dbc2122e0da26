//! What a renewal and a rotation do for the applications that have a certificate from etcdha.
//!
//! etcdha changes only the copy on the operator's machine. An application goes on with its earlier
//! certificate until a person gives it the new one. So that one is kept, and is revoked together with
//! its successor.

use std::path::{Path, PathBuf};

use etcdha_inventory::certificate_files::{Application, CertificateFiles};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_steps::certificate_file::pem;
use etcdha_steps::{Action, FileExpectation, Step, Target, WriteFile};

/// The directory for the earlier certificates of an application whose present one is at `cert`.
pub fn replaced_directory(cert: &Path) -> PathBuf {
    cert.with_file_name("replaced")
}

/// Returns the step that keeps a certificate before the file `cert` gets another one.
pub fn keep_replaced(cert: &Path, old: &CertificateFacts) -> Step {
    let path = replaced_directory(cert).join(format!("{}.crt", old.serial));
    let write = WriteFile {
        what: path.display().to_string(),
        path,
        mode: 0o644,
        contents: pem(std::slice::from_ref(old)).into(),
        expect: FileExpectation::Absent,
        starts: None,
    };
    Step::new(Target::Operator, Action::WriteFile(write))
}

/// Returns the sentence that asks for an application's new files to be handed over.
pub fn handover(name: &str, cert: &Path) -> String {
    let directory = cert.parent().unwrap_or(cert).display();
    format!("Give the application {name} its new files from {directory}.")
}

/// Returns that sentence for each application that the members accept.
pub fn handovers(stored: &CertificateFiles) -> Vec<String> {
    let sentence = |Application { name, cert, .. }: &Application| handover(name, cert);
    stored.accepted_applications().map(sentence).collect()
}
