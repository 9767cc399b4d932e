//! Settings and memory use, in the three shapes that clients ask for.

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;

impl Engine {
    pub(super) fn ins_variables(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("value", Kind::Text),
            ("scope", Kind::Text),
            ("category", Kind::Text),
            ("info", Kind::Text),
        ]);
        self.variables().into_iter().for_each(|row| table.push(row));
        table
    }

    pub(super) fn ins_configs(&self) -> SystemTable {
        let mut table = SystemTable::new(&[("name", Kind::Text), ("value", Kind::Text)]);
        self.variables().into_iter().for_each(|[name, value, ..]| table.push([name, value]));
        table
    }

    pub(super) fn ins_dnode_variables(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("dnode_id", Kind::Int),
            ("name", Kind::Text),
            ("value", Kind::Text),
            ("scope", Kind::Text),
            ("category", Kind::Text),
            ("info", Kind::Text),
        ]);
        // Settings are the same on every dnode, but memory is known only for this one.
        for dnode in self.dnodes() {
            let rows = if dnode.id == self.cluster.id() { self.variables() } else { self.settings() };
            for [name, value, scope, category, info] in rows {
                table.push([dnode.id.0.into(), name, value, scope, category, info]);
            }
        }
        table
    }

    fn variables(&self) -> Vec<[Cell; 5]> {
        let memory = self
            .memory()
            .map(|(name, bytes, info)| [name, &bytes.to_string(), "server", "memory", info].map(Cell::from));
        self.settings().into_iter().chain(memory).collect()
    }

    fn settings(&self) -> Vec<[Cell; 5]> {
        let rows = self.cache.metadata().show_settings().into_iter();
        let zone = if self.sql.zone == model::Zone::UTC {
            "UTC".to_owned()
        } else {
            query::zone_text(self.sql.zone)
        };
        let zone =
            ["timezone", &zone, "server", "local", "time zone of connections that name none"].map(Cell::from);
        rows.map(|row| {
            [row.def.name, &row.value.to_string(), "server", "local", row.def.info].map(Cell::from)
        })
        .chain([zone])
        .collect()
    }

    fn memory(&self) -> [(&'static str, usize, &'static str); 6] {
        let storage = &self.storage_memory;
        [
            ("memory_bytes", self.limits.memory_bytes, "budget for memtables, caches and queries"),
            ("memory_used_last_caches", storage.last_cache_bytes(), "bytes in last caches"),
            ("memory_used_memtables", storage.memtable_bytes(), "bytes in memtables"),
            ("memory_used_page_cache", storage.page_cache_bytes(), "bytes in the cache of decoded pages"),
            ("memory_used_queries", self.queries.memory_used_bytes(), "bytes reserved by queries"),
            ("query_memory_bytes", self.limits.queries.memory_bytes, "share of memory_bytes for queries"),
        ]
    }
}
