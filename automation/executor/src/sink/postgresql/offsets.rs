//! The offset table, and the transaction that holds a partition's lock.

use std::time::Duration;

use futures::future::{try_join, try_join3};
use model::Result;
use model::backup::RESTORED_VERSION_MIN;
use model::integration::IntegrationId;
use tokio_postgres::Row;

use super::connection::{Connection, describe};
use super::position::{ERA_BITS, Position, hash};

const LOCK_PAUSE: Duration = Duration::from_millis(100);

/// With READ COMMITTED, the position is read in a snapshot that is taken after the lock. Deferred constraints would refuse
/// a row only at the commit.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET CONSTRAINTS ALL IMMEDIATE";
const TRY_LOCK: &str = "SELECT pg_try_advisory_xact_lock($1)";
/// Ends the session of this integration that has held the lock for too long. No timeout of the server would: those do not
/// fire while COPY waits for data.
const END_HOLDER: &str = "SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid) \
    WHERE locktype = 'advisory' AND granted AND objsubid = 1 AND (classid::bigint << 32 | objid::bigint) = $1 \
    AND datname = current_database() AND application_name = $2 AND xact_start < now() - interval '5 s'";

/// The columns of the offset table.
pub(super) const DEFINITION: &str = "integration text, topic text, vgroup bigint, next_version bigint NOT NULL, \
    pending bigint[] NOT NULL, PRIMARY KEY (integration, topic, vgroup)";

/// One integration's rows in the offset table.
pub(super) struct Offsets {
    integration: String,
    application_name: String,
    select: String,
    select_eras: String,
    upsert: String,
}

/// One vgroup of one topic. The children of a split are partitions of their own, and repeat none of their parent's rows.
#[derive(Clone, Copy)]
pub(super) struct Partition<'a> {
    pub(super) topic: &'a str,
    pub(super) vgroup: u32,
    /// The [`era`] of the records.
    pub(super) era: u64,
}

/// Each range of versions after a restore has a position of its own, and 0 is that of the versions before any restore. A
/// restored server thus shares the original's position for the records that both have, and never moves it past the others.
pub(super) fn era(version: u64) -> u64 {
    if version < RESTORED_VERSION_MIN.0 { 0 } else { version >> ERA_BITS }
}

impl Offsets {
    /// `table` is quoted.
    pub(super) fn new(table: &str, integration: IntegrationId) -> Self {
        Self {
            integration: integration.to_string(),
            application_name: format!("tidemark {integration}"),
            select: format!(
                "SELECT next_version, pending FROM {table} WHERE integration = $1 AND topic = $2 AND vgroup = $3"
            ),
            select_eras: format!(
                "SELECT next_version, pending FROM {table} \
                 WHERE split_part(integration, ' ', 1) = $1 AND topic = $2 AND vgroup = $3"
            ),
            upsert: format!(
                "INSERT INTO {table} (integration, topic, vgroup, next_version, pending) VALUES ($1, $2, $3, $4, $5) \
                 ON CONFLICT (integration, topic, vgroup) DO UPDATE SET next_version = $4, pending = $5"
            ),
        }
    }

    /// The column `integration` of a position.
    fn owner(&self, era: u64) -> String {
        match era {
            0 => self.integration.clone(),
            _ => format!("{} from {}", self.integration, era << ERA_BITS),
        }
    }

    /// Marks the sessions of this integration, on every executor.
    pub(super) fn application_name(&self) -> &str {
        &self.application_name
    }

    /// Fails unless the table has the expected columns and the user may read and write them. It changes nothing.
    pub(super) async fn verify(&self, connection: &Connection) -> Result<()> {
        let client = &connection.client;
        client.execute(&self.select, &[&"", &"", &0_i64]).await.map_err(describe)?;
        let explain = format!("EXPLAIN {}", self.upsert);
        client.execute(&explain, &[&"", &"", &0_i64, &0_i64, &Vec::<i64>::new()]).await.map_err(describe)?;
        Ok(())
    }

