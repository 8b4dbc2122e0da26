//! Uploads to misbehaving stores.

use std::io::{Seek, Write};

use etcdha_model::Sha256;

use super::*;
use crate::s3::mock::{MockRequest, MockResponse, MockStore};

const KEY: &str = "prod/x.db";

fn run<T>(work: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build().unwrap().block_on(work)
}

fn upload(store: &MockStore, size: usize) -> Result<(), S3Error> {
    let mut file = tempfile::tempfile().unwrap();
    let bytes = vec![7; size];
    file.write_all(&bytes).unwrap();
    file.rewind().unwrap();
    let sha256 = Sha256::digest(&bytes);
    let client = store.client();
    run(client.upload(KEY, &file, size as u64, &sha256, &|_| {}))
}

fn good(body: &str) -> MockResponse {
    (200, Vec::new(), body.into())
}

fn put_back(etag: &str, requests: &[MockRequest], kept: impl Fn(&mut Vec<u8>)) -> MockResponse {
    let put = requests.iter().find(|it| it.method == "PUT").unwrap();
    let mut body = put.body.clone();
    kept(&mut body);
    match requests.last().unwrap().method.as_str() {
        "PUT" => (200, vec![("etag", format!("\"{etag}\""))], Vec::new()),
        "HEAD" => (
            200,
            vec![("content-length", body.len().to_string())],
            Vec::new(),
        ),
        "GET" => (200, Vec::new(), body),
        _ => (204, Vec::new(), Vec::new()),
    }
}

#[test]
fn only_an_equal_etag_matches() {
    let sum = "d41d8cd98f00b204e9800998ecf8427e";
    assert!(etag_matches(Some(&format!("\"{sum}\"")), sum));
    assert!(etag_matches(Some(&sum.to_uppercase()), sum));
    for other in [None, Some("abc"), Some("00000000000000000000000000000000")] {
        assert!(!etag_matches(other, sum));
    }
}

#[test]
fn a_wrongly_stored_object_is_detected_and_removed() {
    let other_bytes = |body: &mut Vec<u8>| body[5] ^= 1;
    let fewer = |body: &mut Vec<u8>| body.truncate(9);
    let changes: [fn(&mut Vec<u8>); 2] = [other_bytes, fewer];
    for change in changes {
        let store = MockStore::start(move |requests| put_back("kms", requests, change));
        let error = upload(&store, 1000).unwrap_err();
        assert!(error.to_string().contains("not what was sent"), "{error}");
        assert_eq!(store.requests().last().unwrap().method, "DELETE");

        let store = MockStore::start(move |requests| put_back("kms", requests, change));
        let put = run(store.client().put("x.db.json", vec![7; 1000]));
        assert!(put.unwrap_err().to_string().contains("not what was sent"));
    }
}

#[test]
fn an_object_whose_etag_says_nothing_is_read_back() {
    let store =
        MockStore::start(|requests| put_back("00000000000000000000000000000000", requests, |_| ()));
    upload(&store, 1000).unwrap();
    let methods: Vec<_> = store.requests().into_iter().map(|it| it.method).collect();
    assert_eq!(methods, ["PUT", "HEAD", "GET"]);
    run(store.client().put("x.db.json", vec![7; 1000])).unwrap();
}

/// A store that accepts parts and answers the completion requests with `ends`, in order.
fn in_parts(ends: &'static [&'static str]) -> MockStore {
    MockStore::start(move |requests| {
        let this = requests.last().unwrap();
        let ending = |it: &&MockRequest| it.method == "POST" && it.target.contains("uploadId");
        let part = |body: &[u8]| hex(&Md5::digest(body));
        match this.method.as_str() {
            "POST" if this.target.ends_with("?uploads=") => good(
                " \n<?xml version=\"1.0\"?><InitiateMultipartUploadResult \
                 xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><UploadId>u1</UploadId>\
                 </InitiateMultipartUploadResult>",
            ),
            "PUT" => (200, vec![("etag", part(&this.body))], Vec::new()),
            "POST" => {
                let parts = requests.iter().filter(|it| it.method == "PUT");
                let sums: Vec<u8> = parts.flat_map(|it| Md5::digest(&it.body)).collect();
                let count = sums.len() / 16;
                let sum = format!("{}-{count}", part(&sums));
                let turn = requests.iter().filter(ending).count() - 1;
                good(&ends[turn].replace("SUM", &sum))
            }
            _ => (204, Vec::new(), Vec::new()),
        }
    })
}

