//! `perf_connections` and `perf_apps`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::table::{Cell, Kind, SystemTable};
use crate::connections::{ClientInfo, Connection};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    pub(super) fn perf_connections(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("conn_id", Kind::Big),
            ("user", Kind::Text),
            ("app", Kind::Text),
            ("pid", Kind::Big),
            ("end_point", Kind::Text),
            ("login_time", Kind::Time),
            ("last_access", Kind::Time),
            ("user_app", Kind::Text),
            ("user_ip", Kind::Text),
            ("native_version", Kind::Text),
            ("connector_info", Kind::Text),
        ]);
        for connection in self.visible_connections(session) {
            let ClientInfo { app, ip, connector } = connection.client.lock().clone();
            table.push_named(&[
                ("conn_id", connection.id.into()),
                ("user", (*connection.user).into()),
                ("end_point", connection.peer.map(|peer| peer.to_string()).into()),
                ("login_time", Cell::Time(connection.login_ns)),
                ("last_access", Cell::Time(connection.last_used_ns.load(Ordering::Relaxed))),
                ("user_app", app.into()),
                ("user_ip", ip.into()),
                ("connector_info", connector.into()),
            ]);
        }
        table
    }

    /// One row for each client host, because clients do not identify their processes.
    pub(super) fn perf_apps(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("app_id", Kind::Big),
            ("ip", Kind::Text),
            ("pid", Kind::Int),
            ("name", Kind::Text),
            ("start_time", Kind::Time),
            ("insert_req", Kind::Big),
            ("insert_row", Kind::Big),
            ("insert_time", Kind::Big),
            ("insert_bytes", Kind::Big),
            ("fetch_bytes", Kind::Big),
            ("query_time", Kind::Big),
            ("slow_query", Kind::Big),
            ("total_req", Kind::Big),
            ("current_req", Kind::Big),
            ("last_access", Kind::Time),
        ]);
        let mut hosts = BTreeMap::new();
        for connection in self.visible_connections(session) {
            let Some(peer) = connection.peer else { continue };
            let used_ns = connection.last_used_ns.load(Ordering::Relaxed);
            let (_, last_used_ns) = hosts.entry(peer.ip()).or_insert((connection, used_ns));
            *last_used_ns = used_ns.max(*last_used_ns);
        }
        for (ip, (first, last_used_ns)) in hosts {
            table.push_named(&[
                ("app_id", first.id.into()),
                ("ip", ip.to_string().into()),
                ("start_time", Cell::Time(first.login_ns)),
                ("last_access", Cell::Time(last_used_ns)),
            ]);
        }
        table
    }

    /// Super users see all connections, and others see their own.
    fn visible_connections(&self, session: &Session) -> Vec<Arc<Connection>> {
        let sees_all = self.cache.metadata().privileges(&session.user).is_super();
        let mut connections = self.auth.connections();
        connections.retain(|connection| sees_all || connection.user == session.user);
        connections
    }
}
