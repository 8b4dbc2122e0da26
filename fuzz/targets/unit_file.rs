//! Fuzzes a unit and its environment file, which a line `---` separates.

use etcdha_manifest::EtcdService;
use etcdha_manifest::bootstrap::{Bootstrap, joining_service};
use etcdha_model::systemd::{Service, ServiceFile, Specifiers};

pub(crate) fn run(bytes: &[u8]) {
let text = crate::text(bytes);
let (unit, file) = text.split_once("\n---\n").unwrap_or((text, ""));
let files = [("unit", unit), ("variables", file), ("config", file)];
let mut files = files.map(|(path, text)| ServiceFile { path: path.into(), mode: 0, text: text.into() });
let etcd = service(files.clone());
drop(etcd.as_pod());
if let Ok((edited, after)) = joining_service(&etcd) {
for file in files.iter_mut().filter(|it| it.path == edited.path) { file.text = file.text.edited(&after); }
assert_eq!(Bootstrap::of_service(&service(files)), Bootstrap::NeedsOthers);
}
}

fn service([unit, variables, config]: [ServiceFile; 3]) -> EtcdService {
let mut service = Service::of_files(vec![unit], &Specifiers::default());
service.files.push(variables);
EtcdService { service, config: Some(config) }
}
