//! Creates and extends the super table of a measurement.

use std::sync::Arc;

use model::{Code, Error, Result, StableInfo, Zone};
use query::schemaless::Measurement;

use crate::engine::Engine;
use crate::session::Session;

/// How often the same statement is run before giving up. It repeats only if another client undoes it.
const REPEATS_MAX: usize = 8;

impl Engine {
    /// Returns a version of the super table that holds the measurement's points.
    ///
    /// Changes are made one at a time from the current schema, because other clients may be altering it too.
    pub(super) async fn evolve_schema(
        &self,
        session: &Session,
        database: &str,
        measurement: &Measurement,
    ) -> Result<Arc<StableInfo>> {
        let next_step = || {
            let stable = self.current_stable(database, measurement)?;
            Ok::<_, Error>((measurement.next_change(database, stable.as_deref())?, stable))
        };
        let (mut last, mut repeats) = (None, 0);
        while repeats < REPEATS_MAX {
            if let (None, Some(stable)) = next_step()? {
                return Ok(stable);
            }
            let _turn = self.schemaless.ddl_turn(database).await;
            let (Some(statement), _) = next_step()? else { continue };
            let result = self.define(session, &self.context(None, Zone::UTC), statement.clone()).await;
            let statement = Some(statement);
            // An error counts only if the change is still needed. One that a failover interrupted is derived again.
            let has_failed = result.as_ref().is_err_and(|error| error.code() != Code::OutcomeUnknown);
            if has_failed && next_step()?.0 == statement {
                result?;
            }
            repeats += usize::from(last == statement);
            last = statement;
        }
        Err(Error::with(
            Code::Conflict,
            format!("the schema keeps changing: measurement={}", measurement.name()),
        ))
    }

    pub(super) fn current_stable(
        &self,
        database: &str,
        measurement: &Measurement,
    ) -> Result<Option<Arc<StableInfo>>> {
        Ok(self.cache.catalog().database(database)?.stables.get(measurement.name()).cloned())
    }
}
