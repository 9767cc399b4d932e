//! The cold store of a node: a bucket or a directory, and the settings of tiering.
//!
//! Highest first: `marker` tells a wrong store from a lost object, `bucket` and `directory` are the stores, and `runtime`
//! keeps their waiting away from the server's threads.

mod bucket;
mod directory;
pub(crate) mod marker;
mod runtime;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use s3::{Location, S3Options, SettingsError};
use store::cold::{ColdStore, ColdTier, TierOptions};
use vnode::MeasureDisk;
use wal::Disk;

use self::bucket::BucketStore;
use self::directory::DirectoryStore;
use self::marker::MarkedStore;

/// When files move, and when their objects are deleted. The fields are the keys of `[tiering]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierSettings {
    /// The bound of the block cache on the local disk.
    pub cache_bytes: u64,
    /// Smaller files stay local.
    pub file_bytes_min: u64,
    /// A time bucket moves once it has got no new file for this long.
    pub quiet_ms: u64,
    /// An object is deleted once no node has used it for this long.
    pub unused_ms: u64,
    /// The time between two sweeps. 0 for none.
    pub sweep_period_ms: u64,
    /// How long a request to the store may make no progress.
    pub timeout_ms: u64,
}

impl Default for TierSettings {
    fn default() -> Self {
        Self {
            cache_bytes: 1 << 30,
            file_bytes_min: 1 << 20,
            quiet_ms: 3_600_000,
            unused_ms: 7 * 24 * 3_600_000,
            sweep_period_ms: 3_600_000,
            timeout_ms: 30_000,
        }
    }
}

/// A bucket or a directory. It holds no credential.
#[derive(Clone, Debug)]
pub struct StoreAddress {
    location: Location,
    endpoint: Option<String>,
}

impl StoreAddress {
    /// Checks the settings `url` and `endpoint`. An empty `endpoint` leaves it to the environment.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`]. It does not repeat the values, because a wrong one may hold a password.
    pub fn parse(url: &str, endpoint: &str) -> Result<Self> {
        const URL_HINT: &str = "write s3://BUCKET/PREFIX or the absolute path of a directory; put credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        let invalid = |key: &str, problem: &str, hint: &str| {
            Error::with(Code::InvalidConfig, format_args!("tiering.{key}: {problem}")).hint(hint)
        };
        if !url.starts_with('/') && url.contains(['@', '?']) {
            return Err(invalid("url", "it has a user, a password or a query", URL_HINT));
        }
        let location =
            Location::parse(Path::new(url)).map_err(|problem| invalid("url", &problem, URL_HINT))?;
        match &location {
            Location::Directory(path) if path.is_relative() => {
                return Err(invalid("url", "the path is not absolute", URL_HINT));
            }
            Location::Directory(_) if !endpoint.is_empty() => {
                return Err(invalid("endpoint", "tiering.url is a directory", "remove tiering.endpoint"));
            }
            _ => {}
        }
        let endpoint = Some(endpoint).filter(|endpoint| !endpoint.is_empty());
        if let Some(Err(SettingsError::Invalid { problem, hint })) = endpoint.map(s3::check_endpoint) {
            return Err(invalid("endpoint", &problem, hint));
        }
        Ok(Self { location, endpoint: endpoint.map(str::to_owned) })
    }
}

/// What a node needs to move files. Pass it to [`DataDir::with_tiering`](super::data_dir::DataDir::with_tiering).
#[derive(Clone, Debug)]
pub struct Tiering {
    /// Simulations give all their nodes the same [`store::cold::MemoryStore`].
    pub store: Arc<dyn ColdStore>,
    /// The store's name in messages.
    pub url: String,
    /// The other keys of `[tiering]`.
    pub settings: TierSettings,
    /// As [`TierOptions::seed`].
    pub seed: Option<u128>,
}

impl Tiering {
    /// Tiering to `store` with the default settings.
    #[must_use]
    pub fn new(store: Arc<dyn ColdStore>, url: String) -> Self {
        Self { store, url, settings: TierSettings::default(), seed: None }
    }

    /// Tiering to a bucket or a directory. Makes no request. If `variables`, the environment, has missing or malformed
    /// credentials, it logs a warning and every request fails, so that the server still serves its local data.
    ///
    /// # Errors
    /// [`Code::Io`] if no thread can be started.
    pub fn open(
        address: StoreAddress,
        variables: BTreeMap<String, String>,
        instance_credentials: bool,
        settings: TierSettings,
    ) -> Result<Self> {
        let timeout = Duration::from_millis(settings.timeout_ms);
        let tiering = match address.location {
            Location::Bucket { bucket, prefix, url } => {
                let options = S3Options { variables, endpoint: address.endpoint, instance_credentials };
                Self::new(Arc::new(BucketStore::open(&bucket, prefix, &url, &options, timeout)?), url)
            }
            Location::Directory(root) => {
                let url = root.display().to_string();
                Self::new(Arc::new(DirectoryStore::open(root, timeout)?), url)
            }
        };
        Ok(Self { settings, ..tiering })
    }
}

/// The open tier of a node.
#[derive(Debug)]
pub(crate) struct Tier {
    pub cold: Arc<ColdTier>,
    /// The store of `cold`.
    pub marked: MarkedStore,
    pub settings: TierSettings,
}

/// Where the block cache is, and how much it leaves free.
pub(crate) struct CacheSpace {
    pub dir: PathBuf,
    pub disk: Arc<dyn Disk>,
    pub measure: MeasureDisk,
    pub free_bytes_min: u64,
}

impl Tier {
    /// Makes no request. Blocks.
    pub fn open(tiering: Tiering, cache: CacheSpace) -> Result<Self> {
        let Tiering { store, url, settings, seed } = tiering;
        let marked = MarkedStore::new(store, &url);
        let options = TierOptions {
            url,
            seed,
            cache_bytes: settings.cache_bytes,
            free_bytes_min: cache.free_bytes_min,
            file_bytes_min: settings.file_bytes_min,
            quiet: Duration::from_millis(settings.quiet_ms),
            timeout: Duration::from_millis(settings.timeout_ms),
            ..TierOptions::new(None, cache.dir)
        };
        let cold = ColdTier::open(options, Arc::new(marked.clone()), cache.disk, Some(cache.measure))?;
        Ok(Self { cold, marked, settings })
    }
}
