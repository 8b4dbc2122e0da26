//! Validity periods: date encodings before and after 2050, and no leaf outliving its CA.

use super::leaves::{field, leaves};
use crate::harness::{ONLY_M1, Run, Sandbox, expect};
use crate::openssl::{openssl, openssl_ok};

const CERT: &str = "pki/nodes/m1/etcd/server.crt";
const CA: &str = "pki/etcd/ca.crt";

fn generate(sandbox: &Sandbox, args: &str) -> Run {
    expect(
        0,
        sandbox.run(&format!("certs gen --member m1=10.0.0.11 {args}")),
    )
}

/// How the two dates are encoded, as openssl's plain ASN.1 listing names it.
fn encodings(sandbox: &Sandbox, cert: &str) -> Vec<String> {
    let listing = openssl_ok(sandbox, &format!("asn1parse -in {cert}"));
    let times = listing.lines().filter(|line| line.contains("TIME"));
    let kinds = times.filter_map(|line| line.split_whitespace().find(|word| word.contains("TIME")));
    kinds
        .map(|kind| kind.trim_start_matches(':').to_owned())
        .collect()
}

/// RFC 5280 section 4.1.2.5: UTCTime until 2049, GeneralizedTime from 2050 on.
#[test]
fn dates_from_2050_on_are_generalized_times() {
    let sandbox = Sandbox::with_state();
    generate(&sandbox, "--ca-validity 99y --leaf-validity 99y");
    for cert in [CA, CERT] {
        assert_eq!(encodings(&sandbox, cert), ["UTCTIME", "GENERALIZEDTIME"]);
        let end = field(&sandbox, cert, "-enddate -dateopt iso_8601");
        let year: i32 = end[..4].parse().unwrap();
        let now: i32 = jiff::Timestamp::now()
            .strftime("%Y")
            .to_string()
            .parse()
            .unwrap();
        // 99 times 365 days end a month before 99 calendar years.
        assert!((now + 98..=now + 99).contains(&year), "{end}");
    }
    openssl_ok(
        &sandbox,
        &format!("verify -x509_strict -CAfile {CA} {CERT}"),
    );
    // Still valid in 90 years, expired in 99.
    let in_years = |years: u64| jiff::Timestamp::now().as_second() + years as i64 * 365 * 86_400;
    let at = |when: i64| {
        let args = format!("verify -x509_strict -attime {when} -CAfile {CA} {CERT}");
        openssl(&sandbox, &args).success
    };
    assert!(at(in_years(90)));
    assert!(!at(in_years(99)));
}

#[test]
fn dates_before_2050_are_utc_times() {
    let sandbox = Sandbox::with_state();
    generate(&sandbox, "--ca-validity 5y --leaf-validity 1y");
    for cert in [CA, CERT] {
        assert_eq!(encodings(&sandbox, cert), ["UTCTIME", "UTCTIME"]);
    }
}

#[test]
fn a_leaf_is_capped_at_its_ca_s_expiry_with_a_note() {
    let sandbox = Sandbox::with_state();
    let run = generate(&sandbox, "--ca-validity 5y --leaf-validity 10y");
    let notes = run.stdout.matches("ends with its CA instead of at").count();
    assert_eq!(notes, 4, "{}", run.stdout);
    let end = field(&sandbox, CA, "-enddate");
    for leaf in leaves("kubeadm", 1) {
        let cert = format!("pki/nodes/m1/{}", leaf.cert);
        assert_eq!(field(&sandbox, &cert, "-enddate"), end);
    }
    // Nothing to do: a validity that the CA can't grant is not requested again.
    let run = generate(&sandbox, "--ca-validity 5y --leaf-validity 10y --force");
    assert!(run.stdout.contains("4 kept."), "{}", run.stdout);
}

/// A deliberately short lifetime is not a defect: a certificate counts as expiring only in the last
/// third of its lifetime.
#[test]
fn short_lived_certificates_are_not_immediately_expiring() {
    let sandbox = Sandbox::with_state();
    let args = "--leaf-validity 7d";
    generate(&sandbox, args);
    let before = sandbox.read(CERT);
    let run = generate(&sandbox, &format!("{args} --force"));
    assert!(run.stdout.contains("4 kept."), "{}", run.stdout);
    // An explicit number of days overrides that.
    let named = "certs gen --member m1=10.0.0.11 --leaf-validity 7d --within 8";
    let run = expect(5, sandbox.run(named));
    assert!(run.stdout.contains("it expires on"), "{}", run.stdout);
    assert_eq!(sandbox.read(CERT), before);
}

#[test]
fn invalid_lifetimes_are_refused_before_anything_is_written() {
    let sandbox = Sandbox::with_state();
    for (args, said) in [
        ("--leaf-validity 0s", "is zero"),
        ("--leaf-validity 101y", "is too long"),
        (
            "--leaf-validity 6m",
            "m means minutes, so write 183d for 6 months",
        ),
        ("--ca-validity 120m", "m means minutes"),
        ("--ca-validity soon", "is not a valid duration"),
        ("--leaf-validity -5m", "is not a valid duration"),
    ] {
        let args = args.replacen(' ', "=", 1);
        let run = sandbox.run(&format!("certs gen --member m1=10.0.0.11 {args}"));
        let run = expect(2, run);
        assert!(run.stderr.contains(said), "{}", run.stderr);
        assert!(!sandbox.has("pki"));
    }
}

#[test]
fn no_command_takes_months_for_minutes() {
    let sandbox = Sandbox::with_state();
    expect(
        0,
        sandbox.run("init --member m1=10.0.0.11 --etcd-version 3.5.16 --leaf-validity 6m"),
    );
    expect(0, sandbox.run("certs gen --leaf-validity 5y"));
    let before = sandbox.read(CERT);
    for command in [
        "certs renew --on operator --yes",
        "certs gen --force --within 9999d --yes",
        "certs renew-ca --validity 6m --yes",
    ] {
        let run = expect(2, sandbox.run(command));
        assert!(run.stderr.contains("m means minutes"), "{}", run.stderr);
    }
    assert_eq!(sandbox.read(CERT), before);
    let run = sandbox.run("lint");
    assert!(run.all().contains("m means minutes"), "{}", run.all());
}

#[test]
fn a_renewal_says_when_certificates_will_end_earlier_than_before() {
    let sandbox = Sandbox::with_state();
    expect(0, sandbox.run("certs gen --member m1=10.0.0.11"));
    let renew = |validity: &str| {
        let file = format!("{ONLY_M1}pki: {{leafValidity: {validity}}}\n");
        sandbox.file("etcdha.yaml", &file);
        expect(0, sandbox.run("certs renew --on operator --dry-run"))
    };
    let shorter = renew("12h");
    assert!(shorter.all().contains("earlier than"), "{}", shorter.all());
    let longer = renew("6y");
    assert!(!longer.all().contains("earlier than"), "{}", longer.all());
}
