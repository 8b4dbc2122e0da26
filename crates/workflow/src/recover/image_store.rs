//! Finds a file of a container image in the store of containerd or CRI-O. Neither the runtime nor a
//! container has to be running.
//!
//! Invariant: only layers of the named image are searched. Anybody who may create a pod can have
//! another image pulled to the host.
//!
//! Formats: containerd's `core/metadata/buckets.go` and `core/snapshots/storage/bolt.go`, the chain
//! ids of the OCI image specification, and `images.go` and `layers.go` of containers/storage.

use std::path::{Path, PathBuf};

use etcdha_formats::datadir::bolt::Image;
use etcdha_host::node::{HostFile, Node};
use etcdha_host::stat::{self, FileKind};
use etcdha_model::{Sha256, hex};
use serde_json::Value;

/// How many times the store is read. The runtime may rewrite its databases concurrently.
const ATTEMPTS: usize = 3;

/// Returns the host path of the first of `paths` that is a regular file in the image.
pub(super) fn find(node: &Node, image: &str, paths: &[String]) -> Option<PathBuf> {
    let names = names(image);
    let mut attempts = 0..ATTEMPTS;
    let layers = attempts.find_map(|_| containerd(node, &names).or_else(|| cri_o(node, &names)))?;
    let mut candidates = paths.iter().flat_map(|path| {
        let layers = layers.iter();
        layers.map(|layer| layer.join(path.trim_start_matches('/')))
    });
    candidates.find(|candidate| {
        let metadata = stat::link_at(node.path(candidate));
        matches!(metadata, Ok(Some(metadata)) if metadata.kind == FileKind::File)
    })
}

/// The names under which a runtime may store an image reference.
fn names(image: &str) -> Vec<String> {
    let name = match image.split_once('@') {
        Some((tagged, digest)) => {
            let untagged = tagged.rsplit_once(':').filter(|it| !it.1.contains('/'));
            format!("{}@{digest}", untagged.map_or(tagged, |it| it.0))
        }
        None => image.to_owned(),
    };
    let prefixes = ["", "docker.io/", "docker.io/library/"];
    prefixes.map(|it| format!("{it}{name}")).to_vec()
}

fn json(node: &Node, path: &Path) -> Option<Value> {
    serde_json::from_slice(&node.read(path).ok()??).ok()
}

fn bolt(node: &Node, path: &Path) -> Option<Image<HostFile>> {
    Image::open(HostFile::open(&node.path(node.follow(path).ok()?)).ok()?).ok()
}

fn value(image: &Image<HostFile>, bucket: &[&[u8]], key: &str) -> Option<Vec<u8>> {
    let mut pairs = image.nested(bucket).ok()?.into_iter();
    Some(pairs.find(|pair| pair.0 == key.as_bytes())?.1)
}

/// The directory that a runtime's TOML file names first under this key, or the default.
fn root(node: &Node, config: &str, key: &str, default: &str) -> Option<PathBuf> {
    let text = node.read(Path::new(config)).ok().flatten();
    let text = String::from_utf8(text.unwrap_or_default()).unwrap_or_default();
    let named = text.lines().find_map(|line| {
        let (name, value) = line.split_once('=')?;
        let value = value.split(['"', '\'']).nth(1)?;
        (name.trim() == key && value.starts_with('/')).then_some(value)
    });
    node.follow(Path::new(named.unwrap_or(default))).ok()
}

/// The directories of the image's layers, the top one first.
fn containerd(node: &Node, names: &[String]) -> Option<Vec<PathBuf>> {
    let config = "/etc/containerd/config.toml";
    let root = root(node, config, "root", "/var/lib/containerd")?;
    let meta = bolt(node, &root.join("io.containerd.metadata.v1.bolt/meta.db"))?;
    let target = names.iter().find_map(|name| {
        let bucket = ["v1", "k8s.io", "images", name, "target"].map(str::as_bytes);
        String::from_utf8(value(&meta, &bucket, "digest")?).ok()
    })?;
    let blob = |digest: &str| {
        let blobs = root.join("io.containerd.content.v1.content/blobs");
        json(node, &blobs.join(digest.replace(':', "/")))
    };
    // For an image index, only the manifest of the host's platform was pulled and unpacked.
    let target = blob(&target)?;
    let listed = target["manifests"].as_array().into_iter().flatten();
    let listed = listed.filter_map(|manifest| blob(manifest["digest"].as_str()?));
    listed.chain([target.clone()]).find_map(|manifest| {
        let config = blob(manifest["config"]["digest"].as_str()?)?;
        let chain = chain_ids(config["rootfs"]["diff_ids"].as_array()?)?;
        ["overlayfs", "native"]
            .into_iter()
            .find_map(|snapshotter| snapshots(node, &root, snapshotter, &chain))
    })
}

