//! Files that prepare the kernel at boot, for a controller without the privileges to do so: modules
//! (modules-load.d(5)), which are loaded first, and the sysctls that depend on them (sysctl.d(5)).

use std::collections::BTreeMap;

use super::MARK;

/// Renders a file for `/etc/sysctl.d`. The `-` prefix ignores settings that the kernel lacks.
pub fn render_sysctls(settings: &BTreeMap<String, String>) -> String {
    let lines = settings
        .iter()
        .map(|(name, value)| format!("-{name} = {value}\n"));
    MARK.to_owned() + &lines.collect::<String>()
}

/// Renders a file for `/etc/modules-load.d`.
pub fn render_modules<'m>(modules: impl IntoIterator<Item = &'m str>) -> String {
    let lines = modules.into_iter().map(|module| format!("{module}\n"));
    MARK.to_owned() + &lines.collect::<String>()
}
