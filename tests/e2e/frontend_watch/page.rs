//! What the controller reports: the page in a browser, Prometheus metrics, and errors.

use std::time::{Duration, Instant};

use etcdha_testbed::{require_tool, wait};

use super::{CONTROLLER_URL, ControlledNode, probe_line};
use crate::frontend::SOON;

/// Flags for Chromium: headless, without its own sandbox (the test runs as root, in namespaces),
/// and without background networking.
const BROWSER: &str = "--headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-first-run \
    --disable-background-networking --disable-component-update --disable-sync --disable-extensions \
    --disable-default-apps --metrics-recording-only --timeout=10000 --enable-logging=stderr --v=0";

impl ControlledNode {
    /// Loads the page in a browser. Returns the DOM, the browser's stderr and its network log.
    fn browse(&self, name: &str) -> (String, String, String) {
        let scratch = self.fixture.bed.scratch().unwrap();
        let log = scratch.join(format!("{name}-net.json"));
        let flags = format!(
            "{BROWSER} --user-data-dir={} --log-net-log={} --dump-dom {CONTROLLER_URL}/",
            scratch.join(name).display(),
            log.display()
        );
        let mut command = vec!["chromium"];
        command.extend(flags.split_whitespace());
        let output = self.fixture.worker().run(&command).unwrap();
        assert!(output.status.success(), "{}", output.stderr);
        let net_log = std::fs::read_to_string(log).unwrap();
        (output.stdout, output.stderr, net_log)
    }

    fn metric(&self, name: &str) -> String {
        let text = self.get("/metrics");
        let lines = text.lines().filter(|line| line.starts_with(name));
        lines.collect::<Vec<_>>().join("\n")
    }
}

#[test]
fn a_browser_shows_the_page_and_prometheus_gets_metrics() {
    require_tool("chromium", "chromium").unwrap();
    // Such a long interval that only a kernel notification can explain a quick repair.
    let mut node = ControlledNode::new(", interval: 20s");
    node.stop(rustix::process::Signal::TERM);
    // Another process has the listen address; the controller maintains the kernel's state anyway.
    let mut squatter = node
        .fixture
        .worker()
        .spawn(
            "squatter",
            &["python3", "-m", "http.server", "-b", "127.0.0.1", "10269"],
        )
        .unwrap();
    wait::until_true("the squatter", SOON, || !node.get("/").is_empty()).unwrap();
    node.controller = Some(node.spawn("care"));
    node.wait_log("can't serve the status at 127.0.0.1:10269");
    repaired_immediately(&node);
    squatter.kill().unwrap();
    node.wait_log("serving the status at 127.0.0.1:10269");
    assert!(
        !node
            .metric("etcdha_frontend_listen_failures_total")
            .ends_with(" 0")
    );
    assert_eq!(
        node.metric("etcdha_frontend_repairs_total{culprit=\"unknown\"}")
            .split(' ')
            .next_back(),
        Some("2")
    );

    let (page, errors, net_log) = node.browse("well");
    for text in [
        "All 3 apiservers ready",
        "169.254.247.1:6443",
        "3 of 3 ready",
        "repaired 2",
        &node.address("m2"),
    ] {
        assert!(page.contains(text), "{text}\n{page}");
    }
    assert!(!errors.contains("CONSOLE"), "{errors}");
    let requests = requests(&net_log);
    assert!(
        requests
            .iter()
            .any(|(_, url)| url.starts_with(CONTROLLER_URL)),
        "{requests:?}"
    );
    // The browser itself contacts its vendor for the time and more; the page requests nothing.
    let by_page: Vec<_> = requests
        .iter()
        .filter(|(by, _)| by.starts_with(CONTROLLER_URL))
        .collect();
    assert!(by_page.is_empty(), "{by_page:?}");

    metrics(&node);
    reloads(&node);
    headers(&node);
}

/// Returns the initiator and URL of each request in Chromium's network log.
fn requests(log: &str) -> Vec<(String, String)> {
    let log: serde_json::Value = serde_json::from_str(log).unwrap();
    let events = log["events"].as_array().unwrap().iter();
    let requests = events.filter_map(|event| {
        let text = |name: &str| event["params"][name].as_str().map(str::to_owned);
        Some((text("initiator")?, text("url")?))
    });
    requests.collect()
}

