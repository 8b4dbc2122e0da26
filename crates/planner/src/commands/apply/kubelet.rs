//! The drop-ins with which etcdha sets variables for a kubelet.

/// The drop-in with the variables that a new master's kubelet takes over from a running one.
pub const ENVIRONMENT_DROP_IN: &str =
    "/etc/systemd/system/kubelet.service.d/00-etcdha-environment.conf";

/// Returns a drop-in that sets these variables.
pub fn drop_in<'a>(variables: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = "# Written by etcdha apply.\n[Service]\n".to_owned();
    for (name, value) in variables {
        let value = value.replace('\\', r"\\").replace('"', "\\\"");
        let value = value.replace('%', "%%").replace('\n', r"\n");
        text.push_str(&format!("Environment=\"{name}={value}\"\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use etcdha_model::systemd::Service;
    use etcdha_model::systemd::{Specifiers, Unit};

    use super::*;

    #[test]
    fn systemd_reads_a_drop_in_back() {
        let value = r#"http://a%40b:"c\ d@proxy"#;
        let text = drop_in([("HTTPS_PROXY", value)]);
        let service = Service::of(&Unit::parse([text.as_str()]), &Specifiers::default());
        assert_eq!(service.environment()["HTTPS_PROXY"], value);
    }
}
