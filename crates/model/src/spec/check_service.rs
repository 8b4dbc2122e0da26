//! Validates the unit and user names that are passed to systemd and ssh.

use std::path::Path;

use super::cluster::ClusterSpec;
use super::diagnostic::Diagnostic;

/// Longest name of a unit (systemd.unit(5)).
const MAX_UNIT_NAME_LEN: usize = 255;

pub(super) fn check(spec: &ClusterSpec, found: &mut Vec<Diagnostic>) {
    let service = &spec.etcd.service;
    if !is_service(&service.unit) {
        let path = "etcd.service.unit";
        let unit = &service.unit;
        let diagnostic = Diagnostic::error(path, format!("{path}: {unit:?} is not a service unit"));
        let expected = "such as /etc/systemd/system/etcd.service: letters, digits and :-_.\\ in the \
                        name, an instance after @";
        found.push(diagnostic.expected(expected));
    }
    let users = [
        ("etcd.service.user", Some(&service.user), "etcd", ""),
        // Windows domain accounts have the form `DOMAIN
        // ame`.
        ("ssh.user", spec.ssh.user.as_ref(), "root", "\\"),
    ];
    for (path, user, example, extra_chars) in users {
        if let Some(user) = user.filter(|user| !is_user(user, extra_chars)) {
            let diagnostic =
                Diagnostic::error(path, format!("{path}: {user:?} is not a valid user name"));
            found.push(diagnostic.expected(format!("a login name, such as {example}")));
        }
    }
}

/// True if systemd loads this name as a service. A template needs an instance after `@`.
fn is_service(unit: &Path) -> bool {
    let name = unit.file_name().and_then(|name| name.to_str());
    let Some(stem) = name.and_then(|name| name.strip_suffix(".service")) else {
        return false;
    };
    let is_valid_part = |part: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b":-_.\\".contains(&byte);
        !part.is_empty() && part.bytes().all(is_allowed)
    };
    let is_well_formed = match stem.split_once('@') {
        Some((template, instance)) => {
            is_valid_part(template) && is_valid_part(&instance.replace('@', "-"))
        }
        None => is_valid_part(stem),
    };
    is_well_formed && stem.len() + ".service".len() <= MAX_UNIT_NAME_LEN
}

/// True if `user` can be passed on unchanged. `extra_chars` lists additional allowed characters.
fn is_user(user: &str, extra_chars: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || "._-".contains(c) || extra_chars.contains(c);
    let is_well_formed = !user.starts_with('-') && !user.ends_with('\\');
    !user.is_empty() && is_well_formed && user.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_named_as_systemd_takes_them() {
        for good in ["etcd", "etcd@m1", "etcd-main_2.x", "a\\x2db", "etcd@a@b"] {
            assert!(
                is_service(Path::new(&format!("/etc/{good}.service"))),
                "{good}"
            );
        }
        for bad in [
            "",
            "a b",
            "a$(x)",
            "a\nb",
            "etcd@",
            "@a",
            "ä",
            &"a".repeat(248),
        ] {
            assert!(
                !is_service(Path::new(&format!("/etc/{bad}.service"))),
                "{bad:?}"
            );
        }
        assert!(!is_service(Path::new("/etc/etcd.socket")));
    }

    #[test]
    fn users_are_plain_names() {
        for good in ["root", "core", "a.b-c_1", "1000"] {
            assert!(is_user(good, ""), "{good}");
        }
        assert!(is_user("CORP\\ann", "\\") && !is_user("CORP\\ann", ""));
        for bad in [
            "", "-l", "a\\", "a b", "a\nb", "$(id)", "a@b", "a:b", "a;b", "a'b",
        ] {
            assert!(!is_user(bad, "\\"), "{bad:?}");
        }
    }
}
