//! Skews the wall clock of one host without changing the machine's.
//!
//! Linux has no namespace for the wall clock, and a preloaded library does not affect Go programs,
//! which call the kernel's vDSO directly. So the vDSO of each of the host's processes is patched:
//! its three functions jump to code that makes the system call and adds the skew. The page is
//! private to the process, and the kernel lets root write to it, just as it lets a debugger set a
//! breakpoint there.
//!
//! Programs that make the system call directly are not affected; the tests use none. A new process
//! sees the true time for its first milliseconds, until it is found.
//!
//! Invariant: a process sees either the original vDSO or the complete patch: the code is written to
//! the unused end of the page before the first jump to it.

use std::collections::HashMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::proc;

/// The file with the requested skew in seconds, and the one that confirms it has been applied.
const REQUESTED: &str = "clock";
pub(crate) const APPLIED: &str = "clock-in-force";

/// How often a host without a skew polls for a request, and how often one with a skew polls for new
/// processes.
const IDLE: Duration = Duration::from_millis(500);
const BUSY: Duration = Duration::from_millis(2);

/// Bytes reserved for one function's replacement at the end of the vDSO.
const PATCH_BYTES: usize = 64;
/// Length of a jump instruction with a 32-bit offset.
const JUMP_BYTES: usize = 5;

/// Requests a skew for the host that owns this directory.
pub(crate) fn request_skew(host: &Path, seconds: i32) -> Result<()> {
    if cfg!(not(target_arch = "x86_64")) {
        bail!("a skewed clock needs x86_64: the replacement is machine code");
    }
    let staged = host.join(format!("{REQUESTED}.new"));
    fs::write(&staged, seconds.to_string()).context("write the requested clock skew")?;
    fs::rename(&staged, host.join(REQUESTED)).context("write the requested clock skew")
}

/// Returns the skew applied to all processes of the host, or why it could not be applied.
pub(crate) fn applied_skew(host: &Path) -> Result<i32> {
    let text = fs::read_to_string(host.join(APPLIED)).context("no skew is applied")?;
    text.parse()
        .map_err(|_| anyhow::anyhow!("the host's clock: {text}"))
}

/// Keeps applying the requested skew in this PID namespace, forever. Runs in the host's PID 1.
pub(crate) fn maintain_skew(host: &Path) {
    let mut reported = String::new();
    loop {
        let requested = fs::read_to_string(host.join(REQUESTED))
            .ok()
            .and_then(|text| text.parse::<i32>().ok());
        let Some(seconds) = requested else {
            thread::sleep(IDLE);
            continue;
        };
        let status = match skew_all(seconds) {
            Ok(()) => seconds.to_string(),
            Err(error) => format!("{error:#}"),
        };
        if reported != status {
            // If this write fails, the requester times out.
            let _ = fs::write(host.join(APPLIED), &status);
            reported = status;
        }
        thread::sleep(if seconds == 0 { IDLE } else { BUSY });
    }
}

fn skew_all(seconds: i32) -> Result<()> {
    for pid in proc::all() {
        // PID 1 does not use the wall clock.
        if pid == 1 {
            continue;
        }
        if let Err(error) = skew(pid, seconds)
            && Path::new(&format!("/proc/{pid}/exe")).exists()
        {
            return Err(error.context(format!("change the clock of process {pid}")));
        }
    }
    Ok(())
}

