//! The stored state of an alert: one child table of `_executor.alert_state`, which each checkpoint overwrites.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, Int64Array, StringArray};
use engine::service::SystemStable;
use model::DataType::{BigInt, Timestamp, Varbinary};
use model::{Clock as _, Error, Result, Value, Version, VgroupId, Zone};
use query::ast::ObjectName;
use query::binding::Binding;
use serde::{Deserialize, Serialize};

use super::latest::{Latest, Reached};
use super::machine::{Detail, Table};
use super::outages::Outages;
use crate::service::RuleState;
use crate::state::{DATABASE, KEY_OFFSET_NS, TAG};

/// A change to [`Checkpoint`] or to a type in it needs a new one, or one of [`EXTENSION_FORMAT`].
const FORMAT: u8 = 1;
const EXTENSION_FORMAT: u8 = 1;
const CHUNK_BYTES: u16 = 60_000;
/// The [`Outages`] are stored like the checkpoint of an alert with this id, which no alert has.
const OUTAGES_ID: i64 = -1;

/// The tag is the alert's id. The rows with the `saved_ns` of the first one are the chunks of the last checkpoint.
pub(crate) const STATE: SystemStable = SystemStable {
    database: DATABASE,
    name: "alert_state",
    columns: &[("row_key", Timestamp), ("saved_ns", BigInt), ("chunk", Varbinary(CHUNK_BYTES))],
    tag: TAG,
};

/// It is stored as two messages. Release 0.3.0 writes only the first, and ignores the second.
#[derive(Deserialize)]
pub(super) struct Checkpoint {
    /// The next version to read in each vgroup.
    pub offsets: BTreeMap<VgroupId, Version>,
    /// The alarms that were cleared before this time were caused by rows before `offsets`.
    pub settled_ns: i64,
    pub tables: Vec<Table>,
    #[serde(skip)]
    pub extension: Option<Extension>,
    /// Whether the alert has no earlier state, so that every stored row precedes `offsets`.
    #[serde(skip)]
    pub is_first: bool,
}

/// The second message has [`EXTENSION_FORMAT`], this, the [`Detail`] of each table, and optionally [`Reached`] and a
/// list of tables and timestamps that only release 0.4.0 uses.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Extension {
    /// The one that gave the verdicts of the tables.
    pub condition: Option<String>,
    pub latest: Latest,
    pub paused_until_ns: Option<i64>,
    /// Set if values are missing that stored rows up to this time may have.
    pub seed_until_ns: Option<i64>,
}

impl Checkpoint {
    /// That of an alert which starts at `offsets`.
    pub const fn empty(offsets: BTreeMap<VgroupId, Version>, settled_ns: i64) -> Self {
        Self { offsets, settled_ns, tables: Vec::new(), extension: None, is_first: true }
    }

    pub fn encode(
        offsets: &BTreeMap<VgroupId, Version>,
        settled_ns: i64,
        tables: &[&Table],
        extension: &Extension,
    ) -> Result<Vec<u8>> {
        let details = Vec::from_iter(tables.iter().map(|table| &table.detail));
        let bounds = (extension.latest.reached, Vec::<(&str, i64)>::new());
        let messages = ((offsets, settled_ns, tables), (EXTENSION_FORMAT, extension, details, bounds));
        postcard::to_vec(&(FORMAT, messages)).map_err(Error::internal)
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut checkpoint, rest) =
            postcard::take_from_bytes::<Self>(bytes.strip_prefix(&[FORMAT])?).ok()?;
        let second =
            rest.strip_prefix(&[EXTENSION_FORMAT]).map(postcard::take_from_bytes::<(Extension, Vec<Detail>)>);
        if let Some(Ok(((mut extension, details), rest))) = second {
            let (reached, _) = postcard::from_bytes::<(Reached, Vec<(&str, i64)>)>(rest).unwrap_or_default();
            extension.latest.reached = reached;
            checkpoint.tables.iter_mut().zip(details).for_each(|(table, detail)| table.detail = detail);
            checkpoint.extension = Some(extension);
        }
        Some(checkpoint)
    }
}

