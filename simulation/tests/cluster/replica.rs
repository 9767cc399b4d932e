//! A vnode or an mnode as a replicated set of numbers: rows of one table, or users.

use std::path::Path;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{ArrayRef, Int64Array, RecordBatch, TimestampMillisecondArray};
use arrow_schema::{Field, Schema};
use futures::TryStreamExt;
use mnode::{Mnode, MnodeOptions, PasswordCost, ROOT};
use model::{
    ColumnId, DataType, DatabaseId, DatabaseInfo, DatabaseOptions, DnodeId, ManualClock, Origin, Result,
    StableInfo, TableSchema, TableUid, Value, VgroupId,
};
use proto::write::{TableName, TableRun, WriteBlock};
use query::memory::QueryMemory;
use query::source::{ScanColumn, ScanOrder, ScanRequest, TimeRange, VnodeSource};
use raft::{Replication, Status};
use vnode::{StableDdl, Vnode, VnodeOptions, WriteRequest};

use crate::no_vnodes::NoVnodes;
use crate::oracle::Numbers;
use crate::volume::{Dir, Volume};

const START_MS: i64 = 1_700_000_000_000;
const START_NS: i64 = START_MS * 1_000_000;
const METER: TableUid = TableUid(7);
const VGROUP: VgroupId = VgroupId(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Mnode,
    Vnode,
}

#[derive(Clone)]
pub enum Replica {
    Mnode(Mnode),
    Vnode(Arc<Vnode>),
}

/// Keeps no WAL beyond the last flush, so that lagging replicas need snapshots.
fn database() -> DatabaseInfo {
    let mut options = DatabaseOptions::default();
    (options.wal.segment_size_kib, options.wal.retention_period_s) = (8, 0);
    let (id, name, splits) = (DatabaseId(1), "d".into(), model::Splits::default());
    DatabaseInfo { id, name, options, vgroups: vec![VGROUP], create_time_ns: START_NS, splits }
}

pub async fn create_stable(vnode: &Vnode) -> Result<()> {
    let columns = vec![("ts".to_owned(), DataType::Timestamp), ("v".to_owned(), DataType::BigInt)];
    let schema = Arc::new(TableSchema::new(columns, vec![("zone".to_owned(), DataType::Int)]));
    let stable =
        StableInfo { uid: METER, name: "meter".into(), schema, create_time_ns: START_NS, comment: None };
    vnode.apply_stable(StableDdl::Create(stable), Origin::Client).await.map(drop)
}

/// Many of the writes create their table.
fn row(number: i64) -> WriteRequest {
    let columns: Vec<(ColumnId, ArrayRef)> = vec![
        (ColumnId(1), Arc::new(TimestampMillisecondArray::from(vec![START_MS + number]))),
        (ColumnId(2), Arc::new(Int64Array::from(vec![number]))),
    ];
    let table = Arc::new(TableName::new(format!("t{}", number / 20), Some(vec![Value::Int(1)])));
    let block = WriteBlock { stable: Some(METER), columns, runs: vec![TableRun { table, end: 1 }] };
    WriteRequest { blocks: vec![block], ..WriteRequest::default() }
}

async fn scan(vnode: &Vnode) -> Result<Numbers> {
    let request = ScanRequest {
        memory: QueryMemory::default(),
        relation: METER,
        child: None,
        columns: vec![ScanColumn::Column(ColumnId(2))],
        schema: Arc::new(Schema::new(vec![Field::new("v", arrow_schema::DataType::Int64, true)])),
        time: TimeRange::ALL,
        table_filter: None,
        row_filters: vec![],
        order: ScanOrder::TableTime,
        limit: None,
        top: None,
        as_of: None,
    };
    let batches: Vec<RecordBatch> =
        vnode.scan(request)?.try_collect().await.map_err(model::Error::internal)?;
    Ok(batches
        .iter()
        .flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec())
        .collect())
}

impl Replica {
    pub async fn open(kind: Kind, volume: &Volume, replication: Replication) -> Result<Self> {
        let dir = volume.path(Dir::Replica);
        let (disk, clock) = (Arc::new(volume.disk.clone()), Arc::new(ManualClock::at(START_NS)));
        if kind == Kind::Vnode {
            let (database, memory) = (Arc::new(database()), Arc::default());
            let options = VnodeOptions { vgroup: VGROUP, database, dir, memory, replication };
            return Vnode::open(options, disk, clock).await.map(Self::Vnode);
        }
        let password_cost = PasswordCost { memory_kib: 8, passes: 1 };
        let options =
            MnodeOptions { password_cost, checkpoint_records: 16, replication, ..MnodeOptions::new(dir) };
        let mnode = Mnode::open(options, disk, clock, Arc::new(NoVnodes)).await?;
        mnode.start().await;
        Ok(Self::Mnode(mnode))
    }

    pub fn status(&self) -> Status {
        match self {
            Self::Mnode(mnode) => mnode.status().borrow().clone(),
            Self::Vnode(vnode) => vnode.status().borrow().clone(),
        }
    }

    pub async fn write(&self, number: i64) -> Result<()> {
        match self {
            Self::Mnode(mnode) => {
                mnode.create_user(ROOT, &format!("u{number}"), "Pass-word-1", true, false).await
            }
            Self::Vnode(vnode) => vnode.write(row(number)).await.map(drop),
        }
    }

    pub async fn read_barrier(&self) -> Result<()> {
        match self {
            Self::Mnode(mnode) => mnode.read_barrier().await,
            Self::Vnode(vnode) => vnode.read_barrier().await,
        }
    }

    /// What this replica has applied.
    pub async fn numbers(&self) -> Result<Numbers> {
        match self {
            Self::Mnode(mnode) => {
                let metadata = Arc::clone(&mnode.watch_metadata().borrow());
                Ok(metadata.users().filter_map(|user| user.name.strip_prefix('u')?.parse().ok()).collect())
            }
            Self::Vnode(vnode) => scan(vnode).await,
        }
    }

    pub async fn transfer_leader(&self, to: DnodeId) -> Result<()> {
        match self {
            Self::Mnode(mnode) => mnode.transfer_leader(Some(to)).await,
            Self::Vnode(vnode) => vnode.transfer_leader(Some(to)).await,
        }
    }

    pub async fn export(&self, into: &Path, lost_state: bool) -> Result<()> {
        match self {
            Self::Mnode(mnode) => mnode.export(into, lost_state).await,
            Self::Vnode(vnode) => vnode.export(into, lost_state).await,
        }
    }

    /// Stops without a flush.
    pub async fn stop(self) {
        match self {
            // It fails on a disk that has lost power.
            Self::Mnode(mnode) => drop(mnode.close().await),
            Self::Vnode(vnode) => vnode.discard().await,
        }
    }
}
