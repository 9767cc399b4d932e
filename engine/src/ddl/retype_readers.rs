//! Plans the topics and streams of a table with the types that its columns are about to get.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnode::TopicKind;
use model::stream::Stream;
use model::{
    Code, ColumnDef, ColumnId, DataType, DatabaseInfo, Error, NeededColumn, Result, StableInfo, TableInfo,
    TableKind, TableSchema, TableUid, quote_text,
};
use query::parser::parse_create_stream;
use query::plan::{Relations, relations_named};
use query::source::{Relation, RelationKind};
use query::stream::{StreamPlan, analyze};
use query::topic::{CompiledTopic, TopicDefinition};

use crate::engine::Engine;
use crate::session::Session;

/// A query topic or a stream.
pub(super) struct Reader {
    name: ReaderName,
    query: ReaderQuery,
}

enum ReaderQuery {
    Topic(Box<TopicDefinition>),
    Stream(Box<StreamQuery>),
}

struct StreamQuery {
    stream: Arc<Stream>,
    source: Relation,
    target: Arc<StableInfo>,
    session: query::plan::Session,
}

/// What an error may say about a reader.
#[derive(Clone)]
pub(super) struct ReaderName {
    is_topic: bool,
    /// `None` if the user may not see it.
    name: Option<String>,
}

impl ReaderName {
    /// The error for a change that the reader fails with `cause`.
    pub(super) fn refusal(&self, cause: &Error) -> Error {
        let alert = self.name.as_deref().filter(|_| self.is_topic).and_then(model::alert::name_of_topic);
        let (code, kind, remedy) = match self.is_topic {
            true if alert.is_some() => {
                (Code::TopicMustDrop, "alert", "drop the alert, change the type, and create the alert again")
            }
            true => (
                Code::TopicMustDrop,
                "topic",
                "first give it a query that works with both types, with RELOAD TOPIC",
            ),
            false => (
                Code::StreamMustDrop,
                "stream",
                "drop the stream, change the type, and create the stream again",
            ),
        };
        match alert.or(self.name.as_deref()) {
            Some(name) => {
                Error::text(code, format!("{kind} {name} would fail with the new type: {}", cause.message()))
                    .hint(remedy)
            }
            None => {
                Error::text(code, format!("a {kind} that is not visible to you would fail with the new type"))
                    .hint("ask its owner or root")
            }
        }
    }
}

/// The columns of a stream's target that must change before its source does.
pub(super) struct TargetChange {
    pub(super) reader: ReaderName,
    pub(super) stream: Arc<Stream>,
    /// The changed columns that the stream reads.
    pub(super) source_columns: Vec<ColumnId>,
    pub(super) columns: Vec<NeededColumn>,
}

/// What some changes of type mean for a table's readers.
pub(super) struct RetypeImpact {
    pub(super) refused: Vec<(ColumnId, Error)>,
    /// What the changes that are not refused require of the streams' targets.
    pub(super) targets: Vec<TargetChange>,
}

type Types = BTreeMap<ColumnId, DataType>;

impl RetypeImpact {
    /// Readers that fail already are ignored. Plans queries, so it needs the stack of a query thread.
    pub(super) fn of(mut readers: Vec<Reader>, schema: &TableSchema, types: Types) -> Self {
        readers.retain(|reader| reader.plan(schema, &Types::new()).is_ok());
        let plan = |types: &Types| -> Result<Vec<TargetChange>> {
            readers.iter().filter_map(|reader| reader.plan(schema, types).transpose()).collect()
        };
        if let Ok(targets) = plan(&types) {
            return Self { refused: Vec::new(), targets };
        }
        let (mut allowed, mut refused, mut targets) = (Types::new(), Vec::new(), Vec::new());
        for (column, to) in types {
            allowed.insert(column, to);
            match plan(&allowed) {
                Ok(planned) => targets = planned,
                Err(error) => {
                    allowed.remove(&column);
                    refused.push((column, error));
                }
            }
        }
        Self { refused, targets }
    }
}

impl Reader {
    fn plan(&self, before: &TableSchema, types: &Types) -> Result<Option<TargetChange>> {
        let mut after = before.clone();
        for column in &mut after.columns {
            column.data_type = types.get(&column.id).copied().unwrap_or(column.data_type);
        }
        let planned = match &self.query {
            ReaderQuery::Topic(definition) => CompiledTopic::compile(TopicDefinition::clone(definition))
                .and_then(|topic| topic.retyped(&after))
                .map(|_| None),
            ReaderQuery::Stream(query) => query.target_change(&self.name, before, after, types),
        };
        let checked = self.check_text_comparisons(before, types).and(planned);
        checked.map_err(|cause| self.name.refusal(&cause))
    }

