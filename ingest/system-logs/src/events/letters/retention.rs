//! Deletes dead letters that are too old, too many or delivered.

use engine::StatementContext;
use futures::future::BoxFuture;
use model::integration::IntegrationId;
use model::{Code, Error, Result, Zone};

use super::{DATABASE, EXISTS, TABLE};
use crate::service::SystemLogs;

/// A node checks an owner's size each time that it has stored this fraction of the limit.
const CHECKS_PER_LIMIT: u64 = 16;

impl SystemLogs {
    /// Applies the limits on age and size to all owners. `now_ns` comes from [`model::Clock::expiry_now_ns`].
    #[inline(never)]
    pub fn expire_dead_letters(&self, now_ns: i64) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if !self.has_event_tables()? {
                return Ok(());
            }
            let seconds = self.engine.limits().integrations.dead_letters_ttl.as_secs();
            let cx = StatementContext { now_ns, ..self.engine.context(Some(DATABASE.into()), Zone::UTC) };
            let sql = format!("DELETE FROM {TABLE} WHERE ts < NOW - {seconds}s");
            self.engine.execute(&self.engine.executor_session(), &cx, &sql).await?;
            if !self.has_letter_states()? {
                return Ok(());
            }
            let mut owners: Vec<IntegrationId> = Vec::new();
            let sql = "SELECT integration, COUNT(*) FROM t GROUP BY integration";
            self.query_letters(sql, Vec::new(), &mut |mut cells| {
                owners.extend(cells.text().and_then(|id| id.parse::<IntegrationId>().ok()));
                true
            })
            .await?;
            for owner in owners {
                self.trim_letters(owner).await?;
            }
            Ok(())
        })
    }

    /// Applies the size limit from time to time. A failure is only logged, because the letters are stored.
    pub(super) async fn note_stored_letters(&self, owner: IntegrationId, bytes: usize) {
        let step = self.engine.limits().integrations.dead_letters_bytes_max / CHECKS_PER_LIMIT;
        let is_due = {
            let mut unchecked = self.unchecked_letter_bytes.lock();
            let total = unchecked.remove(&owner).unwrap_or(0) + bytes as u64;
            unchecked.extend((total < step).then_some((owner, total)));
            total >= step
        };
        if is_due && let Err(error) = Box::pin(self.trim_letters(owner)).await {
            tracing::warn!(%owner, %error, "cannot apply the size limit of dead letters");
        }
    }

    /// Deletes the oldest letters until the others fit the limit, and records that.
    async fn trim_letters(&self, owner: IntegrationId) -> Result<()> {
        let limit = self.engine.limits().integrations.dead_letters_bytes_max;
        let total = self.letter_number(owner, "SUM(`bytes`)", EXISTS).await?.map_or(0, i64::unsigned_abs);
        let (mut excess, mut count, mut last) = (total.saturating_sub(limit), 0_u64, None);
        if excess == 0 {
            return Ok(());
        }
        self.read_letters(owner, "ts, `bytes`", &format!("{EXISTS} ORDER BY ts"), &mut |mut cells| {
            (last, count) = (cells.integer(), count + 1);
            excess = excess.saturating_sub(cells.integer().map_or(0, i64::unsigned_abs));
            excess > 0
        })
        .await?;
        let Some(last) = last else { return Ok(()) };
        self.delete_letters(owner, last).await?;
        let error = Error::with(Code::DeadLettersDropped, format_args!("letters={count} bytes_max={limit}"));
        self.record_error(&[owner], &error).await;
        Ok(())
    }

    /// Deletes the rows of delivered letters up to `last`, as far as they precede all others.
    pub(super) async fn sweep_letters(&self, owner: IntegrationId, last: i64) -> Result<()> {
        let first = self.letter_number(owner, "ts", &format!("{EXISTS} ORDER BY ts LIMIT 1")).await?;
        self.delete_letters(owner, first.map_or(last, |first| last.min(first.saturating_sub(1)))).await
    }

    async fn delete_letters(&self, owner: IntegrationId, last: i64) -> Result<()> {
        let sql = format!("DELETE FROM {DATABASE}.{TABLE} WHERE integration = '{owner}' AND ts <= {last}");
        self.engine.run_as_system(&sql).await
    }
}
