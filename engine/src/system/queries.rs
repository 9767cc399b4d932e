//! `perf_queries`.

use std::sync::Arc;

use model::Clock as _;

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::execution::running_queries::{KillId, RunningQuery};
use crate::session::Session;

impl Engine {
    pub(super) fn perf_queries(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("kill_id", Kind::Text),
            ("query_id", Kind::Big),
            ("conn_id", Kind::Big),
            ("app", Kind::Text),
            ("pid", Kind::Int),
            ("user", Kind::Text),
            ("end_point", Kind::Text),
            ("create_time", Kind::Time),
            ("exec_usec", Kind::Big),
            ("stable_query", Kind::Bool),
            ("sub_query", Kind::Bool),
            ("sub_num", Kind::Int),
            ("sub_status", Kind::Text),
            ("sql", Kind::Text),
            ("user_app", Kind::Text),
            ("user_ip", Kind::Text),
        ]);
        let (dnode, now_ns) = (self.cluster.id(), self.clock.now_ns());
        let connections = self.auth.connections();
        for query in self.visible_queries(session) {
            let found = connections.binary_search_by_key(&query.connection_id, |connection| connection.id);
            let connection = found.ok().and_then(|index| connections.get(index));
            let client = connection.map(|connection| connection.client.lock().clone()).unwrap_or_default();
            let elapsed_us = now_ns.saturating_sub(query.started_ns).max(0) / 1_000;
            table.push_named(&[
                ("kill_id", KillId { dnode, query: query.id }.to_string().into()),
                ("query_id", query.id.into()),
                ("conn_id", query.connection_id.into()),
                ("user", (*query.user).into()),
                ("end_point", query.peer.map(|peer| peer.to_string()).into()),
                ("create_time", Cell::Time(query.started_ns)),
                ("exec_usec", elapsed_us.into()),
                ("sql", query.text.redacted().into()),
                ("user_app", client.app.into()),
                ("user_ip", client.ip.into()),
            ]);
        }
        table
    }

    /// Super users see all queries of this node, and others see their own.
    pub(crate) fn visible_queries(&self, session: &Session) -> Vec<Arc<RunningQuery>> {
        let sees_all = self.cache.metadata().privileges(&session.user).is_super();
        let mut queries = self.running_queries.list();
        queries.retain(|query| sees_all || query.user == session.user);
        queries
    }
}
