//! Whether a dynamically linked etcdha, as a plain `cargo install` builds it, runs on a host.

use elf::ElfBytes;
use elf::endian::AnyEndian;

/// A release of glibc: major and minor number.
pub(super) type Release = (u32, u32);

/// What a shell prints as the exit code of a command that does not exist.
const NO_SUCH_COMMAND: &str = "127";

/// The oldest glibc that has all symbols of a program; `None` for a static one.
pub(super) fn required(program: &[u8]) -> Option<Release> {
    let file = ElfBytes::<AnyEndian>::minimal_parse(program).ok()?;
    let versions = file.symbol_version_table().ok()??;
    let (symbols, _) = file.dynamic_symbol_table().ok()??;
    // The loader accepts the absence of a version that only weak symbols need, if it is so marked.
    let needed = (0..symbols.len()).filter_map(|index| versions.get_requirement(index).ok()?);
    let needed = needed.filter(|version| version.flags & elf::abi::VER_FLG_WEAK == 0);
    needed
        .filter_map(|version| release(version.name.strip_prefix("GLIBC_")?))
        .max()
}

/// Says why a program that needs this glibc can't run on a host. `reported` is the output of
/// `getconf GNU_LIBC_VERSION` there, or its exit code.
pub(super) fn obstacle(required: Release, reported: &str) -> Option<String> {
    let found = match reported.strip_prefix("glibc ").map(release) {
        Some(Some(found)) if found < required => reported,
        // Unknown version: try the copy anyway.
        Some(_) => return None,
        None if reported == NO_SUCH_COMMAND => return None,
        None => "another C library",
    };
    let (major, minor) = required;
    Some(format!(
        "this etcdha is not static and needs glibc {major}.{minor} or newer; the host has {found}"
    ))
}

fn release(text: &str) -> Option<Release> {
    let mut numbers = text.split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_that_is_known_to_lack_the_library_is_refused() {
        let refused = |reported| obstacle((2, 34), reported);
        assert!(refused("glibc 2.28").unwrap().ends_with("has glibc 2.28"));
        assert!(refused("glibc 2.4").is_some());
        assert!(refused("1").unwrap().ends_with("has another C library"));
        for reported in ["glibc 2.34", "glibc 2.41.9000", "glibc 3.0", "127"] {
            assert_eq!(refused(reported), None, "{reported}");
        }
    }

    #[test]
    fn the_requirement_is_read_from_the_program() {
        let own = std::fs::read("/proc/self/exe").unwrap();
        // Rust's standard library needs 2.17.
        let needs_glibc = required(&own).is_some_and(|release| release >= (2, 17));
        assert_eq!(needs_glibc, cfg!(target_env = "gnu"));
        assert_eq!(required(b"#!/bin/sh\n"), None);
    }
}
