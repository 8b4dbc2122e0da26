//! Turns the error that a program has logged into advice, by the image or the file that it names.
//!
//! This knows no message in particular, so it also helps with faults that nobody has listed.

use etcdha_model::{NodeName, shell_word};

/// Returns what a person on that host can do about the thing that the error names, if it names one.
pub(super) fn action_for(node: &NodeName, error: &str) -> Option<String> {
    if let Some(image) = image_in(error) {
        let image = shell_word(image);
        return Some(format!(
            "on {node}, get the image {image}: let the host reach its registry, or export it on a \
             host that has it (ctr -n k8s.io images export image.tar {image}) and import it here \
             (ctr -n k8s.io images import image.tar)"
        ));
    }
    let file = file_in(error)?;
    Some(if error.contains("no such file or directory") {
        format!("on {node}, put {file} back, or correct the setting that names it")
    } else {
        format!("on {node}, correct that in {file}, or in the setting that names it")
    })
}

fn image_in(error: &str) -> Option<&str> {
    let (_, rest) = error.split_once("image \"")?;
    Some(rest.split_once('"')?.0).filter(|name| !name.is_empty() && !name.contains(' '))
}

/// Go wraps an error in those of its callers, so the last path is the one that has failed.
fn file_in(error: &str) -> Option<&str> {
    const DIRECTORIES: [&str; 8] = [
        "/etc/", "/home/", "/opt/", "/root/", "/run/", "/srv/", "/usr/", "/var/",
    ];
    let mut words = error.split([' ', '"', '\'', '=', ',', '(', ')', ';']);
    let path = words.rfind(|word| DIRECTORIES.iter().any(|it| word.starts_with(it)))?;
    Some(path.trim_end_matches([':', '.']))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn action(error: &str) -> Option<String> {
        action_for(&"m1".parse().unwrap(), error)
    }

    #[test]
    fn the_advice_names_the_image_or_the_file() {
        let pull = r#"ErrImagePull: "failed to pull and unpack image "registry.k8s.io/etcd:3.5.16-0": no such host""#;
        assert!(
            action(pull)
                .unwrap()
                .starts_with("on m1, get the image registry.k8s.io/etcd:3.5.16-0: ")
        );
        assert_eq!(
            action(
                r#"reading /etc/a.yaml: err="open /run/resolv.conf: no such file or directory""#
            )
            .unwrap(),
            "on m1, put /run/resolv.conf back, or correct the setting that names it"
        );
        assert_eq!(
            action(r#"Get "https://10.0.0.11:6443/api/v1/nodes": EOF on /readyz"#),
            None
        );
    }
}
