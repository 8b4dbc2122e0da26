//! A client that only reads, like a watch, learns that its server is gone, although only its own
//! kernel can tell it.

use etcdha_testbed::wait;

use crate::frontend::{Fixture, SOON, VIP};

/// Sends one request, then reads for as long as the connection lasts. The server writes twenty
/// times a second, and is cut off before it is taken out of use.
const LISTENER: &str = r#"
import socket, sys
connection = socket.create_connection((sys.argv[1], 6443), 3)
connection.sendall(b"GET /slow HTTP/1.1\r\nHost: a\r\n\r\n")
try:
    while connection.recv(4096): print("heard", flush=True)
    print("ended", flush=True)
except OSError as error:
    print("ended:", error, flush=True)
"#;

#[test]
fn a_read_only_client_is_disconnected_as_soon_as_its_server_is_removed() {
    let fixture = Fixture::new();
    fixture.frontend(0, &format!("once {} --yes", fixture.flags_for(&["m1"])));
    let mut client = fixture
        .worker()
        .spawn("listener", &["python3", "-c", LISTENER, VIP])
        .unwrap();
    wait::until_true("an answer", SOON, || {
        fixture.worker().log("listener").contains("heard")
    })
    .unwrap();
    fixture.host("m1").cut().unwrap();
    fixture.frontend(0, &format!("once {} --yes", fixture.flags_for(&["m2"])));
    wait::until_true("the end", SOON, || {
        fixture.worker().log("listener").contains("ended")
    })
    .unwrap();
    client.wait().unwrap();
    // The client's own three-second timeout would end the connection too.
    let log = fixture.worker().log("listener");
    assert!(!log.contains("timed out"), "{log}");
}
