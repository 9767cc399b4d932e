//! Compiles each topic once, for all its readers.

use std::collections::HashMap;
use std::sync::Arc;

use model::{Code, DataType, DatabaseOptions, Error, Result, SchemaVersion, TableSchema, TableUid, TopicId};
use parking_lot::Mutex;
use query::source::ScanColumn;
use query::topic::{ChildFilter, CompiledTopic, Failures, TopicColumn, TopicTable};

use super::BlockSchema;
use super::failure_log::FailureLog;
use crate::record::{TopicDefinition, TopicKind, TopicMeta};
use crate::state::VnodeState;

/// A compiled topic.
#[derive(Debug)]
pub(super) struct Compiled {
    /// Changes with each RELOAD TOPIC.
    pub(super) definition_version: u32,
    /// The schema whose types a query reads, if they differ from those in its definition.
    pub(super) retyped_for: Option<SchemaVersion>,
    pub(super) meta: TopicMeta,
    pub(super) source: Source,
    pub(super) failures: Arc<FailureLog>,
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
    fn source(topic: CompiledTopic) -> Source {
        let columns = topic.columns().iter().map(|column| (column.name.clone(), column.data_type)).collect();
        Source::Query(Box::new(Self { topic, schema: Arc::new(BlockSchema { columns, stable: None }) }))
    }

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
            TopicKind::Query => QueryTopic::source(CompiledTopic::compile(read(definition)?)?),
        };
        let TopicDefinition { definition_version, meta, .. } = *definition;
        let failures = Arc::new(FailureLog::new(&definition.name));
        Ok(Self { definition_version, retyped_for: None, meta, source, failures })
    }

    /// Whether the topic's table is on this vnode. A query topic whose table was dropped does not advance, so that it
    /// reads the records written meanwhile after a RELOAD.
    pub(super) fn has_table(&self, state: &VnodeState) -> bool {
        match &self.source {
            Source::Query(query) => query.has_table(state),
            Source::Stable { .. } | Source::Database => true,
        }
    }

    /// Whether its table was dropped here. After RELOAD TOPIC, it may show the records that were written since.
    pub(super) fn awaits_reload(&self, state: &VnodeState) -> bool {
        let Source::Query(query) = &self.source else { return false };
        let definition = query.topic.definition();
        // Only one vgroup has a child or a normal table. It remembers a dropped one while the WAL has the drop.
        let was_here = || state.tables.entry(definition.child.unwrap_or(definition.relation)).is_some();
        let lacks_stable =
            definition.kind != TopicTable::Normal && state.stables.get(definition.relation).is_none();
        !query.has_table(state) && (lacks_stable || was_here())
    }
}

fn read(definition: &TopicDefinition) -> Result<query::topic::TopicDefinition> {
    serde_json::from_str(&definition.definition).map_err(|e| {
        Error::with(Code::TopicQueryInvalid, format!("topic={} cause={e}", definition.name)).caused_by(e)
    })
}

/// Compiled topics of a vnode.
#[derive(Debug, Default)]
pub(crate) struct TopicCache {
    topics: Mutex<HashMap<TopicId, CachedTopic>>,
    /// The name of the database's default retention policy.
    default_policy: Mutex<Arc<str>>,
}

#[derive(Clone, Debug)]
struct CachedTopic {
    /// With the types in the definition.
    declared: Arc<Compiled>,
    /// For the last schema and default retention policy that a reader has seen.
    current: Option<(SchemaVersion, Arc<str>, Arc<Compiled>)>,
}

impl TopicCache {
    pub(crate) fn set_options(&self, options: &DatabaseOptions) {
        *self.default_policy.lock() = options.default_policy_name().into();
    }

