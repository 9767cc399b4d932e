//! Compiles each topic once, for all its readers.

use std::collections::HashMap;
use std::sync::Arc;

use model::{Code, Error, Result, TableUid, TopicId};
use parking_lot::Mutex;
use query::source::ScanColumn;
use query::topic::{ChildFilter, CompiledTopic, TopicColumn, TopicTable};

use super::BlockSchema;
use crate::record::{TopicDefinition, TopicKind, TopicMeta};
use crate::state::VnodeState;

/// A compiled topic.
#[derive(Debug)]
pub(super) struct Compiled {
    /// Changes with each RELOAD TOPIC.
    pub(super) definition_version: u32,
    pub(super) meta: TopicMeta,
    pub(super) source: Source,
}

/// What a topic reads.
#[derive(Debug)]
pub(super) enum Source {
    /// Rows of one table through a SELECT.
    Query(Box<QueryTopic>),
    /// Rows of the children that match the filter.
    Stable { stable: TableUid, filter: Option<Box<ChildFilter>> },
    /// Rows of all tables.
    Database,
}

/// A topic over a SELECT.
#[derive(Debug)]
pub(super) struct QueryTopic {
    pub(super) topic: CompiledTopic,
    pub(super) schema: Arc<BlockSchema>,
}

impl QueryTopic {
    /// The super table, or the normal table.
    pub(super) fn owner(&self) -> TableUid {
        self.topic.definition().relation
    }

    /// Whether rows of `table`, which belongs to the owner, are read.
    pub(super) fn reads(&self, table: TableUid) -> bool {
        self.topic.definition().child.is_none_or(|child| child == table)
    }

    /// Whether its table still exists. A table that is recreated under the same name is a different table.
    fn has_table(&self, state: &VnodeState) -> bool {
        let definition = self.topic.definition();
        match definition.kind {
            TopicTable::Stable => state.stables.get(definition.relation).is_some(),
            TopicTable::Child => definition.child.is_some_and(|child| state.tables.exists(child)),
            TopicTable::Normal => state.tables.exists(definition.relation),
        }
    }
}

/// Names of the dropped columns and tags that a topic still refers to. The topic reads them as NULL.
fn dropped_columns(
    definition: &query::topic::TopicDefinition,
    required: &[ScanColumn],
    state: &VnodeState,
) -> Vec<String> {
    let Some(schema) = state.current_schema(definition.relation) else { return Vec::new() };
    let is_read = |column: &&TopicColumn| {
        let wanted = if column.is_tag { ScanColumn::Tag(column.id) } else { ScanColumn::Column(column.id) };
        required.contains(&wanted)
    };
    let exists = |column: &TopicColumn| {
        let current = if column.is_tag { &schema.tags } else { &schema.columns };
        current.iter().any(|known| known.id == column.id)
    };
    let read = definition.columns.iter().filter(is_read);
    read.filter(|column| !exists(column)).map(|column| column.name.clone()).collect()
}

impl Compiled {
    fn of(definition: &TopicDefinition) -> Result<Self> {
        let source = match definition.kind {
            TopicKind::Database => Source::Database,
            TopicKind::Stable { stable } => {
                let filter = if definition.definition.is_empty() {
                    None
                } else {
                    Some(ChildFilter::compile(read(definition)?)?).filter(|filter| !filter.takes_all())
                };
                Source::Stable { stable, filter: filter.map(Box::new) }
            }
            TopicKind::Query => {
                let topic = CompiledTopic::compile(read(definition)?)?;
                let columns =
                    topic.columns().iter().map(|column| (column.name.clone(), column.data_type)).collect();
                Source::Query(Box::new(QueryTopic {
                    topic,
                    schema: Arc::new(BlockSchema { columns, stable: None }),
                }))
            }
        };
        Ok(Self { definition_version: definition.definition_version, meta: definition.meta, source })
    }

    /// Whether the topic's table is on this vnode. A query topic whose table was dropped does not advance, so that it
    /// reads the records written meanwhile after a RELOAD.
    pub(super) fn has_table(&self, state: &VnodeState) -> bool {
        match &self.source {
            Source::Query(query) => query.has_table(state),
            Source::Stable { .. } | Source::Database => true,
        }
    }
}

fn read(definition: &TopicDefinition) -> Result<query::topic::TopicDefinition> {
    serde_json::from_str(&definition.definition).map_err(|e| {
        Error::with(Code::TopicQueryInvalid, format!("topic={} cause={e}", definition.name)).caused_by(e)
    })
}

/// Compiled topics of a vnode.
#[derive(Debug, Default)]
pub(crate) struct TopicCache(Mutex<HashMap<TopicId, (u32, Arc<Compiled>)>>);

impl TopicCache {
    /// Returns the compiled topic, and compiles it if this version of the definition is not cached.
    pub(super) fn get(&self, definition: &TopicDefinition) -> Result<Arc<Compiled>> {
        if let Some((version, compiled)) = self.0.lock().get(&definition.id)
            && *version == definition.definition_version
        {
            return Ok(Arc::clone(compiled));
        }
        let compiled = Arc::new(Compiled::of(definition)?);
        self.0.lock().insert(definition.id, (definition.definition_version, Arc::clone(&compiled)));
        Ok(compiled)
    }

    /// Whether the topic's table is on this vnode. Also true if the topic does not compile, which its readers report.
    pub(crate) fn has_table(&self, definition: &TopicDefinition, state: &VnodeState) -> bool {
        self.get(definition).map_or(true, |topic| topic.has_table(state))
    }

    /// Names of the columns and tags that a topic reads and its table no longer has.
    pub(crate) fn dropped_columns(&self, definition: &TopicDefinition, state: &VnodeState) -> Vec<String> {
        match self.get(definition).as_deref() {
            Ok(Compiled { source: Source::Query(query), .. }) => {
                dropped_columns(query.topic.definition(), query.topic.required(), state)
            }
            Ok(Compiled { source: Source::Stable { filter: Some(filter), .. }, .. }) => {
                dropped_columns(filter.definition(), filter.required(), state)
            }
            _ => Vec::new(),
        }
    }

    pub(super) fn forget(&self, id: TopicId) {
        self.0.lock().remove(&id);
    }
}
