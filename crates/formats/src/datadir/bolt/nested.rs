//! Buckets inside buckets. etcd has none; containerd keeps its images in them.

use super::bucket::Bucket;
use super::entries::Entries;
use super::error::BoltError;
use super::image::Image;
use super::read_at::ReadAt;
use super::walk::Walk;

/// A key and its value.
type Pair = (Vec<u8>, Vec<u8>);

impl<R: ReadAt> Image<R> {
    /// The entries of the bucket at the end of a path of bucket names; none if there is no such
    /// bucket. The value of an inner bucket is its header.
    ///
    /// # Errors
    /// The source fails, or a defect is found.
    pub fn nested(&self, path: &[&[u8]]) -> Result<Vec<Pair>, BoltError> {
        let mut buckets = self.buckets()?;
        let mut pairs = Vec::new();
        for (depth, name) in path.iter().enumerate() {
            let Some(bucket) = buckets.drain(..).find(|bucket| bucket.name == *name) else {
                return Ok(Vec::new());
            };
            let walk = Walk::of_bucket(self, &bucket, self.page_set()).allow_nested();
            let mut entries = Entries::new(walk);
            while let Some(entry) = entries.next()? {
                match path.get(depth + 1) {
                    None => pairs.push((entry.key.to_vec(), entry.value.to_vec())),
                    Some(next) if entry.key == *next => buckets.push(Bucket::parse(&entry)?),
                    Some(_) => {}
                }
            }
        }
        Ok(pairs)
    }
}
