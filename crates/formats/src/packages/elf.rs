//! The processor that a program was built for, from its header (elf(5)).

/// How much of a file [`architecture`] needs.
pub const ELF_HEADER_BYTES: usize = 20;

/// Returns the architecture under Kubernetes' name for it; `None` if the file is not a program for
/// one that Kubernetes is released for.
pub fn architecture(header: &[u8]) -> Option<&'static str> {
    let header = header.get(..ELF_HEADER_BYTES)?.strip_prefix(b"\x7fELF")?;
    // EI_DATA, which is 1 for little-endian, and the bytes of e_machine.
    match (header[1], header[14], header[15]) {
        (1, 62, 0) => Some("amd64"),
        (1, 183, 0) => Some("arm64"),
        (1, 21, 0) => Some("ppc64le"),
        (2, 0, 22) => Some("s390x"),
        _ => None,
    }
}
