//! Blocking access to the objects of one bucket. Every request has a time limit, and is retried a few times.

mod client;
mod failure;
mod listing;
pub(crate) mod parts;

use std::io::{self, Read};
use std::sync::{Arc, OnceLock};

use bytes::{Buf as _, Bytes};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use tokio::runtime::{Builder, Handle, Runtime};

use self::client::Client;
use crate::access::Access;
use crate::error::{Error, ErrorKind, if_found};
use crate::location::{Location, Service, Url};
use crate::manifest::Manifest;

/// Maximum number of files in a listing: archives and manifests of hourly backups for more than ten years.
pub(crate) const FILES_MAX: usize = 200_000;
/// Parallel requests for small objects: a thousand manifests then take a few seconds.
const REQUESTS_AT_A_TIME: usize = 16;

/// The size and the age of an object or a file.
#[derive(Clone, Copy)]
pub(crate) struct Stored {
    pub size_bytes: u64,
    pub modified_ms: i64,
}

pub(crate) struct Bucket {
    url: Url,
    access: Access,
    configured: Box<dyn Client>,
    /// The client that replaces `configured` after [`Bucket::add_checksums`].
    with_checksums: OnceLock<Box<dyn Client>>,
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
            access: access.clone(),
            configured: client,
            with_checksums: OnceLock::new(),
            runtime: runtime.handle().clone(),
            _thread: Thread(Some(runtime)),
        }))
    }

    /// Sends a checksum with each further write. Returns false if that changes nothing.
    pub fn add_checksums(&self) -> Result<bool, Error> {
        if self.url.service != Service::S3 || self.access.variable(client::CHECKSUM_VARIABLE).is_some() {
            return Ok(false);
        }
        let mut access = self.access.clone();
        access.variables.insert(client::CHECKSUM_VARIABLE.to_owned(), "sha256".to_owned());
        Ok(self.with_checksums.set(self.runtime.block_on(client::create(&self.url, &access))?).is_ok())
    }

    pub fn download(self: &Arc<Self>, key: &str) -> Result<Download, Error> {
        let chunks = self.call("read", key, async |path| self.client().get(path).await)?.into_stream();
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
        self.runtime.block_on(self.read_small(key))
    }

    /// Like [`Bucket::get`], for many objects. The results have the order of the keys.
    pub fn get_each(&self, keys: Vec<String>) -> impl Iterator<Item = Result<Option<Vec<u8>>, Error>> {
        let requests = stream::iter(keys).map(move |key| async move { self.read_small(&key).await });
        let mut answers = requests.buffered(REQUESTS_AT_A_TIME);
        std::iter::from_fn(move || self.runtime.block_on(answers.next()))
    }

    async fn read_small(&self, key: &str) -> Result<Option<Vec<u8>>, Error> {
        let read = self.request("read", key, async |path| {
            let object = self.client().get(path).await?;
            if object.meta.size > Manifest::BYTES_MAX as u64 {
                return Ok(Vec::new());
            }
            Ok(object.bytes().await?.to_vec())
        });
        if_found(read.await)
    }

    pub fn put(&self, key: &str, bytes: &[u8]) -> Result<(), Error> {
        self.call("write", key, async |path| self.client().put(path, bytes.to_vec().into()).await).map(drop)
    }

    /// Like [`Bucket::put`], without a copy of the bytes. It adds a checksum if Object Lock requires one.
    pub fn put_large(&self, key: &str, bytes: &Bytes) -> Result<(), Error> {
        let put = || {
            self.call("write", key, async |path| self.client().put(path, bytes.clone().into()).await)
                .map(drop)
        };
        match put() {
            Err(refusal) if refusal.kind == ErrorKind::IoFailed && self.add_checksums()? => put(),
            written => written,
        }
    }

    /// Deletes an object, if it exists.
    pub fn delete(&self, key: &str) -> Result<(), Error> {
        if_found(self.call("delete", key, async |path| self.client().delete(path).await)).map(drop)
    }

    /// Deletes many objects, and stops at the first failure.
    pub fn delete_all(&self, keys: impl Iterator<Item = String>) -> Result<(), Error> {
        let requests = stream::iter(keys).map(|key| async move {
            if_found(self.request("delete", &key, async |path| self.client().delete(path).await).await)
                .map(drop)
        });
        self.runtime.block_on(requests.buffered(REQUESTS_AT_A_TIME).try_collect())
    }

    fn client(&self) -> &dyn Client {
        &**self.with_checksums.get().unwrap_or(&self.configured)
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
            let hint = match (verb, kind, self.url.service) {
                ("delete", ErrorKind::AccessDenied | ErrorKind::IoFailed, _) => {
                    "; it may be locked against deletion"
                }
                // It must not count as missing, because a backup could then be overwritten.
                ("read", _, Service::S3) if failure::detail(&error) == "HTTP 403 AccessDenied" => {
                    "; the keys need s3:GetObject, and also s3:ListBucket to see that an object does not exist"
                }
                ("write", ErrorKind::AccessDenied, Service::S3) => {
                    "; if the bucket requires a KMS key, name it in kmsKeyID or AWS_SSE_KMS_KEY_ID"
                }
                _ => "",
            };
            let object = Location::Url(self.url.with_key(key));
            let warning =
                self.access.endpoint_warning(&object).map(|text| format!("; {text}")).unwrap_or_default();
            Error::new(kind, format!("cannot {verb} {object}: {cause}{hint}{warning}"))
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
