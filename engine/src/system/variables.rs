//! `ins_variables`: settings and memory use.

use super::table::{Kind, SystemTable};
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
        for row in self.cache.metadata().show_settings() {
            let value = row.value.to_string();
            table.push([
                row.def.name.into(),
                value.into(),
                "server".into(),
                "local".into(),
                row.def.info.into(),
            ]);
        }
        for (name, bytes, info) in self.memory() {
            table.push([
                name.into(),
                bytes.to_string().into(),
                "server".into(),
                "memory".into(),
                info.into(),
            ]);
        }
        table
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
