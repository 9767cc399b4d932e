//! The digest of a replica: a hash of its schemas, tables, tags and rows at one version.
//!
//! It is the sum of one hash for each super table, table and row, so it does not depend on their order or on how they are
//! stored. It uses neither the clock nor the database's options: rows that KEEP only hides are included.

mod hash;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Error, Result, TableSchema, TableUid, Version};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use store::BlockScan;
use store::cold::ColdTier;

use crate::state::{CheckView, VnodeState};

/// The most tables that are read under one lock, and by one scan.
const CHUNK_TABLES: usize = 4_096;
/// The most scan batches and chunks of tables in one step.
const STEP_PIECES: usize = 32;

/// What one replica held at a version. Replicas that agree have equal digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    /// The version of the Check record.
    pub version: Version,
    /// Child and normal tables.
    pub tables: u64,
    /// Rows, including those that KEEP hides but expiry has not deleted.
    pub rows: u64,
    /// Covers schemas, table names, tags and rows. It is not cryptographic, and replicas of the previous release compute the same.
    pub hash: u64,
    /// The number of the next row that is written.
    pub next_row: u64,
}

/// Computes a digest in steps. Holds one chunk of tables and one scan at a time.
pub(crate) struct Digester {
    state: Arc<RwLock<VnodeState>>,
    view: Arc<CheckView>,
    digest: Digest,
    /// The first table of the next chunk; `None` after the last.
    next_table: Option<TableUid>,
    /// The tables of the current chunk whose rows are still to be read, by owner.
    unread: BTreeMap<TableUid, Vec<TableUid>>,
    scan: Option<(BlockScan, Arc<TableSchema>)>,
}

impl Digester {
    pub(crate) fn new(state: Arc<RwLock<VnodeState>>, view: Arc<CheckView>) -> Self {
        let digest = Digest { version: view.version, tables: 0, rows: 0, hash: 0, next_row: view.next_row };
        Self { state, view, digest, next_table: Some(TableUid(0)), unread: BTreeMap::new(), scan: None }
    }

    /// The tier in whose pool the next step must run, if it reads remote files.
    pub(crate) fn tier(&self) -> Option<&Arc<ColdTier>> {
        self.scan.as_ref()?.0.tier()
    }

    /// Does a bounded amount of work, and returns the digest at the end. Blocks on I/O.
    pub(crate) fn step(&mut self) -> Result<Option<Digest>> {
        let is_remote = self.tier().is_some();
        for _ in 0..STEP_PIECES {
            if !is_remote && self.tier().is_some() {
                break;
            }
            if let Some((mut scan, schema)) = self.scan.take() {
                let Some(block) = scan.next_block()? else { continue };
                self.digest.rows += block.rows() as u64;
                self.add(hash::of_rows(&block, &schema, self.view.store.precision)?);
                self.scan = Some((scan, schema));
            } else if let Some((owner, tables)) = self.unread.pop_first() {
                let schema = Arc::clone(schema_of(&self.view, owner)?);
                let scan = BlockScan::whole(&self.view.store, (owner, &schema), tables);
                self.scan = Some((scan, schema));
            } else if let Some(first) = self.next_table {
                self.add_tables(first)?;
            } else {
                return self.finish().map(Some);
            }
        }
        Ok(None)
    }

    /// Hashes the next chunk of tables, and queues them for a scan.
    fn add_tables(&mut self, first: TableUid) -> Result<()> {
        let (state, view) = (Arc::clone(&self.state), Arc::clone(&self.view));
        let state = state.read();
        let mut uids = state.tables.known_from(first);
        for uid in uids.by_ref().take(CHUNK_TABLES) {
            let Some(table) = state.tables.at(uid, view.version) else { continue };
            if table.dropped_at.is_some_and(|at| at <= view.version) {
                continue;
            }
            let owner = table.stable.unwrap_or(uid);
            let schema = schema_of(&view, owner)?;
            let tags = state.stables.arrange(owner, &table.tags.values, table.tags.schema, schema.version);
            self.add(hash::of_value(&(uid, owner, &*table.name, &*tags))?);
            self.digest.tables += 1;
            self.unread.entry(owner).or_default().push(uid);
        }
        self.next_table = uids.next();
        state.tables.check()
    }

    /// Adds the super tables and the schemas.
    fn finish(&mut self) -> Result<Digest> {
        let view = Arc::clone(&self.view);
        for stable in &view.stables {
            self.add(hash::of_value(&(stable.uid, &stable.name))?);
        }
        for (owner, schema) in &view.schemas {
            self.add(hash::of_value(&(owner, &**schema))?);
        }
        Ok(self.digest)
    }

    const fn add(&mut self, hash: u64) {
        self.digest.hash = self.digest.hash.wrapping_add(hash);
    }
}

fn schema_of(view: &CheckView, owner: TableUid) -> Result<&Arc<TableSchema>> {
    view.schemas.get(&owner).ok_or_else(|| Error::internal(format!("uid={owner} has tables but no schema")))
}
