//! SSMIGRATE, which moves a database's files to the cold store or back.

use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all};
use futures::stream;
use model::{
    Clock as _, Code, DatabaseInfo, DatabaseOptions, Error, Result, VgroupId, minutes_text, quote_name,
};
use vnode::{Direction, Migrated};

use super::maintenance::{MAINTAINED_AT_ONCE, require_all_done};
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::Session;

impl Engine {
    /// Returns when every replica is done. The note counts the files of all replicas.
    pub(super) fn migrate<'a>(
        &'a self,
        session: &'a Session,
        name: &'a str,
        is_to_local: bool,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            self.require_write(session, name)?;
            let id = self.cache.catalog().database(name)?.info.id;
            let mut info = self.cache.layout(id)?;
            if !is_to_local && self.tier_report().await?.url.is_none() {
                return Err(Error::with(Code::TieringNotConfigured, format!("dnode={}", self.cluster.id())));
            }
            let direction = if is_to_local { Direction::ToLocal } else { Direction::ToCold };
            let mut moved = Migrated::default();
            // The children of a split share their parent's objects, so they need a pass of their own.
            loop {
                let next = match self.migrate_vgroups(&info, direction, &mut moved).await {
                    Ok(()) => self.cache.layout(id)?,
                    Err(error) => {
                        info = self.await_new_layout(&info, error).await?;
                        continue;
                    }
                };
                if next.vgroups == info.vgroups {
                    return Ok(Outcome::Noted(note(&next, direction, moved)));
                }
                info = next;
            }
        })
    }

    /// A vgroup that fails does not stop the others, and is named in the error.
    async fn migrate_vgroups(
        &self,
        info: &DatabaseInfo,
        direction: Direction,
        sum: &mut Migrated,
    ) -> Result<()> {
        let mut vgroups = info.vgroups.clone();
        if direction == Direction::ToLocal {
            self.check_files_stay_local(info).await?;
            vgroups.extend(self.retired_with_files(info).await);
        }
        // Few vgroups move files at once, but the waits for missing leaders must not add up.
        let vnodes = join_all(vgroups.iter().map(|&vgroup| self.vnode_with_leader(vgroup))).await;
        let tasks = vnodes.into_iter().map(|vnode| async move { vnode?.migrate(direction).await });
        let results: Vec<_> =
            stream::iter(Vec::from_iter(tasks)).buffered(MAINTAINED_AT_ONCE).collect().await;
        let mut failed = Vec::new();
        for (&vgroup, result) in vgroups.iter().zip(results) {
            match result {
                Ok(moved) => {
                    sum.files += moved.files;
                    sum.bytes += moved.bytes;
                }
                Err(error) => failed.push((vgroup, error)),
            }
        }
        require_all_done(failed, vgroups.len())
    }

    /// A retired vgroup keeps its files while a consumer group reads their snapshot. One that does not answer may have some.
    async fn retired_with_files(&self, info: &DatabaseInfo) -> Vec<VgroupId> {
        let mut retired = info.log_vgroups();
        retired.retain(|&vgroup| info.is_retired(vgroup));
        let statuses = self.statuses(&retired).await;
        let answers = retired.into_iter().zip(statuses);
        let kept =
            answers.filter(|(_, status)| !status.as_ref().is_ok_and(|status| status.counts.files == 0));
        kept.map(|(vgroup, _)| vgroup).collect()
    }

    async fn check_files_stay_local(&self, info: &DatabaseInfo) -> Result<()> {
        let Some(minutes) = info.options.ss_keep_local_minutes else { return Ok(()) };
        for &vgroup in &info.vgroups {
            let files = self.vnode(vgroup)?.data_files().await?;
            let now_ns = self.clock.now_ns();
            if files.iter().any(|file| is_past_keep_local(&info.options, file.bucket, now_ns)) {
                let text =
                    format!("SS_KEEPLOCAL {} would move the files out again", minutes_text(minutes.into()));
                let hint = format!("run ALTER DATABASE {} SS_KEEPLOCAL 0 first", quote_name(&info.name));
                return Err(Error::text(Code::InvalidOperation, text).hint(hint));
            }
        }
        Ok(())
    }
}

fn is_past_keep_local(options: &DatabaseOptions, bucket: i64, now_ns: i64) -> bool {
    let end = bucket.saturating_add(1).saturating_mul(options.duration_ticks());
    options.first_local_tick(now_ns).is_some_and(|first| end <= first)
}

fn note(info: &DatabaseInfo, direction: Direction, Migrated { files, bytes }: Migrated) -> String {
    let (place, remark) = match (direction, info.options.ss_keep_local_minutes) {
        (Direction::ToCold, Some(_)) if files == 0 => (
            "the cold store",
            "; files that are newer than SS_KEEPLOCAL, or smaller than tiering.file_bytes_min, stay local",
        ),
        (Direction::ToCold, Some(_)) => ("the cold store", ""),
        (Direction::ToCold, None) => {
            ("the cold store", "; no file moves, because the database has no SS_KEEPLOCAL")
        }
        (Direction::ToLocal, Some(_)) => {
            ("the local disk", "; SS_KEEPLOCAL will move files that get older than it")
        }
        (Direction::ToLocal, None) => ("the local disk", ""),
    };
    format!("moved to {place}: files={files} bytes={bytes}{remark}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_past_the_option_once_its_end_is() {
        const MINUTE_NS: i64 = 60_000_000_000;
        let off = DatabaseOptions { duration_minutes: 60, ..DatabaseOptions::default() };
        let on = DatabaseOptions { ss_keep_local_minutes: Some(30), ..off.clone() };
        assert_eq!([149, 150].map(|minute| is_past_keep_local(&on, 1, minute * MINUTE_NS)), [false, true]);
        assert!(!is_past_keep_local(&off, 1, i64::MAX));
    }
}