    /// `v = 'unavailable'` still compiles for a number column, but would then be true for 0.
    fn check_text_comparisons(&self, before: &TableSchema, types: &Types) -> Result<()> {
        let is_parsed =
            |column: &&ColumnDef| types.get(&column.id).is_some_and(|to| column.data_type.parses_to(*to));
        for column in before.columns.iter().filter(is_parsed) {
            let (query, name) = match &self.query {
                ReaderQuery::Topic(definition) => {
                    let known = definition.columns.iter().find(|known| known.id == column.id);
                    (definition.select()?, known.map(|known| &known.name))
                }
                ReaderQuery::Stream(query) => {
                    (Some(parse_create_stream(&query.stream.sql)?.query), Some(&column.name))
                }
            };
            if let Some(word) = query.zip(name).and_then(|(query, name)| query.word_compared_with(name)) {
                let text =
                    format!("it compares {} with {}, which is not a number", column.name, quote_text(&word));
                return Err(Error::text(Code::InvalidOperation, text));
            }
        }
        Ok(())
    }
}

impl StreamQuery {
    fn target_change(
        &self,
        reader: &ReaderName,
        before: &TableSchema,
        after: TableSchema,
        types: &Types,
    ) -> Result<Option<TargetChange>> {
        let Self { stream, target, .. } = self;
        let changed = Vec::from_iter(before.columns.iter().filter(|column| types.contains_key(&column.id)));
        let names = Vec::from_iter(changed.iter().map(|column| column.name.as_str()));
        let old_plan = self.analyze(before.clone())?;
        let columns =
            self.analyze(after)?.target_changes(&old_plan, &names, (&target.schema, &stream.key_tags))?;
        let is_read = |name: &String| stream.source_columns.contains(name);
        let mut source_columns =
            Vec::from_iter(changed.iter().filter(|it| is_read(&it.name)).map(|it| it.id));
        // A wildcard also reads the columns that were added after the stream was created.
        if source_columns.is_empty() {
            source_columns.extend(types.keys());
        }
        let change =
            TargetChange { reader: reader.clone(), stream: Arc::clone(stream), source_columns, columns };
        Ok(Some(change).filter(|change| !change.columns.is_empty()))
    }

    /// The stream's plan if its source has `schema`.
    fn analyze(&self, schema: TableSchema) -> Result<StreamPlan> {
        let (create, schema) = (parse_create_stream(&self.stream.sql)?, Arc::new(schema));
        let mut source = self.source.clone();
        match &mut source.kind {
            RelationKind::Stable(stable) | RelationKind::Child { stable, .. } => {
                Arc::make_mut(stable).schema = schema
            }
            RelationKind::Normal(table) => {
                *table =
                    Arc::new(TableInfo { kind: TableKind::Normal { schema }, ..TableInfo::clone(table) });
            }
            RelationKind::System { .. } | RelationKind::View(_) => {}
        }
        let mut relations = Relations::new();
        relations_named(&create.query).into_iter().for_each(|name| relations.insert(name, source.clone()));
        analyze(&create, &relations, &self.session)
    }
}

impl Engine {
    /// The query topics and streams that read a super table or normal table, or a child of it. It leaves out the
    /// alerts that must not block a change.
    pub(super) async fn readers_of(
        &self,
        session: &Session,
        database: &DatabaseInfo,
        uid: TableUid,
    ) -> Result<Vec<Reader>> {
        let metadata = self.cache.metadata();
        let (catalog, privileges) = (metadata.catalog(), metadata.privileges(&session.user));
        let mut readers = Vec::new();
        for topic in catalog.topics_of(database.id) {
            if matches!(topic.kind, TopicKind::Query { .. })
                && let Ok(definition) = serde_json::from_str::<TopicDefinition>(&topic.definition)
                && definition.relation == uid
                && definition.alert.as_ref().is_none_or(|alert| alert.query.is_none())
                && !metadata.is_readers_alert(topic)
            {
                let name = privileges.sees_topic(topic).then(|| topic.name.clone());
                readers.push(Reader {
                    name: ReaderName { is_topic: true, name },
                    query: ReaderQuery::Topic(Box::new(definition)),
                });
            }
        }
        let mut streams = Vec::new();
        for stream in metadata.streams().filter(|stream| stream.source_relation() == uid) {
            streams.push((Arc::clone(stream), privileges.sees_stream(stream).then(|| stream.name.clone())));
        }
        for (stream, name) in streams {
            let Some(found) = self.find(&database.name, &stream.source_table).await? else { continue };
            let target = catalog.database(&stream.target_database).ok();
            let (Some(target), Ok(zone)) =
                (target.and_then(|it| it.stable_by_uid(stream.target_uid)), stream.time_zone())
            else {
                continue;
            };
            let query = StreamQuery {
                source: self.relation_of(found)?.0,
                target: Arc::clone(target),
                session: self.plan_session(session, &self.context(stream.database.clone(), zone)),
                stream,
            };
            readers.push(Reader {
                name: ReaderName { is_topic: false, name },
                query: ReaderQuery::Stream(Box::new(query)),
            });
        }
        Ok(readers)
    }
}
