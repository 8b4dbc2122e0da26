//! Fuzzes the account lookup in a host's passwd file.

use etcdha_host::node::find_account;

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    let (user, passwd) = text.split_once('\n').unwrap_or((text, ""));
    if let Some(account) = find_account(passwd, user) {
        let number = account.uid.to_string();
        assert!(find_account(passwd, &number).is_some());
    }
}