    /// Returns the topic for a reader. A query is compiled for the types that its columns have now, which `schema_of` looks
    /// up. It can read the records that were applied before that.
    pub(super) fn get(
        &self,
        definition: &TopicDefinition,
        schema_of: impl FnOnce(TableUid) -> Option<Arc<TableSchema>>,
    ) -> Result<Arc<Compiled>> {
        let CachedTopic { declared, current } = self.cached(definition)?;
        let Source::Query(query) = &declared.source else { return Ok(declared) };
        let Some(schema) = schema_of(query.owner()) else { return Ok(declared) };
        let policy = Arc::clone(&*self.default_policy.lock());
        if let Some((.., current)) =
            current.filter(|(version, known, _)| *version == schema.version && *known == policy)
        {
            return Ok(current);
        }
        let retyped = query.topic.retyped(&schema).map_err(|error| {
            Error::with(
                Code::TopicQueryInvalid,
                format_args!("topic={} cause={}", definition.name, error.message()),
            )
            .hint("a column has changed its type: use RELOAD TOPIC to update the query")
        })?;
        let retyped_for = retyped.is_some().then_some(schema.version);
        let in_policy = retyped.as_ref().unwrap_or(&query.topic).in_policy(&schema, &policy)?;
        let current = match in_policy.or(retyped) {
            Some(topic) => Arc::new(Compiled {
                retyped_for,
                source: QueryTopic::source(topic),
                failures: Arc::clone(&declared.failures),
                ..*declared
            }),
            None => Arc::clone(&declared),
        };
        let cached = CachedTopic { declared, current: Some((schema.version, policy, Arc::clone(&current))) };
        self.topics.lock().insert(definition.id, cached);
        Ok(current)
    }

    /// Compiles the topic if this version of the definition is not cached.
    fn cached(&self, definition: &TopicDefinition) -> Result<CachedTopic> {
        if let Some(cached) = self.topics.lock().get(&definition.id)
            && cached.declared.definition_version == definition.definition_version
        {
            return Ok(cached.clone());
        }
        let cached = CachedTopic { declared: Arc::new(Compiled::of(definition)?), current: None };
        self.topics.lock().insert(definition.id, cached.clone());
        Ok(cached)
    }

    /// The columns of a query topic, if their types are no longer those in its definition.
    pub(crate) fn retyped_columns(
        &self,
        definition: &TopicDefinition,
        state: &VnodeState,
    ) -> Option<Vec<(String, DataType)>> {
        let topic = self.get(definition, |owner| state.current_schema(owner).cloned()).ok()?;
        let Source::Query(query) = &topic.source else { return None };
        topic.retyped_for.map(|_| query.schema.columns.clone())
    }

    /// Whether the topic's table is on this vnode. Also true if the topic does not compile, which its readers report.
    pub(crate) fn has_table(&self, definition: &TopicDefinition, state: &VnodeState) -> bool {
        self.cached(definition).map_or(true, |topic| topic.declared.has_table(state))
    }

    /// Whether the topic's table was dropped here, so that RELOAD TOPIC may show any later record.
    pub(crate) fn awaits_reload(&self, definition: &TopicDefinition, state: &VnodeState) -> bool {
        self.cached(definition).is_ok_and(|topic| topic.declared.awaits_reload(state))
    }

    /// Names of the columns and tags that a topic reads and its table no longer has.
    pub(crate) fn dropped_columns(&self, definition: &TopicDefinition, state: &VnodeState) -> Vec<String> {
        match self.cached(definition).map(|topic| topic.declared).as_deref() {
            Ok(Compiled { source: Source::Query(query), .. }) => {
                dropped_columns(query.topic.definition(), query.topic.required(), state)
            }
            Ok(Compiled { source: Source::Stable { filter: Some(filter), .. }, .. }) => {
                dropped_columns(filter.definition(), filter.required(), state)
            }
            _ => Vec::new(),
        }
    }

    /// How often the expressions of this version of the definition have failed.
    pub(crate) fn failures(&self, definition: &TopicDefinition) -> Failures {
        self.cached(definition).map(|topic| topic.declared.failures.total()).unwrap_or_default()
    }

    pub(super) fn forget(&self, id: TopicId) {
        self.topics.lock().remove(&id);
    }
}
