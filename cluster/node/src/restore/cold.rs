//! Restores old data files into a cold store, one at a time, so that the disk need not hold them all.
//!
//! A backup lists every file as local. The files that move are those that the server would move: past SS_KEEPLOCAL, and not
//! too small. All objects are written below the store id of the restored server, which no other server has.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::backup::directory_of;
use model::cold::ColdCollect as _;
use model::invariant::Invariant as _;
use model::{Clock as _, Code, Error, Result, VgroupId};
use routing::SystemClock;
use store::cold::{ColdTier, ObjectName, TierOptions};
use store::{FileMeta, replace_by_stub};

use super::finish::{Stubs, Unfinished, finish, store_id_of};
use super::plan::{DATA_DIR, PlannedFile, RestorePlan};
use super::report::RestoreReport;
use crate::local::scratch::blocking;
use crate::local::tier::marker::MarkedStore;
use crate::local::tier::{TierSettings, Tiering};

/// The tier needs the name of a cache directory. A restore reads no object, so it is never created.
const UNUSED_CACHE_DIR: &str = "unused-cache";

/// The place of a restored server in a cold store.
#[derive(Clone, Debug)]
pub struct ColdTarget {
    store: MarkedStore,
    settings: TierSettings,
    /// The time of the restore, which is the identity of the restored server.
    now_ns: i64,
}

impl ColdTarget {
    /// Chooses the store id, and checks that the store answers and that the id is free. Writes nothing.
    ///
    /// # Errors
    /// [`Code::ColdStoreUnavailable`]; [`Code::RestoreTarget`] if a server has that id.
    #[inline(never)]
    pub fn choose(tiering: Tiering) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let store = MarkedStore::new(tiering.store, &tiering.url);
            let target = Self { store, settings: tiering.settings, now_ns: SystemClock::default().now_ns() };
            if target.store.has_marker(store_id_of(target.now_ns)).await? {
                let detail = format!("another server uses {}", target.prefix());
                return Err(
                    Error::with(Code::RestoreTarget, detail).hint("check the clock, and restore again")
                );
            }
            Ok(target)
        })
    }

    /// The URL or path below which the restored server has all its objects, now and later. It ends with a slash.
    #[must_use]
    pub fn prefix(&self) -> String {
        let url = self.store.url.trim_end_matches('/');
        format!("{url}/{}", ObjectName::key_prefix(store_id_of(self.now_ns)))
    }
}

/// A restore into a cold store. Copy the [local files](Self::local_files), copy and [upload](Self::upload) each
/// [remote file](Self::remote_files), and then [finish](Self::finish).
#[derive(Debug)]
pub struct ColdRestore {
    /// The data files that stay on the disk.
    pub local_files: Vec<PlannedFile>,
    /// The data files that go to the store.
    pub remote_files: Vec<PlannedFile>,
    unfinished: Unfinished,
    target: ColdTarget,
    tier: Arc<ColdTier>,
    /// The remote files that are not uploaded yet, by their planned paths.
    pending: BTreeMap<PathBuf, (VgroupId, FileMeta)>,
    stubs: Stubs,
}

impl ColdRestore {
    /// Decides where each data file goes. `staged` must hold the other files of `plan`. Makes no request.
    ///
    /// # Errors
    /// As [`finish_restore`](super::finish_restore).
    #[inline(never)]
    pub fn begin(staged: &Path, plan: &RestorePlan, target: &ColdTarget) -> BoxFuture<'static, Result<Self>> {
        let (staged, plan, target) = (staged.to_owned(), plan.clone(), target.clone());
        Box::pin(blocking(move || Self::divide(Unfinished::read(staged, plan, target.now_ns)?, target)))
    }

    fn divide(unfinished: Unfinished, target: ColdTarget) -> Result<Self> {
        let Unfinished { staged, plan, disk, vgroups, .. } = &unfinished;
        let mut pending = BTreeMap::new();
        for (vgroup, database) in vgroups {
            let group = plan.groups.get(&vgroup.0).invariant("a restored vgroup is planned")?;
            let dir = staged.join(directory_of(vgroup.0));
            let old = vnode::files_past_keep_local(disk, &dir, &database.options, group.files_ns)?;
            for file in old.into_iter().filter(|file| file.bytes >= target.settings.file_bytes_min) {
                pending.insert(data_dir(*vgroup).join(&file.name), (*vgroup, file));
            }
        }
        // The plan can have vgroups that did not exist at the restored time.
        let dirs: BTreeSet<PathBuf> = vgroups.iter().map(|(vgroup, _)| data_dir(*vgroup)).cold_collect();
        let needed =
            plan.files.iter().filter(|file| file.path.parent().is_some_and(|dir| dirs.contains(dir)));
        let (remote_files, local_files): (Vec<_>, Vec<_>) =
            needed.cloned().partition(|file| pending.contains_key(&file.path));
        let options = TierOptions {
            url: target.store.url.to_string(),
            timeout: Duration::from_millis(target.settings.timeout_ms),
            ..TierOptions::new(Some(store_id_of(target.now_ns)), staged.join(UNUSED_CACHE_DIR))
        };
        let tier = ColdTier::open(options, Arc::new(target.store.clone()), Arc::clone(disk), None)?;
        Ok(Self { local_files, remote_files, unfinished, target, tier, pending, stubs: Stubs::new() })
    }

    /// Creates the prefix in the store. It must precede the uploads.
    ///
    /// # Errors
    /// [`Code::ColdStoreUnavailable`].
    #[inline(never)]
    pub fn create_prefix(&self) -> BoxFuture<'static, Result<()>> {
        let target = self.target.clone();
        Box::pin(async move { target.store.put_marker(store_id_of(target.now_ns)).await })
    }

    /// Uploads a remote file that has been copied, and replaces it by its stub.
    ///
    /// # Errors
    /// [`Code::ColdStoreUnavailable`]; damage; I/O errors.
    #[inline(never)]
    pub fn upload<'a>(&'a mut self, file: &'a PlannedFile) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (vgroup, meta) =
                self.pending.remove(&file.path).invariant("a remote file is uploaded once")?;
            let dir = self.unfinished.staged.join(data_dir(vgroup));
            let moved = replace_by_stub(&self.tier, &self.unfinished.disk, &dir, &meta).await?;
            let remote = moved.remote.invariant("an uploaded file has an object")?;
            self.stubs.entry(vgroup).or_default().insert(moved.name, remote);
            Ok(())
        })
    }

    /// Makes a data directory of the staged one.
    ///
    /// # Errors
    /// As [`finish_restore`](super::finish_restore).
    #[inline(never)]
    pub fn finish(self) -> BoxFuture<'static, Result<RestoreReport>> {
        let Self { unfinished, stubs, .. } = self;
        Box::pin(blocking(move || finish(unfinished, &stubs)))
    }
}

/// Relative to the staged directory.
fn data_dir(vgroup: VgroupId) -> PathBuf {
    Path::new(&directory_of(vgroup.0)).join(DATA_DIR)
}
