//! Takes snapshots of the mnode and of all vgroups that agree with each other.
//!
//! The mnode comes last. A vnode that is behind the catalog catches up when it is opened, but one that is ahead could not
//! go back. So only a change of a database's vgroups needs another round. The level of the mnode's snapshot is the format of
//! all files, even if the upgrade was finalized meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use model::backup::{Database, Group, Listing, MNODE_GROUP, Missing};
use model::{Code, DatabaseInfo, Error, Result, VgroupId};
use routing::{Snapshot, Snapshots, keep_minutes};

/// Each snapshot takes a few fsyncs, and delays the flushes of its vgroup meanwhile.
const CONCURRENT_SNAPSHOTS: usize = 8;
const ROUNDS_MAX: usize = 50;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A vgroup, and whether it is retired. A snapshot from before a split does not serve for the retired vgroup.
type Key = (VgroupId, bool);
type Taken = BTreeMap<Key, Arc<dyn Snapshot>>;
/// The vgroups that are left out. `None` if the backup must be complete.
type Failed = Option<BTreeMap<Key, Error>>;

/// The snapshots of one backup.
#[derive(Debug)]
pub(crate) struct Capture {
    pub listing: Listing,
    /// For each of `listing.files`, its snapshot and its index there.
    pub files: Vec<(Arc<dyn Snapshot>, usize)>,
}

/// `taken_ns` is the time before the call.
pub(crate) async fn capture(
    snapshots: &Arc<dyn Snapshots>,
    taken_ns: i64,
    allows_missing: bool,
) -> Result<Capture> {
    let mut mnode = snapshots.take(MNODE_GROUP).await?;
    let mut failed: Failed = allows_missing.then(BTreeMap::new);
    let first_ids = Vec::from_iter(mnode.contents().catalog.databases.iter().map(|database| database.id));
    // A database that appears later has no rows yet at `taken_ns`. It is left empty, so that DDL cannot delay the backup.
    let missing = |mnode: &Arc<dyn Snapshot>, taken: &Taken| {
        let databases = mnode.contents().catalog.databases.iter();
        let wanted = databases
            .filter(|database| first_ids.contains(&database.id) || !database.splits.slots.is_empty());
        let keys = wanted.flat_map(|database| keys_of(database));
        Vec::from_iter(keys.filter(|key| !taken.contains_key(key)))
    };
    let mut taken = Taken::new();
    let mut keys = missing(&mnode, &taken);
    for _ in 0..ROUNDS_MAX {
        let failure = take_vgroups(snapshots, keys, &mut taken, &mut failed).await.err();
        mnode = snapshots.take(MNODE_GROUP).await?;
        keys = missing(&mnode, &taken);
        keys.retain(|key| failure_of(&failed, *key).is_none());
        match failure {
            _ if keys.is_empty() => return Ok(assemble(mnode, &taken, &failed, taken_ns)),
            // A vgroup that was dropped meanwhile is no longer among the keys.
            Some((key, error)) if keys.contains(&key) && !is_caused_by_ddl(&error) => {
                return Err(error.about(format_args!("(cannot back up vgroup {})", key.0)));
            }
            Some(_) => tokio::time::sleep(RETRY_PAUSE).await,
            None => {}
        }
    }
    Err(Error::with(Code::Conflict, "the vgroups kept changing during the backup")
        .hint("try again once SHOW TRANSACTIONS is empty"))
}

fn keys_of(database: &DatabaseInfo) -> Vec<Key> {
    database.log_vgroups().into_iter().map(|vgroup| (vgroup, database.is_retired(vgroup))).collect()
}

fn failure_of(failed: &Failed, key: Key) -> Option<&Error> {
    failed.as_ref()?.get(&key)
}

/// Adds the snapshots of `keys` to `taken`. Stops at the first failure that cannot be recorded in `failed`.
async fn take_vgroups(
    snapshots: &Arc<dyn Snapshots>,
    keys: Vec<Key>,
    taken: &mut Taken,
    failed: &mut Failed,
) -> Result<(), (Key, Error)> {
    let snapshots = Arc::clone(snapshots);
    let take = move |key: Key| {
        let snapshots = Arc::clone(&snapshots);
        async move { (key, snapshots.take(key.0.0).await) }
    };
    let mut results = stream::iter(keys).map(take).buffer_unordered(CONCURRENT_SNAPSHOTS).boxed();
    while let Some((key, result)) = results.next().await {
        match (result, failed.as_mut()) {
            (Ok(snapshot), _) => drop(taken.insert(key, snapshot)),
            (Err(error), Some(failed)) if !is_caused_by_ddl(&error) && error.code() != Code::ShuttingDown => {
                failed.insert(key, error);
            }
            (Err(error), _) => return Err((key, error)),
        }
    }
    Ok(())
}

fn is_caused_by_ddl(error: &Error) -> bool {
    matches!(error.code(), Code::InvalidVgroup | Code::DatabaseDropping | Code::Conflict)
}

fn assemble(mnode: Arc<dyn Snapshot>, taken: &Taken, failed: &Failed, taken_ns: i64) -> Capture {
    let catalog = &mnode.contents().catalog;
    let mut groups = vec![Group { created_ns: catalog.origin_ns, ..mnode.contents().group.clone() }];
    let mut snapshots = vec![&mnode];
    let (mut databases, mut missing) = (Vec::new(), Vec::new());
    for database in &catalog.databases {
        if failed.is_some() {
            let vgroups = database.log_vgroups().iter().map(|vgroup| vgroup.0).collect();
            databases.push(Database { name: database.name.clone(), vgroups });
        }
        for key @ (vgroup, is_retired) in keys_of(database) {
            if let Some(error) = failure_of(failed, key) {
                missing.push(Missing {
                    vgroup: vgroup.0,
                    database: database.name.clone(),
                    reason: error.to_string(),
                });
                continue;
            }
            let snapshot = taken.get(&key);
            let contents = snapshot.map(|snapshot| snapshot.contents());
            let empty = || Group { id: vgroup.0, checkpoint_ns: i64::MAX, ..Group::default() };
            // Before a split, the parent holds the rows. If the parent is gone, the child counts as created with the
            // database.
            let split_ns = database.parent_of(vgroup).and(contents).and_then(|found| found.log_started_ns);
            groups.push(Group {
                created_ns: split_ns.unwrap_or(database.create_time_ns),
                is_retired,
                keep_minutes: keep_minutes(database),
                ..contents.map_or_else(empty, |contents| contents.group.clone())
            });
            snapshots.extend(snapshot);
        }
    }
    let files = snapshots.iter().flat_map(|snapshot| {
        (0..snapshot.contents().files.len()).map(move |index| (Arc::clone(snapshot), index))
    });
    let mut listing = Listing {
        server: format!("{:016x}", catalog.origin_ns),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        format: mnode.level().number(),
        taken_ns,
        clocks: Vec::new(),
        zone: None,
        groups,
        files: snapshots.iter().flat_map(|snapshot| snapshot.contents().files.clone()).collect(),
        databases,
        missing,
    };
    for snapshot in &snapshots {
        listing.add_clock(&snapshot.contents().clock);
    }
    Capture { listing, files: files.collect() }
}