const DONE: &str = "\n\n<?xml version=\"1.0\"?><CompleteMultipartUploadResult \
    xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Location>l</Location><Bucket>etcd</Bucket>\
    <Key>prod/x.db</Key><ETag>\"SUM\"</ETag></CompleteMultipartUploadResult>";
const LATER: &str = "<Error><Code>InternalError</Code><Message>Please try again.</Message></Error>";
const NEVER: &str = "<Error><Code>EntityTooSmall</Code><Message>too small</Message></Error>";
const TWO_PARTS: usize = (8 << 20) + 1;

#[test]
fn an_error_with_status_200_is_retried() {
    let store = in_parts(&[LATER, DONE]);
    upload(&store, TWO_PARTS).unwrap();
    let requests = store.requests();
    let methods: Vec<_> = requests.iter().map(|it| it.method.as_str()).collect();
    assert_eq!(methods, ["POST", "PUT", "PUT", "POST", "POST"]);
}

#[test]
fn a_permanent_error_aborts_the_upload() {
    let store = in_parts(&[NEVER]);
    let error = upload(&store, TWO_PARTS).unwrap_err();
    assert_eq!(error.code(), Some("EntityTooSmall"));
    assert_eq!(store.requests().last().unwrap().method, "DELETE");
}

#[test]
fn an_oversized_object_is_cut_off() {
    let store = MockStore::start(|_| (200, Vec::new(), vec![b'x'; 3 << 20]));
    let mut came = Vec::new();
    let error = run(store.client().fetch(KEY, 100_000, &mut came, |_| {})).unwrap_err();
    assert!(error.to_string().contains("100000 bytes"), "{error}");
    assert!(came.len() <= 100_000, "{}", came.len());
}

#[test]
fn another_region_is_named() {
    let store = MockStore::start(|requests| {
        let region = ("x-amz-bucket-region", "eu-central-1".to_owned());
        match requests.len() {
            1 => (301, vec![region], Vec::new()),
            2 => (
                400,
                Vec::new(),
                b"<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-north-1</Region></Error>".into(),
            ),
            _ => (403, vec![("x-amz-bucket-region", "us-east-1".to_owned())], Vec::new()),
        }
    });
    let ask = || run(store.client().size_of(KEY)).unwrap_err();
    assert_eq!(ask().region(), Some("eu-central-1"));
    // Use a listing, because a response to HEAD has no body.
    let listed = run(store.client().list("prod/")).unwrap_err();
    assert_eq!(listed.region(), Some("eu-north-1"));
    assert_eq!(ask().region(), None);
}

/// A bucket that forbids overwriting. It fails to answer the first upload, and keeps `stored`.
fn write_once(stored: Vec<u8>) -> MockStore {
    MockStore::start(move |requests| {
        let locked = "<Error><Code>ObjectLockedByBucketPolicy</Code></Error>";
        match requests.last().unwrap().method.as_str() {
            "PUT" if requests.len() == 1 => (503, Vec::new(), Vec::new()),
            "PUT" => (403, Vec::new(), locked.into()),
            _ => put_back("", requests, |body| body.clone_from(&stored)),
        }
    })
}

#[test]
fn a_refused_repetition_succeeds_only_if_the_store_has_these_bytes() {
    let put = |store: &MockStore| run(store.client().put(KEY, vec![7; 1000]));
    put(&write_once(vec![7; 1000])).unwrap();
    upload(&write_once(vec![7; 1000]), 1000).unwrap();

    let other = write_once(vec![8; 1000]);
    assert_eq!(put(&other).unwrap_err().status(), Some(403));
    assert!(other.requests().iter().all(|it| it.method != "DELETE"));
}
