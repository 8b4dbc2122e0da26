//! A member that is reached at another endpoint than it publishes, as at the end of a tunnel.

use etcdha_testbed::{EtcdRelease, Host, require_tool};
use serde_json::Value;

use crate::support::{Member, bed, binary};

fn status(host: &Host, member: &Member) -> Value {
    let file = |path: &std::path::Path| path.display().to_string();
    let tls = &member.tls;
    let (ca, cert, key) = (file(&tls.ca), file(&tls.cert), file(&tls.key));
    let program = binary();
    let mut args = vec![program, "status", "--endpoints=https://127.0.0.1:2379"];
    args.extend([
        "--cacert", &ca, "--cert", &cert, "--key", &key, "-o", "json",
    ]);
    let output = host.run(&args).unwrap();
    assert!(
        output.status.success(),
        "{}{}",
        output.stdout,
        output.stderr
    );
    serde_json::from_str(&output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_behind_a_tunnel_is_not_said_to_be_down() {
    require_tool("nft", "nftables").unwrap();
    let bed = bed(["m1"]);
    let host = bed.host("m1");
    let member = Member::start(host, EtcdRelease::V3_5).await;
    assert_eq!(status(host, &member)["notes"], serde_json::json!([]));

    let drop = format!("ip daddr {} tcp dport 2379 reject", host.address());
    for args in [
        "add table ip far",
        "add chain ip far out { type filter hook output priority 0 ; }",
        &format!("add rule ip far out {drop}"),
    ] {
        let output = host.run(&["nft", args]).unwrap();
        assert!(output.status.success(), "{}", output.stderr);
    }
    let status = status(host, &member);
    assert_eq!(status["members"][0]["role"], "leader", "{status}");
    let note = status["notes"][0].as_str().unwrap();
    assert!(note.contains("answers at https://127.0.0.1:2379"), "{note}");
}
