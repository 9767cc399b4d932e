//! Passes the engine's calls to the service that they concern.

use std::sync::Arc;

use engine::service::{ServiceHooks, ServiceStatement};
use engine::{Outcome, RejectedSource, Session, StatementContext};
use futures::future::BoxFuture;
use ingest::RejectedValue;
use model::{DatabaseId, Result, SqlDialect, TableInfo};
use query::source::Relation;

use crate::kafka_mappings;
use crate::services::Services;

impl ServiceHooks for Services {
    fn execute<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: ServiceStatement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        match statement {
            ServiceStatement::Integration(statement) => self.integrations.execute(session, cx, *statement),
            ServiceStatement::ShowIntegration(show) => self.integrations.show(session, cx, show),
            ServiceStatement::Mqtt(statement) => self.mqtt.execute(session, cx, *statement),
            ServiceStatement::ShowMqtt(show) => self.mqtt.show(session, cx, show),
            ServiceStatement::Kafka(statement) => {
                Box::pin(kafka_mappings::execute(&self.engine, session, cx, *statement))
            }
            ServiceStatement::ShowKafkaMappings => Box::pin(kafka_mappings::show(&self.engine, session, cx)),
            ServiceStatement::Rules(statement) => self.rules.execute(session, cx, *statement),
            ServiceStatement::ShowRules(show) => self.rules.show(session, cx, show),
            ServiceStatement::ShowRejected(show) => self.rejected.show(session, cx, show),
            ServiceStatement::Stream(statement) => self.streams.execute(session, cx, *statement),
            ServiceStatement::ShowCreateStream(name) => {
                Box::pin(async move { self.streams.show_create(session, cx, &name) })
            }
            ServiceStatement::ShowCreateMaterializedView(name) => {
                Box::pin(async move { self.streams.show_create_view(session, cx, &name) })
            }
        }
    }

    fn streams_table<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<Relation>> {
        self.streams.table(session)
    }

    fn short_keep_notes(&self, session: &Session) -> Vec<String> {
        self.streams.short_keep_notes(session)
    }

    fn retag_notes<'a>(
        &'a self,
        session: &'a Session,
        dialect: SqlDialect,
        database: DatabaseId,
        before: &'a [Arc<TableInfo>],
    ) -> BoxFuture<'a, Vec<String>> {
        self.streams.retag_notes(session, dialect, database, before)
    }

    fn await_horizons<'a>(&'a self, database: &'a str) -> BoxFuture<'a, Result<Option<String>>> {
        self.streams.await_horizons(database)
    }

    fn check_drop<'a>(&'a self, database: &'a str, table: Option<&'a str>) -> BoxFuture<'a, Result<()>> {
        self.rules.check_drop(database, table)
    }

    fn tables_dropped<'a>(&'a self, tables: &'a [Arc<TableInfo>]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            self.writer.note_dropped_tables();
            self.mqtt.sessions().end_dropped(tables).await;
            self.logs.report_dropped_mqtt_tables(tables).await;
        })
    }

    fn group_dropped(&self, group: String) {
        self.mqtt.forget_group(group);
    }

    fn record_rejected(&self, source: &RejectedSource<'_>, value: &RejectedValue) {
        self.rejected.record(source, value);
    }

    fn flush_rejected(&self) -> BoxFuture<'_, ()> {
        self.rejected.flush()
    }
}