    /// Begins a transaction, locks the partition and reads its position.
    pub(super) async fn begin(
        &self,
        connection: &mut Connection,
        partition: Partition<'_>,
    ) -> Result<Position> {
        let (topic, vgroup) = (partition.topic, i64::from(partition.vgroup));
        let key = hash(format!("{} {vgroup} {topic}", self.integration).as_bytes()).cast_signed();
        let owner = self.owner(partition.era);
        let (try_lock, select) =
            (connection.statement(TRY_LOCK).await?, connection.statement(&self.select).await?);
        let client = &connection.client;
        loop {
            // These are sent together, in this order.
            let ((), lock, stored) = try_join3(
                client.batch_execute(BEGIN),
                client.query_one(&try_lock, &[&key]),
                client.query_opt(&select, &[&owner, &topic, &vgroup]),
            )
            .await
            .map_err(describe)?;
            if lock.try_get(0).map_err(describe)? {
                return stored.as_ref().map_or_else(|| Ok(Position::default()), decode);
            }
            client.batch_execute("ROLLBACK").await.map_err(describe)?;
            client.execute(END_HOLDER, &[&key, &self.application_name]).await.map_err(describe)?;
            tokio::time::sleep(LOCK_PAUSE).await;
        }
    }

    /// The positions of the partition's vgroup, whatever their era.
    pub(super) async fn of_all_eras(
        &self,
        connection: &Connection,
        partition: Partition<'_>,
    ) -> Result<Vec<Position>> {
        let (client, vgroup) = (&connection.client, i64::from(partition.vgroup));
        let rows = client.query(&self.select_eras, &[&self.integration, &partition.topic, &vgroup]).await;
        rows.map_err(describe)?.iter().map(decode).collect()
    }

    /// Stores the position and commits.
    pub(super) async fn commit(
        &self,
        connection: &mut Connection,
        partition: Partition<'_>,
        position: &Position,
    ) -> Result<()> {
        let upsert = connection.statement(&self.upsert).await?;
        let owner = self.owner(partition.era);
        let (vgroup, (next_version, pending)) = (i64::from(partition.vgroup), position.encode());
        let client = &connection.client;
        // If the first fails, the second rolls back.
        try_join(
            client.execute(&upsert, &[&owner, &partition.topic, &vgroup, &next_version, &pending]),
            client.batch_execute("COMMIT"),
        )
        .await
        .map(drop)
        .map_err(describe)
    }
}

fn decode(stored: &Row) -> Result<Position> {
    let pending: Vec<i64> = stored.try_get(1).map_err(describe)?;
    Ok(Position::decode(stored.try_get(0).map_err(describe)?, &pending))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use model::Version;
    use model::backup::{version_after_restore, version_of_restore};
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::super::position::RowId;
    use super::*;

    /// A server's WAL: the version and the unique number of each write, and the next version.
    type Log = (Vec<(u64, u32)>, u64);

    /// Each delivery repeats the whole WAL. A restore takes a backup of any earlier server. It follows the
    /// last one on the same day, on the next day or weeks later.
    #[test]
    fn each_write_is_inserted_once_across_restores() {
        const MIDNIGHT_S: i64 = 1_800_057_600;
        for seed in 0..300 {
            let (mut rng, offsets) = (StdRng::seed_from_u64(seed), Offsets::new("t", IntegrationId([7; 16])));
            let (mut log, mut backups, mut now_s) = (Log::default(), vec![Log::default()], MIDNIGHT_S);
            let (mut positions, mut inserted) = (BTreeMap::<String, Position>::new(), BTreeSet::new());
            for step in 0..40_u32 {
                match rng.random_range(0..8_u32) {
                    0..=2 => {
                        // Other records come between the writes.
                        let version = log.1 + rng.random_range(0..300_u64);
                        log.0.push((version, step));
                        log.1 = version + 1;
                    }
                    3 => backups.push(log.clone()),
                    4 => {
                        log.clone_from(&backups[rng.random_range(0..backups.len())]);
                        let days: i64 = [0, 0, 1, 1, 50][rng.random_range(0..5_usize)];
                        now_s += days * 86_400 + [1, 60, 2_000][rng.random_range(0..3_usize)];
                        log.1 = version_after_restore(Version(log.1), now_s * 1_000_000_000).0;
                    }
                    _ => {
                        for &(version, write) in &log.0 {
                            let position = positions.entry(offsets.owner(era(version))).or_default();
                            let due = position.take(version, std::iter::once(RowId::default()));
                            assert_eq!(due.rows, [inserted.insert(write)], "seed={seed} step={step}");
                            position.cover(version, version);
                            let (next_version, pending) = position.encode();
                            *position = Position::decode(next_version, &pending);
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn a_restored_server_shares_only_the_position_of_the_original_records() {
        let id = IntegrationId([7; 16]);
        let owner = |version| Offsets::new("t", id).owner(era(version));
        assert_eq!([owner(1), owner(1 << 39)], [id.to_string(), id.to_string()]);
        let [first, second] =
            [1_800_000_000, 1_800_003_600].map(|at_s| owner(version_of_restore(at_s * 1_000_000_000).0));
        assert!(first != second && first != owner(1), "{first} {second}");
    }
}
