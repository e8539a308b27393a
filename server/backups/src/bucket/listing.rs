//! Lists the objects of a bucket. The search for backups skips the log archive, which has thousands of chunks a day.

use std::collections::BTreeMap;

use futures::TryStreamExt as _;
use object_store::ObjectMeta;

use super::{Bucket, FILES_MAX, Stored};
use crate::error::{Error, ErrorKind};
use crate::location::{CHUNK_SUFFIX, is_log_folder};

impl Bucket {
    /// Returns the objects with the selected keys, at any depth below `folder`.
    pub fn objects(
        &self,
        folder: &str,
        select: impl Fn(&str) -> bool,
    ) -> Result<BTreeMap<String, Stored>, Error> {
        let (mut objects, mut folders) = (BTreeMap::new(), vec![folder.to_owned()]);
        while let Some(current) = folders.pop() {
            let mut has_chunks = false;
            self.visit(&current, &mut |key, stored| {
                has_chunks = key.ends_with(CHUNK_SUFFIX);
                objects.extend(select(&key).then_some((key, stored)));
                !has_chunks && objects.len() <= FILES_MAX
            })?;
            if has_chunks {
                // Not every store lists in order, or can continue after a key. So each other folder gets its own request.
                let level = self.call("list", &current, async |path| {
                    self.client().list_with_delimiter(Some(path)).await
                })?;
                objects.extend(level.objects.into_iter().map(describe).filter(|(key, _)| select(key)));
                let below = level.common_prefixes.into_iter().map(String::from);
                folders.extend(below.filter(|below| below.len() > current.len() && !is_log_folder(below)));
            }
            if objects.len() > FILES_MAX {
                let message = format!(
                    "{} has more than {FILES_MAX} files of backups: use a longer prefix",
                    self.url.with_key(folder)
                );
                return Err(Error::new(ErrorKind::InvalidRequest, message));
            }
        }
        Ok(objects)
    }

    /// Returns the names of the folders directly below `folder`.
    pub fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        let level =
            self.call("list", folder, async |path| self.client().list_with_delimiter(Some(path)).await)?;
        Ok(level.common_prefixes.iter().filter_map(|below| below.filename().map(str::to_owned)).collect())
    }

    /// Calls `found` for each object at any depth below `folder`, until it returns false.
    pub fn visit(&self, folder: &str, found: &mut dyn FnMut(String, Stored) -> bool) -> Result<(), Error> {
        self.call("list", folder, async |path| {
            let mut all = self.client().list(Some(path));
            while all.try_next().await?.map(describe).is_some_and(|(key, stored)| found(key, stored)) {}
            Ok(())
        })
    }
}

fn describe(object: ObjectMeta) -> (String, Stored) {
    let stored = Stored { size_bytes: object.size, modified_ms: object.last_modified.timestamp_millis() };
    (object.location.into(), stored)
}
