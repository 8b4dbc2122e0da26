//! The files that the flags of an etcd member name.

use std::path::Path;

use super::{FileKind, Need, NeededFile, NeededFiles, Sharing, Trust};
use crate::EtcdSetup;
use crate::certificate_files::ETCD;

impl NeededFiles {
    pub fn add_member(&mut self, setup: &EtcdSetup) {
        let required = |path: &Path, flag: &str, kind, trust| {
            let mut file = NeededFile::named_by(path, ETCD, flag, kind);
            file.trust = trust;
            // etcd reads its own pair again for each connection.
            file.usage.needs_restart = file.kind == FileKind::Authority;
            file.usage.need = Need::Content;
            file.usage.sharing = Sharing::Issued;
            file
        };
        for (prefix, trust) in [("", Trust::Etcd), ("peer-", Trust::EtcdPeers)] {
            let flag = format!("{prefix}trusted-ca-file");
            let authority = setup.file(&flag);
            let trust = authority.map(|_| trust);
            self.files
                .extend(authority.map(|path| required(path, &flag, FileKind::Authority, trust)));
            // The member's certificate as a client is verified by others, maybe with another CA.
            for (role, trust) in [("", trust), ("client-", None)] {
                let [certificate, key] =
                    ["cert", "key"].map(|it| format!("{prefix}{role}{it}-file"));
                let public = setup.file(&certificate);
                if let Some(path) = public {
                    self.push(required(path, &certificate, FileKind::Certificate, trust));
                }
                if let Some(path) = setup.file(&key) {
                    let kind = FileKind::PrivateKey(public.unwrap_or(path).to_owned());
                    self.push(required(path, &key, kind, None));
                }
            }
        }
        for path in setup.shared_files() {
            let mut file = required(&path, "", FileKind::CommonSettings, None);
            file.usage.needs_restart = setup.revocation_lists().all(|list| list != path);
            file.usage.sharing = Sharing::Same;
            self.push(file);
        }
    }
}
