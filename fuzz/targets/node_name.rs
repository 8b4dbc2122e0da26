//! Checks that an accepted node name is stored unchanged and is safe as a file name.

use etcdha_model::NodeName;

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    let Ok(name) = text.parse::<NodeName>() else {
        return;
    };
    assert_eq!(name.as_str(), text);
    assert_eq!(name.to_string(), text);
    assert!(!text.starts_with('.') && !text.contains(['/', '\0']) && text.len() <= 253);
}
