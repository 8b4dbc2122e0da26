//! Fuzzes the small text formats used by backups: keys, credentials, metrics and locations. Input
//! is parsed or rejected, and parsed values must round-trip.

use etcdha_model::{MetricValues, SnapshotLocation, render_metrics};
use etcdha_clients::s3::{ProxySettings, S3Credentials};
use etcdha_formats::snapshot::packing::{Compression, Identities, recipients};
use etcdha_formats::snapshot::schedule::{Cadence, Metrics};

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    if let Ok(found) = recipients(text) {
        let written: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert_eq!(recipients(&written.join("\n")).as_ref(), Ok(&found));
    }
    let _ = Identities::parse(text);
    let _ = S3Credentials::parse(text);
    let (proxy, no_proxy) = text.split_once('\n').unwrap_or((text, ""));
    let settings = ProxySettings {
        https_proxy: Some(proxy.to_owned().into()),
        no_proxy: no_proxy.to_owned(),
    };
    for store in ["https://s3.example", "https://192.0.2.1"] {
        let _ = settings.proxy_for(&store.parse().expect("it is a URL"));
    }
    let metrics = Metrics::of(&MetricValues::parse(text));
    let written = render_metrics(&metrics.list());
    assert_eq!(Metrics::of(&MetricValues::parse(&written)), metrics);
    if let Ok(place) = SnapshotLocation::parse(text.as_ref()) {
        assert_eq!(
            SnapshotLocation::parse(place.to_string().as_ref()).as_ref(),
            Ok(&place)
        );
    }
    if let Ok(compression) = text.parse::<Compression>() {
        assert_eq!(compression.to_string().parse(), Ok(compression));
    }
    let _ = Cadence::time_of_day(text);
}
