//! The names of container images, as containerd stores them.

use std::io::{self, Read, Seek};

use serde_json::Value;

/// Size limit for the lists in an image archive, which have a few hundred bytes for each image.
const MAX_LIST_BYTES: u64 = 4 << 20;

/// Completes a name as the kubelet does: `nginx` is `docker.io/library/nginx:latest`, and a digest
/// replaces the tag. Returns `None` for text that is not the name of an image.
pub fn image_name(text: &str) -> Option<String> {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "._-/:@".contains(c);
    if !text.chars().all(is_valid) || text.len() > 512 {
        return None;
    }
    let (name, digest) = split(text, '@');
    let (registry, path) = match name.split_once('/') {
        Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (host, path),
        _ => ("docker.io", name),
    };
    let (path, tag) = split(path, ':');
    let mut parts = path.split('/').chain([registry]).chain(tag).chain(digest);
    let is_word = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric()) && !part.contains(['/', '@'])
    };
    let is_official = registry == "docker.io" && !path.contains('/');
    let library = if is_official { "library/" } else { "" };
    parts.all(is_word).then(|| match digest {
        Some(digest) => format!("{registry}/{library}{path}@{digest}"),
        None => format!("{registry}/{library}{path}:{}", tag.unwrap_or("latest")),
    })
}

fn split(text: &str, separator: char) -> (&str, Option<&str>) {
    let parts = text.split_once(separator);
    parts.map_or((text, None), |(first, rest)| (first, Some(rest)))
}

/// Returns the names that `ctr images import` gives to the images in an archive of
/// `ctr images export` or `docker save`.
///
/// # Errors
/// It is not a complete tar archive.
pub fn image_names(mut archive: impl Read + Seek) -> io::Result<Vec<String>> {
    let length = archive.seek(io::SeekFrom::End(0))?;
    archive.rewind()?;
    let (mut oci, mut docker) = (Value::Null, Value::Null);
    // Raw, because the library reads a long name into memory, whatever its size.
    for entry in tar::Archive::new(archive).entries_with_seek()?.raw(true) {
        let entry = entry?;
        if entry.raw_file_position().saturating_add(entry.size()) > length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let list = match &*entry.path_bytes() {
            b"index.json" | b"./index.json" => &mut oci,
            b"manifest.json" | b"./manifest.json" => &mut docker,
            _ => continue,
        };
        *list = serde_json::from_reader(io::BufReader::new(entry.take(MAX_LIST_BYTES)))?;
    }
    let names: Vec<_> = if oci.is_null() {
        let tags = items(&docker).flat_map(|image| items(&image["RepoTags"]));
        tags.collect()
    } else {
        let annotations = items(&oci["manifests"]).map(|image| &image["annotations"]);
        Vec::from_iter(annotations.map(|it| &it["io.containerd.image.name"]))
    };
    let names = names.into_iter().filter_map(|it| image_name(it.as_str()?));
    Ok(names.collect())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
