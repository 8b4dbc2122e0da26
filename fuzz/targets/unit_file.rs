//! Fuzzes a unit and its environment file, which a line `---` separates.

use etcdha_manifest::EtcdService;
use etcdha_manifest::bootstrap::{Bootstrap, joining_service};
use etcdha_model::systemd::{EnvironmentFile, Service, Specifiers, Unit};

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    let (unit, file) = text.split_once("\n---\n").unwrap_or((text, ""));
    let mut etcd = EtcdService {
        service: Service::of(&Unit::parse([unit]), &Specifiers::default()),
        config: Some(file.into()),
    };
    etcd.service.files.push(EnvironmentFile {
        text: file.to_owned(),
        ..EnvironmentFile::default()
    });
    if let Ok((_, after)) = joining_service(&etcd) {
        etcd.service.files[0].text = after;
        assert_eq!(Bootstrap::of_service(&etcd), Bootstrap::NeedsOthers);
    }
}