/// Patches one process, unless it has this skew already. Each exec starts with a fresh vDSO.
fn skew(pid: i32, seconds: i32) -> Result<()> {
    let Some((start, end)) = vdso_of(pid)? else {
        return Ok(());
    };
    let memory = File::options()
        .read(true)
        .write(true)
        .open(format!("/proc/{pid}/mem"))
        .context("open its memory")?;
    let mut image = vec![0; usize::try_from(end - start).context("measure the vDSO")?];
    memory
        .read_exact_at(&mut image, start)
        .context("read its vDSO")?;
    let symbols = symbols(&image).context("the vDSO has no symbol table")?;
    for (index, function) in Function::ALL.into_iter().enumerate() {
        let Some(entry) = symbols.get(function.symbol()).copied() else {
            continue;
        };
        let body_at = image.len() - (index + 1) * PATCH_BYTES;
        let body = function.replacement(seconds);
        let jump = jump(entry, body_at)?;
        let is = |at: usize, bytes: &[u8]| image.get(at..at + bytes.len()) == Some(bytes);
        if is(body_at, &body) && is(entry, &jump) {
            continue;
        }
        let unused = image
            .get(body_at..body_at + PATCH_BYTES)
            .is_some_and(|room| room.iter().all(|byte| *byte == 0));
        ensure!(
            unused || is(entry, &jump),
            "the vDSO has no room at its end"
        );
        for (at, bytes) in [(body_at, body.as_slice()), (entry, jump.as_slice())] {
            memory
                .write_all_at(bytes, start + at as u64)
                .context("write its vDSO (the kernel must not forbid writes to /proc/PID/mem)")?;
        }
    }
    Ok(())
}

/// Returns the address range of a process's vDSO. Kernel threads and zombies have none.
fn vdso_of(pid: i32) -> Result<Option<(u64, u64)>> {
    let maps = fs::read_to_string(PathBuf::from(format!("/proc/{pid}/maps")))
        .context("read its memory map")?;
    let Some(line) = maps.lines().find(|line| line.ends_with("[vdso]")) else {
        return Ok(None);
    };
    let range = line.split(' ').next().unwrap_or_default();
    let (start, end) = range.split_once('-').context("read an address range")?;
    let number = |text| u64::from_str_radix(text, 16).context("read an address");
    Ok(Some((number(start)?, number(end)?)))
}

/// The vDSO functions that return the wall-clock time (vdso(7)).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Function {
    ClockGettime,
    Gettimeofday,
    Time,
}

impl Function {
    const ALL: [Function; 3] = [
        Function::ClockGettime,
        Function::Gettimeofday,
        Function::Time,
    ];

    fn symbol(self) -> &'static str {
        match self {
            Function::ClockGettime => "__vdso_clock_gettime",
            Function::Gettimeofday => "__vdso_gettimeofday",
            Function::Time => "__vdso_time",
        }
    }

    /// Returns code with the same arguments and result that adds the skew.
    #[rustfmt::skip]
    fn replacement(self, seconds: i32) -> Vec<u8> {
        let [a, b, c, d] = seconds.to_le_bytes();
        match self {
            Function::ClockGettime => vec![
                0xb8, 228, 0, 0, 0,             // mov eax, SYS_clock_gettime
                0x0f, 0x05,                     // syscall
                0x85, 0xff,                     // test edi, edi: CLOCK_REALTIME
                0x74, 0x05,                     // jz add
                0x83, 0xff, 0x05,               // cmp edi, CLOCK_REALTIME_COARSE
                0x75, 0x07,                     // jnz end
                0x48, 0x81, 0x06, a, b, c, d,   // add: add qword [rsi], seconds
                0xc3,                           // end: ret
            ],
            Function::Gettimeofday => vec![
                0xb8, 96, 0, 0, 0,              // mov eax, SYS_gettimeofday
                0x0f, 0x05,                     // syscall
                0x48, 0x85, 0xff,               // test rdi, rdi
                0x74, 0x07,                     // jz end
                0x48, 0x81, 0x07, a, b, c, d,   // add qword [rdi], seconds
                0xc3,                           // end: ret
            ],
            Function::Time => vec![
                0xb8, 201, 0, 0, 0,             // mov eax, SYS_time
                0x0f, 0x05,                     // syscall
                0x48, 0x05, a, b, c, d,         // add rax, seconds
                0x48, 0x85, 0xff,               // test rdi, rdi
                0x74, 0x03,                     // jz end
                0x48, 0x89, 0x07,               // mov [rdi], rax
                0xc3,                           // end: ret
            ],
        }
    }
}