/// A deleted route and a deleted table are restored before the next interval.
fn repaired_immediately(node: &ControlledNode) {
    let worker = node.fixture.worker();
    node.wait_log("managing 3 servers");
    let there = |route: bool| {
        if route {
            worker
                .run(&["ip", "route", "show", "table", "local"])
                .unwrap()
                .stdout
                .contains("169.254.247.1")
        } else {
            worker
                .run(&["nft", "list", "table", "inet", "etcdha"])
                .unwrap()
                .status
                .success()
        }
    };
    for route in [true, false] {
        let command: &[&str] = if route {
            &[
                "ip",
                "route",
                "del",
                "local",
                "169.254.247.1",
                "dev",
                "lo",
                "table",
                "local",
            ]
        } else {
            &["nft", "delete", "table", "inet", "etcdha"]
        };
        assert!(worker.run(command).unwrap().status.success());
        let began = Instant::now();
        wait::until_true("the repair", SOON, || there(route)).unwrap();
        assert!(
            began.elapsed() < Duration::from_secs(8),
            "{:?}",
            began.elapsed()
        );
    }
    node.wait_log("another program changed it");
}

fn metrics(node: &ControlledNode) {
    let text = node.get("/metrics");
    for line in text.lines() {
        let is_sample = line
            .split_once(' ')
            .is_some_and(|(_, value)| value.parse::<f64>().is_ok());
        assert!(line.starts_with("# ") || is_sample, "{line}");
    }
    let m1 = format!("server=\"{}:6443\"", node.address("m1"));
    for expected in [
        format!("etcdha_frontend_server_up{{service=\"169.254.247.1:6443\",{m1}}} 1"),
        format!(
            "etcdha_frontend_server_state{{service=\"169.254.247.1:6443\",{m1},state=\"ready\"}} 1"
        ),
        format!("etcdha_frontend_probe_seconds_bucket{{{m1},le=\"+Inf\"}}"),
        format!("etcdha_frontend_probe_failures_total{{{m1},reason=\"refused\"}} 0"),
        "etcdha_frontend_config_last_reload_successful 1".to_owned(),
        "etcdha_frontend_failed_open{service=\"169.254.247.1:6443\"} 0".to_owned(),
        "etcdha_build_info{version=\"".to_owned(),
    ] {
        assert!(text.contains(&expected), "{expected}\n{text}");
    }
    assert_eq!(node.get("/healthz"), "ok\n");
}

/// An invalid file changes nothing and is reported everywhere; a valid one clears the error.
fn reloads(node: &ControlledNode) {
    let successful = "etcdha_frontend_config_last_reload_successful";
    std::fs::write(&node.file, "kind: Frontend\n<script>alert(1)</script>\n").unwrap();
    node.wait_log("the old configuration stays in force");
    assert!(node.metric(successful).ends_with(" 0"));
    let page = node.get("/");
    assert!(
        page.contains("A changed file was rejected") && !page.contains("<script"),
        "{page}"
    );
    node.fixture.file("care", [1, 1, 1], &probe_line(""));
    wait::until_true("the good file", SOON, || {
        node.metric(successful).ends_with(" 1")
    })
    .unwrap();
    assert!(
        node.metric("etcdha_frontend_config_reloads_total{result=\"taken\"}")
            .ends_with(" 1")
    );
}

fn headers(node: &ControlledNode) {
    for (path, kind) in [
        ("/", "text/html"),
        ("/status.json", "application/json"),
        ("/metrics", "text/plain; version=0.0.4"),
    ] {
        let url = format!("{CONTROLLER_URL}{path}");
        let head = node
            .fixture
            .worker()
            .run(&["curl", "-sI", &url])
            .unwrap()
            .stdout;
        let head = head.to_lowercase();
        for line in [
            kind,
            "content-security-policy: default-src 'none'",
            "cache-control: no-store",
            "x-content-type-options: nosniff",
        ] {
            assert!(head.contains(line), "{path}: {line}\n{head}");
        }
    }
}
