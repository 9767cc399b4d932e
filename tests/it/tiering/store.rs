//! The cold store of one test.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tempfile::TempDir;

use super::proxy::Proxy;
use crate::support::Variable;
use crate::support::s3::{self, S3};

/// Environment variables that override those of [`Store::variables`].
pub type Settings<'a> = &'a [(&'static str, &'a str)];

/// A sweep deletes what it finds unused at once, so one that misses a stub loses rows.
pub const EAGER_SWEEPS: Settings<'static> =
    &[("TIDEMARK_TIERING_SWEEP_PERIOD_MS", "200"), ("TIDEMARK_TIERING_UNUSED_MS", "0")];

pub enum Store {
    Directory(TempDir),
    /// A prefix in the bucket `cold`.
    Bucket {
        proxy: Proxy,
        s3: Arc<S3>,
        prefix: String,
    },
}

impl Store {
    pub fn directory() -> Self {
        let store = Self::Directory(TempDir::new().unwrap());
        fs::create_dir(store.root()).unwrap();
        store
    }

    pub fn moto() -> Self {
        static RUNNING: Mutex<Weak<S3>> = Mutex::new(Weak::new());
        Self::bucket(&RUNNING, S3::moto)
    }

    pub fn seaweedfs() -> Self {
        static RUNNING: Mutex<Weak<S3>> = Mutex::new(Weak::new());
        Self::bucket(&RUNNING, S3::seaweedfs)
    }

    /// Tests that overlap share a server, because starting one takes seconds.
    fn bucket(running: &Mutex<Weak<S3>>, start: fn() -> S3) -> Self {
        static PREFIXES: AtomicU32 = AtomicU32::new(0);
        let mut running = running.lock();
        let s3 = running.upgrade().unwrap_or_else(|| {
            let s3 = start();
            s3.python("s3.create_bucket(Bucket='cold')");
            // SeaweedFS stalls uploads while it creates its volumes, but may accept the first one at once.
            s3.python("for _ in range(3): s3.put_object(Bucket='cold', Key='ready', Body=b'ready' * 1000)");
            Arc::new(s3)
        });
        *running = Arc::downgrade(&s3);
        let prefix = format!("site/{}", PREFIXES.fetch_add(1, Ordering::Relaxed));
        Self::Bucket { proxy: Proxy::start(s3.address()), s3, prefix }
    }

    /// The environment of a server that moves files of any size here, only for SSMIGRATE, and neither sweeps nor scrubs.
    pub fn variables(&self, settings: Settings<'_>) -> Vec<Variable> {
        // An empty variable counts as unset, so no real credentials or endpoint can be used.
        let inherited = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let inherited = inherited.filter(|name| name.starts_with("AWS_"));
        let mut variables: Vec<(&'static str, String)> =
            inherited.map(|name| (&*name.leak(), String::new())).collect();
        match self {
            Self::Directory(_) => variables.push(("TIDEMARK_TIERING_URL", self.root().display().to_string())),
            Self::Bucket { proxy, prefix, .. } => {
                variables.extend(s3::variables(proxy.address));
                variables.push(("TIDEMARK_TIERING_URL", format!("s3://cold/{prefix}")));
            }
        }
        let defaults: Settings<'_> = &[
            ("NO_PROXY", "127.0.0.1"),
            ("TIDEMARK_SCRUB_PERIOD_MS", "0"),
            ("TIDEMARK_TIERING_FILE_BYTES_MIN", "1"),
            ("TIDEMARK_TIERING_SWEEP_PERIOD_MS", "0"),
        ];
        variables.extend(defaults.iter().chain(settings).map(|&(name, value)| (name, value.to_owned())));
        variables.into_iter().map(|(name, value)| (name, value.into())).collect()
    }

    /// Only for a bucket.
    pub fn proxy(&self) -> &Proxy {
        let Self::Bucket { proxy, .. } = self else { panic!("a directory has no proxy") };
        proxy
    }

    /// Only for a directory.
    pub fn root(&self) -> PathBuf {
        let Self::Directory(dir) = self else { panic!("a bucket has no path") };
        dir.path().join("cold")
    }

    /// Leaves an empty directory, as a volume that is not mounted does, or reverses that.
    pub fn set_mounted(&self, is_mounted: bool) {
        let (root, volume) = (self.root(), self.root().with_file_name("volume"));
        if is_mounted {
            // It fails if the server has written below the mount point.
            fs::remove_dir(&root).unwrap();
            fs::rename(volume, root).unwrap();
        } else {
            fs::rename(&root, volume).unwrap();
            fs::create_dir(root).unwrap();
        }
    }

    /// The keys below the prefix, in order.
    pub fn keys(&self) -> Vec<String> {
        let mut keys = match self {
            Self::Directory(_) => {
                let root = self.root();
                let files = entries(&root).into_iter().flat_map(|dir| entries(&dir));
                Vec::from_iter(files.map(|path| path.strip_prefix(&root).unwrap().display().to_string()))
            }
            Self::Bucket { s3, prefix, .. } => {
                let objects =
                    format!("s3.list_objects_v2(Bucket='cold', Prefix='{prefix}/').get('Contents', [])");
                let listed = s3.python(&format!("for o in {objects}: print(o['Key'])"));
                Vec::from_iter(listed.lines().map(|key| key[prefix.len() + 1..].to_owned()))
            }
        };
        keys.sort();
        keys
    }

    /// The keys with the content of data files.
    pub fn parts(&self) -> Vec<String> {
        self.keys().into_iter().filter(|key| is_part(key)).collect()
    }

    pub fn remove(&self, key: &str) {
        match self {
            Self::Directory(_) => fs::remove_file(self.root().join(key)).unwrap(),
            Self::Bucket { s3, prefix, .. } => {
                s3.python(&format!("s3.delete_object(Bucket='cold', Key='{prefix}/{key}')"));
            }
        }
    }

    /// Changes the first row of a stub's object, but not its length. Only for a directory.
    pub fn corrupt(&self, stub: &Path) {
        let path = self.root().join(key_of(stub));
        let mut bytes = fs::read(&path).unwrap();
        bytes[10] ^= 1;
        fs::write(path, bytes).unwrap();
    }
}

/// Whether `key` ends with `<32 hex digits>.<part>`.
pub fn is_part(key: &str) -> bool {
    let name = key.rsplit('/').next().and_then(|name| name.split_once('.'));
    name.is_some_and(|(number, part)| number.len() == 32 && part.parse::<u32>().is_ok())
}

/// The key of the first part of the object that `X.<store>-<number>.stub` names.
pub fn key_of(stub: &Path) -> String {
    format!("{}.0", stub.to_str().unwrap().rsplit('.').nth(1).unwrap().replace('-', "/"))
}

/// In order. A directory that has just been removed has none.
pub fn entries(dir: &Path) -> Vec<PathBuf> {
    let mut paths =
        Vec::from_iter(fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()));
    paths.sort();
    paths
}
