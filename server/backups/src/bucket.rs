//! Blocking access to the objects of one bucket. Every request has a time limit, and is retried a few times.

mod client;
mod failure;
pub(crate) mod parts;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use tokio::runtime::{Builder, Handle, Runtime};

use self::client::Client;
use crate::access::Access;
use crate::error::{Error, ErrorKind, if_found};
use crate::location::Url;
use crate::manifest::Manifest;

/// Maximum number of keys in a listing: hourly backups of more than ten years.
const KEYS_MAX: usize = 100_000;
/// Parallel requests for small objects: a thousand manifests then take a few seconds.
const REQUESTS_AT_A_TIME: usize = 16;

pub(crate) struct Bucket {
    url: Url,
    client: Box<dyn Client>,
    runtime: Handle,
    _thread: Thread,
}

/// The owner of the thread that serves the connections. Unlike a `Runtime`, it may be dropped in async code.
struct Thread(Option<Runtime>);

impl Drop for Thread {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Bucket {
    /// Opens the whole bucket of `url`.
    pub fn open(url: &Url, access: &Access) -> Result<Arc<Bucket>, Error> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|error| Error::io("start a thread", &error))?;
        let client = runtime.block_on(client::create(url, access))?;
        Ok(Arc::new(Bucket {
            url: url.clone(),
            client,
            runtime: runtime.handle().clone(),
            _thread: Thread(Some(runtime)),
        }))
    }

    pub fn download(self: &Arc<Self>, key: &str) -> Result<Download, Error> {
        let chunks = self.call("read", key, async |path| self.client.get(path).await)?.into_stream();
        Ok(Download {
            chunks: chunks.fuse().boxed(),
            rest: Bytes::new(),
            key: key.to_owned(),
            bucket: self.clone(),
        })
    }

    /// Whether an object exists. It uses GET, because the answer to HEAD does not show whether the bucket is missing.
    pub fn has(self: &Arc<Self>, key: &str) -> Result<bool, Error> {
        Ok(if_found(self.download(key))?.is_some())
    }

    /// Reads a small object, if it exists. One that is larger than any manifest is returned as empty.
    pub fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.get_each([key.to_owned()].into_iter())?.pop().flatten())
    }

    /// Like [`Bucket::get`], for many objects.
    pub fn get_each(&self, keys: impl Iterator<Item = String>) -> Result<Vec<Option<Vec<u8>>>, Error> {
        let requests = stream::iter(keys).map(|key| async move {
            let read = self.request("read", &key, async |path| {
                let object = self.client.get(path).await?;
                if object.meta.size > Manifest::BYTES_MAX as u64 {
                    return Ok(Vec::new());
                }
                Ok(object.bytes().await?.to_vec())
            });
            if_found(read.await)
        });
        self.runtime.block_on(requests.buffered(REQUESTS_AT_A_TIME).try_collect())
    }

    pub fn put(&self, key: &str, bytes: &[u8]) -> Result<(), Error> {
        self.call("write", key, async |path| self.client.put(path, bytes.to_vec().into()).await).map(drop)
    }

    /// Deletes an object, if it exists.
    pub fn delete(&self, key: &str) -> Result<(), Error> {
        if_found(self.call("delete", key, async |path| self.client.delete(path).await)).map(drop)
    }

    /// Returns the selected keys at any depth below `folder`.
    pub fn keys(&self, folder: &str, select: fn(&str) -> bool) -> Result<BTreeSet<String>, Error> {
        let keys: BTreeSet<String> = self.call("list", folder, async |path| {
            let keys = self.client.list(Some(path)).map_ok(|object| String::from(object.location));
            keys.try_filter(|key| std::future::ready(select(key))).take(KEYS_MAX + 1).try_collect().await
        })?;
        if keys.len() > KEYS_MAX {
            let message = format!(
                "{} has more than {KEYS_MAX} backups: use a longer prefix",
                self.url.with_key(folder)
            );
            return Err(Error::new(ErrorKind::InvalidRequest, message));
        }
        Ok(keys)
    }

    fn call<T>(
        &self,
        verb: &str,
        key: &str,
        send: impl AsyncFnOnce(&Path) -> object_store::Result<T>,
    ) -> Result<T, Error> {
        self.runtime.block_on(self.request(verb, key, send))
    }

    async fn request<T>(
        &self,
        verb: &str,
        key: &str,
        send: impl AsyncFnOnce(&Path) -> object_store::Result<T>,
    ) -> Result<T, Error> {
        let result = async { send(&Path::parse(key)?).await }.await;
        result.map_err(|error| {
            let (kind, cause) = failure::classify(&error);
            Error::new(kind, format!("cannot {verb} {}: {cause}", self.url.with_key(key)))
        })
    }
}

/// A reader of one object. After a broken connection, it continues at the same offset. Its errors wrap an [`Error`].
pub(crate) struct Download {
    chunks: BoxStream<'static, object_store::Result<Bytes>>,
    rest: Bytes,
    key: String,
    bucket: Arc<Bucket>,
}

impl Read for Download {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            let next = self.bucket.call("read", &self.key, async |_| self.chunks.try_next().await);
            let Some(chunk) = next.map_err(io::Error::other)? else { return Ok(0) };
            self.rest = chunk;
        }
        (&mut self.rest).reader().read(buf)
    }
}
