//! Fuzzes the front end file parser. An accepted file must round-trip through `render`.

use etcdha_model::Frontend;

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    if let Ok(checked) = Frontend::parse(text) {
        let again = Frontend::parse(&checked.frontend.render());
        assert_eq!(again.map(|again| again.frontend), Ok(checked.frontend));
    }
}