/// The names of the snapshots that hold the layers, the bottom one first.
fn chain_ids(diff_ids: &[Value]) -> Option<Vec<String>> {
    let mut chain: Vec<String> = Vec::new();
    for diff_id in diff_ids {
        let diff_id = diff_id.as_str()?;
        chain.push(match chain.last() {
            Some(below) => format!(
                "sha256:{}",
                hex(&Sha256::digest(format!("{below} {diff_id}")))
            ),
            None => diff_id.to_owned(),
        });
    }
    Some(chain)
}

fn snapshots(
    node: &Node,
    root: &Path,
    snapshotter: &str,
    chain: &[String],
) -> Option<Vec<PathBuf>> {
    let root = root.join(format!("io.containerd.snapshotter.v1.{snapshotter}"));
    let meta = bolt(node, &root.join("metadata.db"))?;
    let all = meta.nested(&[b"v1", b"snapshots"]).ok()?;
    let directory = |chain_id: &String| {
        // A key is NAMESPACE/NUMBER/NAME. A half unpacked layer's name is "extract-… CHAIN_ID".
        let name = format!("/{chain_id}");
        let is_layer = |key: &[u8]| key.starts_with(b"k8s.io/") && key.ends_with(name.as_bytes());
        let (key, _) = all.iter().find(|pair| is_layer(&pair.0))?;
        let id = value(&meta, &[b"v1", b"snapshots", key], "id")?;
        let id = prost::encoding::decode_varint(&mut &id[..]).ok()?;
        let inner = if snapshotter == "native" { "" } else { "fs" };
        Some(root.join(format!("snapshots/{id}/{inner}")))
    };
    chain.iter().rev().map(directory).collect()
}

/// The directories of the image's layers, the top one first.
fn cri_o(node: &Node, names: &[String]) -> Option<Vec<PathBuf>> {
    let config = "/etc/containers/storage.conf";
    let root = root(node, config, "graphroot", "/var/lib/containers/storage")?;
    let images = json(node, &root.join("overlay-images/images.json"))?;
    let image = images.as_array()?.iter().find(|image| {
        let mut known = image["names"].as_array().into_iter().flatten();
        known.any(|known| names.iter().any(|name| known == name))
    })?;
    let layers = json(node, &root.join("overlay-layers/layers.json"))?;
    let layers = layers.as_array()?;
    let parent = |id: &&str| layers.iter().find(|it| it["id"] == *id)?["parent"].as_str();
    let ids = std::iter::successors(image["layer"].as_str(), parent).take(layers.len());
    Some(
        ids.map(|id| root.join(format!("overlay/{id}/diff")))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use etcdha_host::files;

    use super::*;

    #[test]
    fn only_the_layers_of_the_named_image_are_searched() {
        let root = tempfile::tempdir().unwrap();
        let node = Node {
            name: "m1".parse().unwrap(),
            host: etcdha_host::Host::at(root.path()),
        };
        let images = r#"[{"names":["other:1"],"layer":"c"},{"names":["r.io:5000/etcd@sha256:1"],"layer":"b"}]"#;
        let layers = r#"[{"id":"a"},{"id":"b","parent":"a"},{"id":"c"}]"#;
        for (path, text) in [
            ("etc/containers/storage.conf", "graphroot = \"/data\"\n"),
            ("data/overlay-images/images.json", images),
            ("data/overlay-layers/layers.json", layers),
            ("data/overlay/a/diff/bin/etcd", ""),
            ("data/overlay/c/diff/bin/etcd", ""),
        ] {
            let path = root.path().join(path);
            files::ensure_dir(path.parent().unwrap(), 0o700).unwrap();
            files::write_atomic(&path, text.as_bytes(), 0o600).unwrap();
        }
        let paths = ["/usr/bin/etcd", "/bin/etcd"].map(str::to_owned);
        let found = find(&node, "r.io:5000/etcd:3.5.16-0@sha256:1", &paths);
        assert_eq!(found.unwrap(), Path::new("/data/overlay/a/diff/bin/etcd"));
        assert_eq!(find(&node, "r.io:5000/etcd:3.6.1-0", &paths), None);
    }

    #[test]
    fn a_chain_id_is_the_digest_of_the_one_below_and_the_layer() {
        let chain = chain_ids(&["sha256:a".into(), "sha256:b".into()]).unwrap();
        assert_eq!(
            chain,
            [
                "sha256:a",
                "sha256:970a948bffa8de94d6e22d747ba8c95030e6e546909f98f54e99a13005e173a8"
            ]
        );
    }
}