impl RuleState {
    /// Stores an encoded checkpoint in one write.
    pub(super) async fn save_checkpoint(&self, alert: i64, bytes: &[u8]) -> Result<()> {
        let chunks = bytes.chunks(CHUNK_BYTES.into());
        let rows = chunks.len();
        let repeat = |value: i64| -> ArrayRef { Arc::new(Int64Array::from(vec![value; rows])) };
        let arrays: Vec<ArrayRef> = vec![
            Arc::new(StringArray::from(vec![child_table(alert); rows])),
            repeat(alert),
            Arc::new(Int64Array::from(Vec::from_iter((KEY_OFFSET_NS..).take(rows)))),
            repeat(self.engine.clock().now_ns()),
            Arc::new(BinaryArray::from_iter_values(chunks)),
        ];
        let names = ["tbname", TAG.0, "row_key", "saved_ns", "chunk"].map(str::to_owned).to_vec();
        let (session, cx) = (self.engine.executor_session(), self.engine.context(None, Zone::UTC));
        let table = ObjectName::new(Some(DATABASE), STATE.name);
        self.engine.insert_arrays(&session, &cx, table, Some(names), Binding::new(arrays)?).await.map(drop)
    }

    /// `None` if there is none that can be decoded.
    pub(super) async fn load_checkpoint(&self, alert: i64) -> Result<Option<Checkpoint>> {
        Ok(Checkpoint::decode(&self.checkpoint_bytes(alert).await?))
    }

    /// Stores the outages, with the last time at which the alerts ran.
    pub(super) async fn save_outages(&self, outages: &Outages, alive_ns: i64) -> Result<()> {
        self.save_checkpoint(OUTAGES_ID, &outages.encode(alive_ns)?).await
    }

    /// The time and the outages that [`Self::save_outages`] stored last.
    pub(super) async fn load_outages(&self) -> Result<Option<(i64, Outages)>> {
        Ok(Outages::decode(&self.checkpoint_bytes(OUTAGES_ID).await?))
    }

    /// The last checkpoint as it was encoded, or nothing.
    pub(super) async fn checkpoint_bytes(&self, alert: i64) -> Result<Vec<u8>> {
        let (mut first_ns, mut bytes) = (None, Vec::new());
        let sql = "SELECT saved_ns, chunk FROM alert_state WHERE part = ? ORDER BY row_key";
        self.read_state_rows(sql, vec![Value::Int(alert)], |mut cells| {
            let saved_ns = cells.integer();
            if *first_ns.get_or_insert(saved_ns) == saved_ns {
                bytes.extend_from_slice(cells.bytes().unwrap_or_default());
            }
            Ok(())
        })
        .await?;
        Ok(bytes)
    }

    /// The alerts whose last checkpoint is from before `time_ns`.
    pub(super) async fn checkpoints_before(&self, time_ns: i64) -> Result<Vec<i64>> {
        let mut alerts = Vec::new();
        let sql = "SELECT part, MAX(saved_ns) FROM alert_state GROUP BY part";
        self.read_state_rows(sql, Vec::new(), |mut cells| {
            let (alert, saved_ns) = (cells.integer(), cells.integer());
            alerts.extend(alert.filter(|id| *id != OUTAGES_ID && saved_ns < Some(time_ns)));
            Ok(())
        })
        .await?;
        Ok(alerts)
    }

    pub(super) async fn drop_checkpoint(&self, alert: i64) -> Result<()> {
        self.engine.run_as_system(&format!("DROP TABLE IF EXISTS {DATABASE}.{}", child_table(alert))).await
    }
}

fn child_table(alert: i64) -> String {
    format!("{}_{alert:x}", STATE.name)
}