fn jump(from: usize, to: usize) -> Result<[u8; JUMP_BYTES]> {
    let distance = i64::try_from(to)? - i64::try_from(from + JUMP_BYTES)?;
    let [a, b, c, d] = i32::try_from(distance)?.to_le_bytes();
    Ok([0xe9, a, b, c, d])
}

/// Reads the dynamic symbols of a small 64-bit ELF image that is mapped as it is in the file
/// (elf(5)). Returns the offset of each defined one.
fn symbols(image: &[u8]) -> Option<HashMap<String, usize>> {
    const PT_DYNAMIC: u64 = 2;
    const DT_NULL: u64 = 0;
    const DT_STRTAB: u64 = 5;
    const DT_SYMTAB: u64 = 6;
    let headers = number(image, 32, 8)?;
    let count = number(image, 56, 2)?;
    let dynamic = rows(headers, 56)
        .take(usize::try_from(count).ok()?)
        .find(|at| number(image, *at, 4) == Some(PT_DYNAMIC))?;
    let start = number(image, dynamic.saturating_add(8), 8)?;
    let entry = |wanted| {
        rows(start, 16)
            .map_while(|at| {
                let value = number(image, at.saturating_add(8), 8)?;
                Some((number(image, at, 8)?, value))
            })
            .take_while(|(tag, _)| *tag != DT_NULL)
            .find_map(|(tag, value)| (tag == wanted).then_some(value))
    };
    let (names, table) = (entry(DT_STRTAB)?, entry(DT_SYMTAB)?);
    // The table's length is not stored; in every vDSO the string table follows it.
    let found = rows(table, 24)
        .take_while(|at| *at < names)
        .map_while(|at| {
            let name = names.saturating_add(number(image, at, 4)?);
            let value = usize::try_from(number(image, at.saturating_add(8), 8)?).ok()?;
            let text = image.get(usize::try_from(name).ok()?..)?;
            let text = text.split(|byte| *byte == 0).next()?;
            Some((String::from_utf8_lossy(text).into_owned(), value))
        });
    Some(found.filter(|(_, value)| *value != 0).collect())
}

/// Returns the offsets of a table's rows, as an endless iterator.
fn rows(start: u64, size: u64) -> impl Iterator<Item = u64> {
    (0..).map(move |index| start.saturating_add(size.saturating_mul(index)))
}

/// Reads a little-endian number that is `bytes` bytes wide.
fn number(image: &[u8], at: u64, bytes: u64) -> Option<u64> {
    let at = usize::try_from(at).ok()?;
    let bytes = image.get(at..at.checked_add(usize::try_from(bytes).ok()?)?)?;
    let value = bytes
        .iter()
        .rev()
        .fold(0, |value, byte| value << 8 | u64::from(*byte));
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_functions_of_this_kernels_vdso_are_found() {
        let (start, end) = vdso_of(i32::try_from(std::process::id()).unwrap())
            .unwrap()
            .unwrap();
        let mut image = vec![0; usize::try_from(end - start).unwrap()];
        let memory = File::open("/proc/self/mem").unwrap();
        memory.read_exact_at(&mut image, start).unwrap();
        let symbols = symbols(&image).unwrap();
        for function in Function::ALL {
            assert!(symbols.contains_key(function.symbol()), "{symbols:?}");
            assert!(function.replacement(-1).len() <= PATCH_BYTES);
        }
    }

    #[test]
    fn a_broken_image_has_no_symbols_and_breaks_nothing() {
        assert!(symbols(&[]).is_none());
        assert!(symbols(&[0xff; 4096]).is_none());
        assert!(symbols(&[0; 4096]).is_none());
    }

    #[test]
    fn a_jump_counts_from_its_end() {
        assert_eq!(jump(0x10, 0x15).unwrap(), [0xe9, 0, 0, 0, 0]);
        assert_eq!(jump(0x15, 0x10).unwrap(), [0xe9, 0xf6, 0xff, 0xff, 0xff]);
    }
}
