//! Fuzzes the cluster file parser. An accepted file must round-trip through `render`.

use etcdha_model::ClusterSpec;

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    match ClusterSpec::parse(text) {
        Ok(checked) => {
            let rendered = checked.spec.render();
            let again = ClusterSpec::parse(&rendered).map(|checked| checked.spec);
            assert_eq!(again, Ok(checked.spec), "{rendered}");
        }
        Err(error) => assert!(!error.mistakes.is_empty()),
    }
}
