//! A cold store in an S3 bucket. The client in [`s3`] repeats its requests and bounds their time.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use model::cold::ColdSort as _;
use model::{Code, Error, Result};
use object_store::path::Path;
use object_store::{ObjectStoreExt as _, PutPayload};
use s3::{Objects, S3Options, SettingsError};
use store::cold::{ColdStore, ListedObject};

use super::runtime::{StoreRuntime, lost};

/// How much of the library's error is shown.
const CAUSE_CHARS_MAX: usize = 512;
/// The values of the `AWS_*` variables with these words in their name are never shown.
const SECRET_WORDS: [&str; 3] = ["KEY", "TOKEN", "PROXY"];

pub(super) struct BucketStore {
    bucket: Arc<Bucket>,
    runtime: StoreRuntime,
}

struct Bucket {
    /// An error if the credentials are missing or malformed.
    client: Result<Box<dyn Objects>>,
    prefix: Path,
    url: String,
    secrets: Vec<String>,
}

impl BucketStore {
    pub fn open(
        bucket: &str,
        prefix: Path,
        url: &str,
        options: &S3Options,
        timeout: Duration,
    ) -> Result<Self> {
        let mut secrets = Vec::new();
        for (name, value) in &options.variables {
            let is_secret = name.starts_with("AWS_") && SECRET_WORDS.iter().any(|word| name.contains(word));
            if is_secret && !value.trim().is_empty() {
                secrets.push(value.trim().to_owned());
            }
        }
        // One may be a part of another.
        secrets.cold_sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        let client = match s3::client(bucket, options, timeout) {
            Ok(client) => Ok(Box::new(client) as Box<dyn Objects>),
            Err(error) => {
                let error = unusable(error, url, &secrets);
                tracing::warn!(%error, "no file can move, and remote files cannot be read");
                Err(error)
            }
        };
        let bucket = Arc::new(Bucket { client, prefix, url: url.to_owned(), secrets });
        Ok(Self { bucket, runtime: StoreRuntime::start(url)? })
    }
}

impl ColdStore for BucketStore {
    fn put(&self, key: &str, bytes: Bytes) -> BoxFuture<'static, Result<()>> {
        let (bucket, key) = (Arc::clone(&self.bucket), key.to_owned());
        self.runtime.run(async move {
            let written = bucket.client()?.write(&bucket.path(&key), PutPayload::from(bytes)).await;
            written.map_err(|cause| bucket.failed("write", &key, &cause))
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>> {
        let (bucket, key) = (Arc::clone(&self.bucket), key.to_owned());
        self.runtime.run(async move { bucket.get(&key, range).await })
    }

    fn length(&self, key: &str) -> BoxFuture<'static, Result<Option<u64>>> {
        let (bucket, key) = (Arc::clone(&self.bucket), key.to_owned());
        self.runtime.run(async move { bucket.length(&key).await })
    }

    fn list(&self, prefix: &str) -> BoxFuture<'static, Result<Vec<ListedObject>>> {
        let (bucket, prefix) = (Arc::clone(&self.bucket), prefix.to_owned());
        self.runtime.run(async move { bucket.list(&prefix).await })
    }

    fn delete(&self, key: &str) -> BoxFuture<'static, Result<()>> {
        let (bucket, key) = (Arc::clone(&self.bucket), key.to_owned());
        self.runtime.run(async move {
            let removed = bucket.client()?.remove(vec![bucket.path(&key)]).await;
            removed.map_err(|cause| bucket.failed("delete", &key, &cause))
        })
    }
}

impl Bucket {
    fn client(&self) -> Result<&dyn Objects> {
        self.client.as_deref().map_err(Error::clone)
    }

    fn path(&self, key: &str) -> Path {
        key.split('/').filter(|part| !part.is_empty()).fold(self.prefix.clone(), |path, part| path.join(part))
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        let failure = match self.client()?.store().get_range(&self.path(key), range.clone()).await {
            Ok(bytes) if bytes.len() as u64 == range.end.saturating_sub(range.start) => return Ok(bytes),
            Ok(_) => {
                let detail = format!("the response was cut short: object={}/{key}", self.url);
                Error::with(Code::ColdStoreUnavailable, detail)
            }
            Err(object_store::Error::NotFound { .. }) => return Err(lost(&self.url, key, "missing")),
            Err(cause) if s3::is_outage(&cause) => return Err(self.failed("read", key, &cause)),
            Err(cause) => self.failed("read", key, &cause),
        };
        // Only its length tells a short object from a response that was cut.
        match self.length(key).await {
            Ok(Some(length)) if length < range.end => Err(lost(&self.url, key, "too short")),
            _ => Err(failure),
        }
    }

    async fn length(&self, key: &str) -> Result<Option<u64>> {
        match self.client()?.store().head(&self.path(key)).await {
            Ok(object) => Ok(Some(object.size)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(cause) => Err(self.failed("read", key, &cause)),
        }
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>> {
        // The library lists only whole segments of a path.
        let directory = self.path(prefix.rsplit_once('/').map_or("", |(directory, _)| directory));
        let (mut objects, mut listed) = (self.client()?.store().list(Some(&directory)), Vec::new());
        loop {
            let Some(object) = objects.next().await else { return Ok(listed) };
            let object = object.map_err(|cause| self.failed("list", prefix, &cause))?;
            let (location, root): (&str, &str) = (object.location.as_ref(), self.prefix.as_ref());
            let key = location.strip_prefix(root);
            if let Some(key) =
                key.map(|key| key.trim_start_matches('/')).filter(|key| key.starts_with(prefix))
            {
                listed.push(ListedObject { key: key.to_owned(), bytes: object.size });
            }
        }
    }

    /// `cause` is not chained, because it can hold credentials.
    fn failed(&self, action: &str, key: &str, cause: &object_store::Error) -> Error {
        let cause = redact(&s3::explain(cause), &self.secrets);
        Error::with(Code::ColdStoreUnavailable, format_args!("cannot {action} {}/{key}: {cause}", self.url))
    }
}

fn unusable(error: SettingsError, url: &str, secrets: &[String]) -> Error {
    let (problem, hint) = match error {
        SettingsError::NoCredentials => (
            "no S3 credentials".to_owned(),
            "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or tiering.instance_credentials on AWS",
        ),
        SettingsError::Invalid { problem, hint } => (redact(&problem, secrets), hint),
    };
    Error::with(Code::ColdStoreUnavailable, format_args!("{problem}: url={url}"))
        .hint(format!("{hint}, and restart the server"))
}

/// Removes the credentials from the text of an error. A store's response can repeat the key's id, the session token and
/// the signed request after its message. That includes the credentials of an instance, which `secrets` lacks.
pub(super) fn redact(text: &str, secrets: &[String]) -> String {
    let mut text = match text.split_once('<') {
        None => text.to_owned(),
        Some((before, _)) => {
            let element = |name: &str| {
                let content = text.split_once(&format!("<{name}>"))?.1;
                Some(content.split_once('<')?.0)
            };
            let elements = Vec::from_iter(["Code", "Message"].into_iter().filter_map(element));
            format!("{before}{}", elements.join(": "))
        }
    };
    for secret in secrets {
        text = text.replace(secret, "***");
    }
    // The query of a signed URL has the token, in another encoding.
    let words = text.split_whitespace().map(|word| word.split_once('?').map_or(word, |(path, _)| path));
    Vec::from_iter(words).join(" ").chars().take(CAUSE_CHARS_MAX).collect()
}

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BucketStore").field("url", &self.bucket.url).finish_non_exhaustive()
    }
}
