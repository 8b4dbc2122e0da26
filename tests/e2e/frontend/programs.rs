//! Test servers for the masters and a test client, in Python.

/// Answers every request with its own name and the peer's address. `/slow` streams without end.
pub(super) const SERVER: &str = r#"
import http.server, socket, sys, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write((sys.argv[1] + " " + self.client_address[0].removeprefix("::ffff:") + "\n").encode())
        self.wfile.flush()
        while self.path == "/slow":
            time.sleep(0.05)
            self.wfile.write(b".\n")
    def log_message(self, *args): pass
class Server(http.server.ThreadingHTTPServer):
    address_family = socket.AF_INET6
    request_queue_size = 128
Server(("::", 6443), Handler).serve_forever()
"#;

/// The same over TLS, answering 200 to /readyz, with a self-signed certificate.
pub(crate) const TLS_SERVER: &str = r#"
import http.server, ssl, subprocess, sys, tempfile
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_GET(self):
        answer = (sys.argv[1] + "\n").encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)
    def log_message(self, *args): pass
pem = tempfile.mkdtemp() + "/pem"
subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
    "-keyout", pem, "-out", pem + ".crt", "-subj", "/CN=apiserver", "-days", "2"], check=True, capture_output=True)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(pem + ".crt", pem)
server = http.server.ThreadingHTTPServer(("0.0.0.0", 6443), Handler)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
"#;

/// Opens a connection, prints the response, keeps sending, and exits when it is reset.
pub(super) const CLIENT: &str = r#"
import socket, sys, time
connection = socket.create_connection((sys.argv[1], 6443), 3)
connection.sendall(b"GET /slow HTTP/1.1\r\nHost: a\r\n\r\n")
print(connection.recv(4096).decode(errors="replace"), flush=True)
try:
    while True:
        time.sleep(0.1)
        connection.sendall(b"more\r\n")
except OSError as error:
    print("ended:", error, flush=True)
"#;
