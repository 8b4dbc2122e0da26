//! Downloads an object of any size, and continues where a connection has broken.

use std::io::Write;

use etcdha_model::Sha256;
use hyper::Method;
use rusty_s3::S3Action;

use super::client::{S3Client, SIGNATURE_LIFETIME};
use super::error::S3Error;

/// The size and digest of a download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// The number of bytes received.
    pub bytes: u64,
    /// Their SHA-256.
    pub sha256: [u8; 32],
}

/// A download, over all its attempts.
struct Download<'a, W, P> {
    client: &'a S3Client,
    key: &'a str,
    operation: String,
    /// The most bytes that are accepted.
    size: u64,
    to: W,
    on_progress: P,
    hash: Sha256,
    bytes: u64,
    /// The ETag of the first answer. A later one with another ETag is of another object.
    etag: Option<String>,
}

impl S3Client {
    /// Streams an object into `to`, writing at most the expected `size`. `on_progress` receives the
    /// number of bytes so far.
    ///
    /// # Errors
    /// The store is unreachable or returns an error, the object keeps being cut short or is too long,
    /// or `to` can't be written.
    pub async fn fetch(
        &self,
        key: &str,
        size: u64,
        to: impl Write,
        on_progress: impl FnMut(u64),
    ) -> Result<Fetched, S3Error> {
        let mut download = Download {
            client: self,
            key,
            operation: format!("get {}", self.object_path(key)),
            size,
            to,
            on_progress,
            hash: Sha256::default(),
            bytes: 0,
            etag: None,
        };
        let mut retries = self.retries();
        loop {
            let before = download.bytes;
            let Err(error) = download.attempt().await else {
                return download.finish();
            };
            // A large download may break any number of times, as long as it gets further.
            if download.bytes > before {
                retries = self.retries();
            }
            retries.wait(error).await?;
        }
    }
}

impl<W: Write, P: FnMut(u64)> Download<'_, W, P> {
    async fn attempt(&mut self) -> Result<(), S3Error> {
        let (client, key, operation) = (self.client, self.key, self.operation.clone());
        let credentials = Some(&client.access.credentials);
        let sign = || {
            let action = client.bucket.get_object(credentials, key);
            action.sign(SIGNATURE_LIFETIME)
        };
        let mut request = client.bodyless_request(&operation, Method::GET, &sign);
        if (1..self.size).contains(&self.bytes) {
            let range = format!("bytes={}-", self.bytes);
            request.headers.push(("range", range));
        }
        let mut response = client.send_once(&request).await?;
        let etag = response.header("etag").map(str::to_owned);
        if self.bytes > 0 && etag != self.etag {
            return Err(self.unexpected("it was replaced during the download".to_owned()));
        }
        self.etag = etag;
        // A store may ignore the range, and send the object from its start.
        let start = if response.status == 206 {
            self.bytes
        } else {
            0
        };
        let mut position = start;
        loop {
            let chunk = response.chunk().await;
            let Some(chunk) = chunk.map_err(|why| client.unreachable(&operation, why))? else {
                break;
            };
            let known = usize::try_from(self.bytes - position).unwrap_or(usize::MAX);
            position += chunk.len() as u64;
            self.write(chunk.get(known..).unwrap_or_default())?;
        }
        let stated = response.header("content-length");
        let stated = stated.and_then(|text| text.parse::<u64>().ok());
        if stated.is_some_and(|stated| stated != position - start) {
            return Err(client.unreachable(&operation, format!("it ended after {position} bytes")));
        }
        Ok(())
    }

    fn write(&mut self, chunk: &[u8]) -> Result<(), S3Error> {
        self.bytes += chunk.len() as u64;
        if self.bytes > self.size {
            // The object was replaced since its size was read, or the server is not S3.
            return Err(self.unexpected(format!(
                "received more than the {} bytes that it has; was it just replaced?",
                self.size
            )));
        }
        self.hash.update(chunk);
        let written = self.to.write_all(chunk);
        written.map_err(|source| self.file_error(source))?;
        (self.on_progress)(self.bytes);
        Ok(())
    }

    fn finish(mut self) -> Result<Fetched, S3Error> {
        let flushed = self.to.flush();
        flushed.map_err(|source| self.file_error(source))?;
        Ok(Fetched {
            bytes: self.bytes,
            sha256: self.hash.finish(),
        })
    }

    fn unexpected(&self, why: String) -> S3Error {
        let operation = self.operation.clone();
        S3Error::Unexpected { operation, why }
    }

    fn file_error(&self, source: std::io::Error) -> S3Error {
        let operation = self.operation.clone();
        S3Error::File { operation, source }
    }
}

#[cfg(test)]
mod tests {
    use super::super::mock::MockStore;
    use super::*;

    /// The first answer ends after four of ten bytes.
    fn fetch(status: u16, rest: &'static [u8], etag: &'static str) -> Result<Vec<u8>, S3Error> {
        let store = MockStore::start(move |requests| match requests.len() {
            1 => {
                let headers = [("content-length", "10"), ("etag", "a")];
                let headers = headers.map(|(name, value)| (name, value.to_owned()));
                (200, headers.into(), b"0123".into())
            }
            _ => (status, vec![("etag", etag.to_owned())], rest.into()),
        });
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let (client, mut all) = (store.client(), Vec::new());
        let fetching = client.fetch("x", 10, &mut all, |_| {});
        let fetched = runtime.enable_all().build().unwrap().block_on(fetching)?;
        assert_eq!(fetched.sha256, Sha256::digest(&all));
        Ok(all)
    }

    #[test]
    fn a_broken_download_continues_with_or_without_a_range_but_not_with_another_object() {
        assert_eq!(fetch(206, b"456789", "a").unwrap(), b"0123456789");
        assert_eq!(fetch(200, b"0123456789", "a").unwrap(), b"0123456789");
        let error = fetch(206, b"456789", "b").unwrap_err();
        assert!(error.to_string().contains("replaced"), "{error}");
    }
}
