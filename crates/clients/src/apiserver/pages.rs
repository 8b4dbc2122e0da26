//! Reads a collection in pages, because the size of a response is limited.

use etcdha_host::http::request::HttpRequest;
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;

/// The objects in the first page. Most have less than 20 KiB.
const PAGE_SIZE: usize = 48;

/// The most pages, so that a faulty server can't cause a loop.
const MAX_PAGES: usize = 10_000;

/// A list request that is under way.
pub struct Pages<'a> {
    access: &'a ApiAccess,
    path: &'a str,
    /// The media type to ask for.
    accept: Option<&'a str>,
    size: usize,
    pages: usize,
    /// The token of the next page: empty for the first one, and `None` after the last.
    token: Option<String>,
}

impl<'a> Pages<'a> {
    /// Lists the collection at `path`, which may have a query.
    pub fn new(access: &'a ApiAccess, path: &'a str) -> Self {
        Self {
            access,
            path,
            accept: None,
            size: PAGE_SIZE,
            pages: 0,
            token: Some(String::new()),
        }
    }

    /// Asks only for the metadata of each object.
    pub(super) fn of_metadata(self) -> Self {
        let accept = Some("application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io");
        Self { accept, ..self }
    }

    /// Returns the objects of the next page; `None` after the last one. If a page is too large, it
    /// is requested again with fewer objects.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Value>>, ApiError> {
        let Some(token) = self.token.take() else {
            return Ok(None);
        };
        self.pages += 1;
        if self.pages > MAX_PAGES {
            return Err(self.unreadable("the list does not end"));
        }
        let separator = if self.path.contains('?') { '&' } else { '?' };
        let mut list = loop {
            // The token is in base64's alphabet for URLs.
            let path = format!(
                "{}{separator}limit={}&continue={token}",
                self.path, self.size
            );
            let request = HttpRequest {
                accept: self.accept,
                ..HttpRequest::get(&path)
            };
            match self.access.document(request).await {
                Err(error) if error.is_too_large() && self.size > 1 => {
                    self.size = self.size.div_ceil(4);
                }
                result => break result?.unwrap_or_default(),
            }
        };
        let next = list["metadata"]["continue"].as_str();
        self.token = next.filter(|token| !token.is_empty()).map(str::to_owned);
        match list.get_mut("items").map(Value::take) {
            Some(Value::Array(objects)) => Ok(Some(objects)),
            Some(Value::Null) => Ok(Some(Vec::new())),
            _ => Err(self.unreadable("expected a list")),
        }
    }

    /// Reads all pages, and keeps what `keep` makes of each object.
    pub async fn collect<T>(mut self, keep: impl Fn(&Value) -> T) -> Result<Vec<T>, ApiError> {
        let mut kept = Vec::new();
        while let Some(objects) = self.next_page().await? {
            kept.extend(objects.iter().map(&keep));
        }
        Ok(kept)
    }

    fn unreadable(&self, reason: &str) -> ApiError {
        ApiError::Unreadable {
            request: format!("GET {}", self.path),
            reason: reason.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apiserver::repeat::tests::serve;

    fn response(body: &str) -> String {
        format!("HTTP/1.1 200 OK\r\n\r\n{body}")
    }

    #[tokio::test]
    async fn all_pages_are_read_and_a_large_one_is_split() {
        let (access, paths) = serve(&[
            &response(r#"{"metadata": {"continue": "abc"}, "items": [1, 2]}"#),
            &response(&" ".repeat(2 << 20)),
            &response(r#"{"metadata": {}, "items": [3]}"#),
        ])
        .await;
        let found = Pages::new(&access, "/x?a=b")
            .collect(Value::to_string)
            .await;
        assert_eq!(found.unwrap(), ["1", "2", "3"]);
        let expected = [
            "/x?a=b&limit=48&continue=",
            "/x?a=b&limit=48&continue=abc",
            "/x?a=b&limit=12&continue=abc",
        ];
        assert_eq!(*paths.lock().unwrap(), expected);
    }

    #[tokio::test]
    async fn another_document_is_not_taken_for_an_empty_list() {
        let (access, _) = serve(&[&response("7")]).await;
        let error = Pages::new(&access, "/x").next_page().await.unwrap_err();
        assert_eq!(error.to_string(), "GET /x: expected a list");
    }
}
