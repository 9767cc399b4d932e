//! `ins_disk_usage` and `ins_filesets`.

use std::collections::BTreeMap;

use mnode::Access;
use model::Result;

use super::scope::Scope;
use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    /// Sizes are in KiB. `data1` is the local disk and `ss` the cold store. An offline vgroup has NULLs.
    pub(super) async fn ins_disk_usage(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("db_name", Kind::Text),
            ("vgroup_id", Kind::Int),
            ("wal_size", Kind::Big),
            ("data1", Kind::Big),
            ("data2", Kind::Big),
            ("data3", Kind::Big),
            ("cache_rdb", Kind::Big),
            ("table_meta", Kind::Big),
            ("ss", Kind::Big),
            ("raw_data", Kind::Big),
        ]);
        for database in self.visible_databases(session, Access::any) {
            let info = &database.info;
            let vgroups = info.log_vgroups();
            for (vgroup, status) in vgroups.iter().zip(self.statuses(&vgroups).await) {
                let counts = status.ok().map(|status| status.counts);
                table.push([
                    info.name.as_str().into(),
                    vgroup.0.into(),
                    counts.map(|counts| counts.wal_bytes.div_ceil(1_024)).into(),
                    counts.map(|counts| counts.file_bytes.div_ceil(1_024)).into(),
                    0.into(),
                    0.into(),
                    0.into(),
                    Cell::Null,
                    counts.map(|counts| counts.remote_bytes.div_ceil(1_024)).into(),
                ]);
            }
        }
        table
    }

    /// A file set is the data files of one vgroup and `DURATION` bucket. `total_size` includes `remote_bytes`.
    pub(super) async fn ins_filesets(&self, session: &Session, scope: Scope<'_>) -> Result<SystemTable> {
        let mut table = SystemTable::new(&[
            ("db_name", Kind::Text),
            ("vgroup_id", Kind::Int),
            ("fileset_id", Kind::Int),
            ("start_time", Kind::Time),
            ("end_time", Kind::Time),
            ("total_size", Kind::Big),
            ("last_compact", Kind::Time),
            ("should_compact", Kind::Bool),
            ("remote_bytes", Kind::Big),
        ]);
        for database in self.visible_databases(session, Access::any) {
            let info = &database.info;
            if !scope.has_database(&info.name) {
                continue;
            }
            let bucket_ms = info.options.duration_minutes.cast_signed().saturating_mul(60_000);
            for &vgroup in &info.vgroups {
                let mut sizes: BTreeMap<i64, (u64, u64)> = BTreeMap::new();
                for file in self.vnode(vgroup)?.data_files().await? {
                    let (bytes, remote_bytes) = sizes.entry(file.bucket).or_default();
                    *bytes += file.bytes;
                    *remote_bytes += if file.remote.is_some() { file.bytes } else { 0 };
                }
                for (bucket, (bytes, remote_bytes)) in sizes {
                    let start_ms = bucket.saturating_mul(bucket_ms);
                    table.push([
                        info.name.as_str().into(),
                        vgroup.0.into(),
                        bucket.into(),
                        Cell::TimeMs(start_ms),
                        Cell::TimeMs(start_ms.saturating_add(bucket_ms - 1)),
                        bytes.into(),
                        Cell::Null,
                        Cell::Null,
                        remote_bytes.into(),
                    ]);
                }
            }
        }
        Ok(table)
    }
}
