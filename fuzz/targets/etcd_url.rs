//! Checks that an accepted URL round-trips through `Display`.

use etcdha_model::{ClientUrl, EtcdUrl};

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    let Ok(url) = text.parse::<EtcdUrl>() else {
        assert!(text.parse::<ClientUrl>().is_err());
        return;
    };
    let shown = url.to_string();
    assert_eq!(shown.parse(), Ok(url), "{shown}");
}
