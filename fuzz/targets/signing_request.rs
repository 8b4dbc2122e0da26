//! Checks that an accepted signing request round-trips through PEM.

use etcdha_pki::SigningRequest;

pub(crate) fn run(bytes: &[u8]) {
    for request in [
        SigningRequest::from_pem(bytes),
        SigningRequest::from_der(bytes),
    ] {
        let Ok(request) = request else {
            continue;
        };
        let again = SigningRequest::from_pem(request.pem().as_bytes());
        let again = again.expect("it was accepted before");
        assert_eq!(again.as_der(), request.as_der());
        assert_eq!(again.sans(), request.sans());
    }
}
