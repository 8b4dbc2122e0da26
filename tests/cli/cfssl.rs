//! Runs Debian's cfssl, as an independent checker and to create files that etcdha must adopt.

#![expect(
    clippy::disallowed_methods,
    reason = "the ban on running programs is for etcdha itself"
)]

use std::process::Command;

use etcdha_testbed::Binaries;
use serde_json::Value;

use crate::harness::Sandbox;

/// Runs one of cfssl's programs in a directory of the sandbox and returns its standard output.
fn run(sandbox: &Sandbox, dir: &str, program: &str, args: &str, input: &[u8]) -> Vec<u8> {
    let path = Binaries::find().cfssl(program).unwrap();
    let mut command = assert_cmd::Command::from_std(Command::new(path));
    let output = command
        .args(args.split_whitespace())
        .current_dir(sandbox.path().join(dir))
        .write_stdin(input)
        .output()
        .unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {args}\n{complaint}");
    output.stdout
}

/// Asserts that cfssl can read a certificate, and returns its description.
pub(crate) fn certinfo(sandbox: &Sandbox, cert: &str) -> Value {
    let args = format!("certinfo -cert {cert}");
    serde_json::from_slice(&run(sandbox, "", "cfssl", &args, b"")).unwrap()
}

/// `cfssl gencert … | cfssljson -bare NAME` in a directory of the sandbox.
pub(crate) fn gencert(sandbox: &Sandbox, dir: &str, args: &str, name: &str) {
    let json = run(sandbox, dir, "cfssl", &format!("gencert {args}"), b"");
    run(sandbox, dir, "cfssljson", &format!("-bare {name}"), &json);
}
