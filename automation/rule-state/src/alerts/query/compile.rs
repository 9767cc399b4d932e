//! Checks the query of CREATE ALERT, and makes the topic that stores the alert.

use engine::service::Purpose;
use engine::{Session, StatementContext};
use mnode::{TopicKind, TopicMeta, TopicSpec};
use model::alert::{Alert, AlertQuery, TOPIC_PREFIX};
use model::{Code, DataType, EXECUTOR_DATABASE, Error, Feature, Precision, Result, TableUid};
use query::ast::CreateAlert;
use query::parser::parse_query_in;
use query::plan::{OutputColumn, Plan, plan};
use query::source::RelationKind;
use query::topic::{ResultCondition, TopicDefinition, TopicTable};
use query::zone_text;

use super::rows::position;
use super::sources::other_databases;
use crate::service::RuleState;

const ZERO_COUNT: &str = "the query also returns a row where COUNT is 0, so its alarms would be raised at once and never \
                          clear; filter its groups, as in GROUP BY tbname HAVING COUNT(*) > 0";

/// What planning a query has shown.
struct Planned {
    /// Of its first table.
    database: String,
    table: String,
    precision: Precision,
    columns: Vec<OutputColumn>,
    default_key: Vec<String>,
    /// The other databases that it reads.
    others: Vec<String>,
    counts_zero: bool,
}

impl RuleState {
    /// The topic that is the alert of `create`, and a note for the user. It sets [`Alert::table`] and [`Alert::query`].
    ///
    /// The topic has no statement and no table. So it holds no WAL, and no change of a table waits for it.
    pub(in crate::alerts) async fn compile_query_alert(
        &self,
        session: &Session,
        cx: &StatementContext,
        create: &CreateAlert,
        alert: Alert,
    ) -> Result<(TopicSpec, Option<String>)> {
        let select = create.query.as_ref().ok_or_else(|| Error::internal("the alert has no query"))?;
        let planned = self.plan_alert_query(session, cx, &select.sql).await.map_err(|error| {
            let within = error.place();
            error.with_place(select.sql_at.0.map(|whole| within.map_or(whole, |at| at.in_whole(whole))))
        })?;
        let exposure = (!planned.others.is_empty()).then(|| {
            let (database, others) = (&planned.database, planned.others.join(", "));
            format!(
                "the readers of {database} see the alarms, with any values of {others} that the query returns"
            )
        });
        let count = (planned.counts_zero && create.condition.is_none()).then(|| ZERO_COUNT.to_owned());
        let note = count.into_iter().chain(exposure).reduce(|first, second| format!("{first}\n{second}"));
        let key = if select.key.is_empty() { planned.default_key } else { select.key.clone() };
        for name in &key {
            position(&planned.columns, name).map_err(|error| error.or_at(select.key_at.0))?;
        }
        let (sql, every_ms) = (select.sql.clone(), select.every_ms);
        let query = Some(AlertQuery { sql, every_ms, key, database: cx.database.clone() });
        let clear = create.clear_condition.iter().map(|(text, _)| text);
        let mut texts = create.condition.iter().chain(clear).chain([&select.sql]);
        let definition = TopicDefinition {
            has_local_days: cx.zone != model::Zone::UTC
                && texts.any(|text| query::topic::calls_time_bucket(text, cx.dialect)),
            sql: String::new(),
            relation: TableUid::default(),
            child: None,
            kind: TopicTable::Normal,
            precision: planned.precision,
            columns: Vec::new(),
            zone: zone_text(cx.zone),
            now_ns: cx.now_ns,
            dialect: cx.dialect,
            user: None,
            // Set if `public` is a name of the current database.
            database: cx.database.clone().filter(|_| cx.is_postgres),
            alert: Some(Alert { table: planned.table, query, ..alert }),
            reads_default_policy: self.engine.metadata().level().has(Feature::DefaultPolicy),
        };
        let raise = create.condition.clone().map(|text| (text, create.condition_at));
        for (text, at) in raise.iter().chain(&create.clear_condition) {
            ResultCondition::compile(&definition, &planned.columns, text, None)
                .map_err(|error| error.about("in the alert's condition").with_place(at.0))?;
        }
        let spec = TopicSpec {
            name: format!("{TOPIC_PREFIX}{}", create.name),
            if_not_exists: false,
            database: planned.database,
            kind: TopicKind::Query { of_stable: false },
            meta: TopicMeta::Without,
            sql: select.sql.clone(),
            schema_json: None,
            definition: serde_json::to_string(&definition).map_err(Error::internal)?,
        };
        Ok((spec, note))
    }

    async fn plan_alert_query(&self, session: &Session, cx: &StatementContext, sql: &str) -> Result<Planned> {
        let query = parse_query_in(sql, cx.dialect)?;
        let relations = self.engine.relations(session, cx, &query, Purpose::Read).await?;
        let first = relations.known.iter().find(|(_, relation)| {
            !matches!(relation.kind, RelationKind::System { .. })
                && relation.database.name != EXECUTOR_DATABASE
        });
        let (name, relation) = first.ok_or_else(|| {
            Error::text(Code::InvalidTopicQuery, "the query of an alert must read a table or view")
                .hint("its alarms belong to the database of the first one; system tables do not count")
        })?;
        let (database, table) = (relation.database.name.clone(), name.name.clone());
        let others = other_databases(&self.engine, session, &relations, &database)?;
        let (precision, session) =
            (relation.database.options.precision, self.engine.plan_session(session, cx));
        let planning = async move {
            let plan = plan(&query, &relations, &session)?;
            let (columns, default_key) = (plan.columns().to_vec(), default_key(&plan));
            Ok(Planned {
                database,
                table,
                precision,
                columns,
                default_key,
                others,
                counts_zero: plan.counts_zero(),
            })
        };
        self.engine.on_query_thread(planning).await
    }
}

/// The tags, `tbname`, the grouping columns and the text columns. A time would give each window an alarm of its own.
fn default_key(plan: &Plan) -> Vec<String> {
    let is_key = |(index, column): &(usize, &OutputColumn)| {
        column.data_type != DataType::Timestamp
            && column.logical_type.is_none()
            && (column.data_type.is_string() || plan.is_label(*index))
    };
    plan.columns().iter().enumerate().filter(is_key).map(|(_, column)| column.name.clone()).collect()
}
