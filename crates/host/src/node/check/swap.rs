//! Finds the systemd units that turn swap on at boot, other than those made from `/etc/fstab`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_model::host::{CONDITION_NEVER, swap_drop_in};
use etcdha_model::systemd::Unit;

use super::facts::{read_all, text};
use super::settings::CONFIG_ROOTS;
use crate::files::{self, FileError};
use crate::node::Node;
use crate::node::service::{UNIT_DIRS, read, unit_files};

/// Where generators, such as the one for swap partitions of the root disk, put their units.
const GENERATED: [&str; 2] = ["/run/systemd/generator", "/run/systemd/generator.late"];

/// The services of distributions that call `swapon` themselves.
const SERVICES: [&str; 4] = [
    "armbian-zram-config.service",
    "dphys-swapfile.service",
    "zram-config.service",
    "zramswap.service",
];

/// The targets through which those units are started.
const TARGETS: [&str; 6] = [
    "basic",
    "default",
    "local-fs",
    "multi-user",
    "swap",
    "sysinit",
];

/// Lists the paths at which a host may have such a drop-in.
///
/// # Errors
/// The directory can't be listed.
pub fn swap_drop_ins(node: &Node) -> Result<Vec<PathBuf>, FileError> {
    let names = files::list(node.path(UNIT_DIRS[0]))?;
    let units = names.iter().filter_map(|name| name.strip_suffix(".d"));
    let units = units.filter(|unit| is_swap_unit(unit));
    Ok(units.map(|unit| swap_drop_in(unit).0).collect())
}

fn is_swap_unit(name: &str) -> bool {
    name.ends_with(".swap") || SERVICES.contains(&name)
}

/// Lists the units that will turn swap on at the next boot.
pub(super) fn swap_units(node: &Node) -> Result<Vec<String>, FileError> {
    let directories = Vec::from_iter(UNIT_DIRS.iter().chain(&GENERATED).map(Path::new));
    let is_start_list = |name: &&String| {
        let found = name.split_once(".target.");
        found.is_some_and(|(target, kind)| TARGETS.contains(&target) && kind != "d")
    };
    let zram = zram_units(node)?;
    let mut names = zram.clone();
    for directory in &directories {
        for list in files::list(node.path(directory))?
            .iter()
            .filter(is_start_list)
        {
            let units = files::list(node.path(directory.join(list)))?.into_iter();
            names.extend(units.filter(|unit| is_swap_unit(unit)));
        }
    }
    let mut found = Vec::new();
    for name in names {
        let files = unit_files(node.into(), &name, &directories)?.into_iter();
        let mut texts: Vec<_> = files.map(|file| file.text.to_string()).collect();
        if texts.is_empty() {
            // It is masked, unless its generator has not run yet.
            if !zram.contains(&name) || read(node, &directories[0].join(&name))?.is_some() {
                continue;
            }
            texts.push(text(node, &swap_drop_in(&name).0.to_string_lossy())?);
        }
        let unit = Unit::parse(texts.iter().map(String::as_str));
        if !unit
            .values("Unit", "ConditionPathExists")
            .contains(&CONDITION_NEVER)
            && unit.value("Unit", "SourcePath") != Some("/etc/fstab")
        {
            found.push(name);
        }
    }
    Ok(found)
}

/// The units that zram-generator.conf(5) asks for. A device with a mount point is not swap.
fn zram_units(node: &Node) -> Result<BTreeSet<String>, FileError> {
    let mut texts = Vec::new();
    for root in CONFIG_ROOTS {
        let path = format!("{root}/systemd/zram-generator.conf");
        if let Some(text) = read(node, Path::new(&path))? {
            texts.push(text.to_string());
            break;
        }
    }
    texts.extend(read_all(node, "systemd/zram-generator.conf.d")?.into_values());
    let config = Unit::parse(texts.iter().map(String::as_str));
    let is_swap = |device: &&str| {
        device.starts_with("zram")
            && config.value(device, "mount-point").is_none()
            && config
                .value(device, "fs-type")
                .is_none_or(|it| it == "swap")
            && config.value(device, "zram-size") != Some("0")
    };
    let devices = config.sections().filter(is_swap);
    Ok(devices.map(|it| format!("dev-{it}.swap")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::service::tests::host_with;

    #[test]
    fn every_unit_that_turns_swap_on_is_found_until_it_has_the_drop_in() {
        let swap = "[Swap]\nWhat=/dev/sda2\n";
        let (_root, node) = host_with(&[
            ("/etc/systemd/system/swapfile.swap", swap),
            (
                "/etc/systemd/system/multi-user.target.wants/swapfile.swap",
                "->x",
            ),
            ("/etc/systemd/system/disabled.swap", swap),
            ("/etc/systemd/system/masked.swap", "->/dev/null"),
            ("/etc/systemd/system/swap.target.wants/masked.swap", "->x"),
            ("/lib/systemd/system/zramswap.service", "[Service]"),
            (
                "/etc/systemd/system/multi-user.target.wants/zramswap.service",
                "->x",
            ),
            ("/run/systemd/generator.late/dev-sda2.swap", swap),
            (
                "/run/systemd/generator.late/swap.target.wants/dev-sda2.swap",
                "->x",
            ),
            (
                "/run/systemd/generator/old.swap",
                "[Unit]\nSourcePath=/etc/fstab",
            ),
            (
                "/run/systemd/generator/swap.target.requires/old.swap",
                "->x",
            ),
            ("/usr/lib/systemd/zram-generator.conf", "[zram7]\n"),
            (
                "/etc/systemd/zram-generator.conf",
                "[zram0]\n[zram1]\nmount-point = /tmp\n",
            ),
        ]);
        let units = swap_units(&node).unwrap();
        let expected = [
            "dev-sda2.swap",
            "dev-zram0.swap",
            "swapfile.swap",
            "zramswap.service",
        ];
        assert_eq!(units, expected);
        let drop_ins = expected.map(swap_drop_in);
        for (path, text) in &drop_ins {
            files::ensure_dir(node.path(path.parent().unwrap()), 0o755).unwrap();
            files::write_new(node.path(path), text.as_bytes(), 0o644).unwrap();
        }
        assert_eq!(swap_units(&node).unwrap(), [""; 0]);
        assert_eq!(swap_drop_ins(&node).unwrap(), drop_ins.map(|it| it.0));
    }

    #[test]
    fn a_link_to_dev_null_turns_the_packaged_zram_configuration_off() {
        let (_root, node) = host_with(&[
            ("/usr/lib/systemd/zram-generator.conf", "[zram0]\n"),
            ("/etc/systemd/zram-generator.conf", "->/dev/null"),
        ]);
        assert_eq!(swap_units(&node).unwrap(), [""; 0]);
    }
}
