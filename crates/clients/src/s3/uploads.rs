//! Unfinished multipart uploads. A killed run leaves them, and stores keep and bill their parts.

use hyper::Method;
use instant_xml::FromXml;
use jiff::Timestamp;
use rusty_s3::S3Action;
use url::Url;

use super::client::{S3Client, SIGNATURE_LIFETIME};
use super::error::S3Error;
use super::xml::NAMESPACE;

/// An unfinished multipart upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingUpload {
    /// The key its object would have.
    pub key: String,
    pub id: String,
    /// When it was started.
    pub started_at: Timestamp,
}

#[derive(FromXml)]
#[xml(rename = "ListMultipartUploadsResult", ns(NAMESPACE))]
struct UploadList {
    uploads: Vec<Upload>,
}

#[derive(FromXml)]
#[xml(rename = "Upload", ns(NAMESPACE))]
struct Upload {
    #[xml(rename = "Key")]
    key: String,
    #[xml(rename = "UploadId")]
    upload_id: String,
    #[xml(rename = "Initiated")]
    initiated: Option<String>,
}

impl S3Client {
    /// Lists up to a thousand unfinished uploads below a prefix; none if the store can't list them.
    ///
    /// # Errors
    /// The store is unreachable or returns an error.
    pub async fn uploads(&self, prefix: &str) -> Result<Vec<PendingUpload>, S3Error> {
        let operation = format!("list unfinished uploads to {}", self.object_path(prefix));
        let query = [("prefix", prefix), ("uploads", "")];
        let sign = || {
            self.sign_query(
                rusty_s3::Method::Get,
                self.bucket.base_url().clone(),
                &query,
            )
        };
        let response = self
            .read_xml(self.bodyless_request(&operation, Method::GET, &sign))
            .await;
        let text = match response {
            Err(error) if is_unsupported(&error) => return Ok(Vec::new()),
            other => other?,
        };
        read(&text).map_err(|error| S3Error::Unexpected {
            operation,
            why: format!("the list can't be read: {error}"),
        })
    }

    /// Signs a request that rusty-s3 lacks or encodes differently. `query` must be sorted by name.
    pub(super) fn sign_query(
        &self,
        method: rusty_s3::Method,
        url: Url,
        query: &[(&str, &str)],
    ) -> Url {
        let credentials = &self.access.credentials;
        rusty_s3::signing::sign(
            &Timestamp::now(),
            method,
            url,
            credentials.key(),
            credentials.secret(),
            credentials.token(),
            self.bucket.region(),
            SIGNATURE_LIFETIME.as_secs(),
            query.iter().copied(),
            std::iter::empty(),
        )
    }

    /// Removes the parts of an upload. It is not an error if it does not exist.
    ///
    /// # Errors
    /// As [`S3Client::uploads`].
    pub async fn remove_upload(&self, key: &str, id: &str) -> Result<(), S3Error> {
        let operation = format!("remove the unfinished upload to {}", self.object_path(key));
        let credentials = Some(&self.access.credentials);
        let sign = || {
            let action = self.bucket.abort_multipart_upload(credentials, key, id);
            action.sign(SIGNATURE_LIFETIME)
        };
        match self
            .send(self.bodyless_request(&operation, Method::DELETE, &sign))
            .await
        {
            Err(error) if error.code() == Some("NoSuchUpload") => Ok(()),
            other => other.map(drop),
        }
    }
}

/// Returns true if the store does not implement the request or these credentials may not send it.
fn is_unsupported(error: &S3Error) -> bool {
    matches!(error.code(), Some("NotImplemented" | "AccessDenied")) || error.status() == Some(501)
}

fn read(text: &str) -> Result<Vec<PendingUpload>, instant_xml::Error> {
    let list: UploadList = instant_xml::from_str(text.trim_start())?;
    // Skip an upload of unknown age: it may belong to another run.
    let uploads = list.uploads.into_iter().filter_map(|upload| {
        Some(PendingUpload {
            started_at: upload.initiated?.parse().ok()?,
            key: upload.key,
            id: upload.upload_id,
        })
    });
    Ok(uploads.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_parsed_and_malformed_ones_are_errors() {
        let list = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
            <ListMultipartUploadsResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
            <Bucket>etcd</Bucket><KeyMarker/><IsTruncated>false</IsTruncated>\
            <Upload><Key>prod/x.db</Key><UploadId>VXBsb2Fk</UploadId>\
            <Initiator><ID>arn</ID><DisplayName>a</DisplayName></Initiator>\
            <StorageClass>STANDARD</StorageClass><Initiated>2026-11-20T20:48:33.000Z</Initiated></Upload>\
            <Upload><Key>y</Key><UploadId>z</UploadId></Upload>\
            </ListMultipartUploadsResult>";
        let found = read(list).unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].key, "prod/x.db");
        assert_eq!(found[0].started_at, "2026-11-20T20:48:33Z".parse().unwrap());
        for odd in ["", "<html/>", "<ListMultipartUploadsResult", &list[..200]] {
            assert!(read(odd).is_err(), "{odd}");
        }
    }
}
