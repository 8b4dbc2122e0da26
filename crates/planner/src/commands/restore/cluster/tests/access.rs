//! Members that answer with an error, and snapshots that need a user.

use etcdha_model::etcd::Rejection;

use super::*;

fn answering(name: &str, rejection: Option<Rejection>) -> UnreadableMember {
    UnreadableMember {
        name: name.parse().unwrap(),
        rejection,
        error: "the member's words".into(),
    }
}

#[test]
fn a_member_that_rejects_the_client_is_not_replaced_even_on_request() {
    let request = ClusterRestore {
        replace_running: true,
        ..request()
    };
    for (rejection, expected) in [
        (Rejection::NoUser, "user-needed"),
        (Rejection::WrongPassword, "user-needed"),
        (Rejection::PermissionDenied, "user-needed"),
        (Rejection::ClientCertificate, "quorum-unknown"),
        (Rejection::Handshake, "quorum-unknown"),
        (Rejection::Overloaded, "quorum-unknown"),
    ] {
        let mut observed = observed(&request);
        observed.unreadable.push(answering("m2", Some(rejection)));
        assert_eq!(id(&request, &observed), expected, "{rejection:?}");
    }
}

#[test]
fn a_member_that_serves_nobody_is_replaced_but_not_left_out() {
    let mut request = request();
    let mut found = observed(&request);
    found.unreadable.push(answering("m3", None));
    let notes = plan(&request, &found).unwrap().plan.notes.join("\n");
    assert!(notes.contains("m3 runs, but does not tell"), "{notes}");

    request.without.push("m3".parse().unwrap());
    let mut found = observed(&request);
    found.unreadable.push(answering("m3", None));
    assert_eq!(id(&request, &found), "left-out-lives");
}

#[test]
fn a_majority_that_answers_with_errors_is_replaced_only_on_request() {
    let mut request = request();
    let mut found = observed(&request);
    found.unreadable = vec![answering("m2", None), answering("m3", None)];
    assert_eq!(id(&request, &found), "quorum-unknown");
    request.replace_running = true;
    plan(&request, &found).unwrap();
}

#[test]
fn a_snapshot_with_authentication_needs_one_of_its_users() {
    let request = request();
    let mut observed = observed(&request);
    observed.snapshot.users = Some(["root".to_owned()].into());
    assert_eq!(id(&request, &observed), "user-needed");
    observed.user = Some("kube-etcd-healthcheck-client".into());
    assert_eq!(id(&request, &observed), "user-needed");
    observed.user = Some("root".into());
    plan(&request, &observed).unwrap();
}
