//! `ins_topics`, `ins_subscriptions` and `perf_consumers`.

use std::collections::BTreeSet;

use model::alert::is_internal_topic;
use model::{Clock as _, Result};

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;
use crate::topic_status::{note, schema_json};

impl Engine {
    pub(super) async fn ins_topics(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("topic_name", Kind::Text),
            ("db_name", Kind::Text),
            ("create_time", Kind::Time),
            ("sql", Kind::Text),
            ("schema", Kind::Text),
            ("meta", Kind::Text),
            ("type", Kind::Text),
            ("note", Kind::Text),
        ]);
        let metadata = self.cache.metadata();
        let catalog = metadata.catalog();
        let topics =
            catalog.topics().filter(|topic| !is_internal_topic(&topic.name)).map(|topic| topic.id).collect();
        let sources = self.source_statuses(topics).await;
        let is_super = metadata.privileges(&session.user).is_super();
        for topic in
            metadata.show_topics(&session.user).into_iter().filter(|topic| !is_internal_topic(&topic.name))
        {
            let source =
                catalog.topic(&topic.name).ok().and_then(|topic| Some((topic, sources.get(&topic.id)?)));
            let note = source.and_then(|(topic, source)| note(topic, source, is_super));
            let retyped = source.and_then(|(_, source)| source.retyped_columns.as_ref());
            let schema = retyped.map_or(topic.schema, |columns| {
                schema_json(columns.iter().map(|(name, data_type)| (name.as_str(), *data_type)))
            });
            table.push([
                topic.name.into(),
                topic.database.into(),
                Cell::Time(topic.create_time_ns),
                topic.sql.into(),
                schema.into(),
                topic.meta.into(),
                topic.kind.into(),
                note.into(),
            ]);
        }
        table
    }

    pub(super) async fn ins_subscriptions(&self, session: &Session) -> Result<SystemTable> {
        let mut table = SystemTable::new(&[
            ("topic_name", Kind::Text),
            ("consumer_group", Kind::Text),
            ("vgroup_id", Kind::Int),
            ("consumer_id", Kind::Text),
            ("user", Kind::Text),
            ("fqdn", Kind::Text),
            ("offset", Kind::Text),
            ("rows", Kind::Big),
            ("committed", Kind::Text),
            ("lag", Kind::Big),
            ("skipped", Kind::Big),
            ("oldest_ms", Kind::Big),
            ("internal", Kind::Bool),
            ("lag_rows", Kind::Big),
            ("held_bytes", Kind::Big),
            ("unread_expires", Kind::Time),
        ]);
        let rows = self.mnode.subscriptions(&session.user).await?;
        let vgroups = BTreeSet::from_iter(rows.iter().map(|row| row.vgroup));
        let (rows, holds) = tokio::join!(self.with_progress(rows), self.unread_holds(vgroups));
        let (metadata, now_ns) = (self.cache.metadata(), self.clock.now_ns());
        for (row, progress) in rows {
            let committed = progress.and_then(|progress| progress.committed);
            let (offset, is_internal) = (row.offset(), metadata.is_managed_group(&row.group));
            let key = (row.topic_id, row.group.as_str());
            let unread = progress.and_then(|known| holds.of_group(&metadata, row.vgroup, key, &known));
            table.push([
                row.topic.into(),
                row.group.into(),
                row.vgroup.0.into(),
                row.consumer.map(|id| format!("{:#x}", id.0)).into(),
                row.user.into(),
                row.host.into(),
                offset.into(),
                row.rows.into(),
                committed.map(|version| format!("wal:{version}")).into(),
                progress.and_then(|progress| progress.lag).into(),
                progress.map(|progress| progress.skipped).into(),
                progress.and_then(|progress| progress.oldest_ms(now_ns)).into(),
                Cell::Bool(is_internal),
                progress.and_then(|progress| progress.lag_rows).into(),
                unread.map(|unread| unread.held_bytes).into(),
                unread.and_then(|unread| unread.expires_ns).map(Cell::Time).into(),
            ]);
        }
        Ok(table)
    }

    pub(super) async fn perf_consumers(&self, session: &Session) -> Result<SystemTable> {
        let mut table = SystemTable::new(&[
            ("consumer_id", Kind::Text),
            ("consumer_group", Kind::Text),
            ("client_id", Kind::Text),
            ("user", Kind::Text),
            ("fqdn", Kind::Text),
            ("status", Kind::Text),
            ("topics", Kind::Text),
            ("end_point", Kind::Text),
            ("up_time", Kind::Time),
            ("subscribe_time", Kind::Time),
            ("rebalance_time", Kind::Time),
            ("parameters", Kind::Text),
            ("poll_time", Kind::Time),
        ]);
        for row in self.mnode.consumers(&session.user).await? {
            table.push([
                format!("{:#x}", row.id.0).into(),
                row.group.into(),
                row.client_id.into(),
                row.user.into(),
                row.host.into(),
                row.state.as_str().into(),
                row.topic.into(),
                row.end_point.into(),
                Cell::Time(row.up_time_ns),
                Cell::Time(row.subscribe_time_ns),
                row.rebalance_time_ns.map_or(Cell::Null, Cell::Time),
                row.parameters.into(),
                row.poll_time_ns.map_or(Cell::Null, Cell::Time),
            ]);
        }
        Ok(table)
    }
}
