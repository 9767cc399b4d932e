//! Makes the databases of earlier releases durable, once, when the state reaches level 13.

use std::fmt;
use std::sync::Arc;

use model::{DatabaseInfo, quote_name};

use super::{IntentKind, MnodeState};

/// The first level whose databases are durable by default.
const DURABLE_LEVEL: u32 = 13;

/// A database that has lost the old defaults of `WAL_LEVEL` and `WAL_FSYNC_PERIOD`. It displays as a line for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaisedDatabase {
    name: String,
    /// The option that restores its behaviour.
    way_back: &'static str,
}

impl fmt::Display for RaisedDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, way_back } = self;
        write!(
            f,
            "database {name} now fsyncs before it acknowledges; to go back, run: ALTER DATABASE {} {way_back}",
            quote_name(name)
        )
    }
}

impl MnodeState {
    /// The databases that [`Self::raise_durability`] would change for the newest level.
    pub(crate) fn databases_to_raise(&self) -> Vec<RaisedDatabase> {
        let raised = |info: &DatabaseInfo| {
            let way_back = { info.options.wal }.replace_old_defaults()?;
            Some(RaisedDatabase { name: info.name.clone(), way_back })
        };
        let databases = self.catalog.databases().filter(|_| self.level().number() < DURABLE_LEVEL);
        databases.filter_map(|database| raised(&database.info)).collect()
    }

    /// Call it before the level becomes `new_level`.
    pub(super) fn raise_durability(&mut self, new_level: model::ClusterLevel) {
        if self.level().number() >= DURABLE_LEVEL || new_level.number() < DURABLE_LEVEL {
            return;
        }
        let raise = |info: &mut Arc<DatabaseInfo>| _ = Arc::make_mut(info).options.wal.replace_old_defaults();
        for intent in self.intents.values_mut() {
            if let IntentKind::CreateDatabase { database, .. } | IntentKind::AlterDatabase { database } =
                &mut intent.kind
            {
                raise(database);
            }
        }
        for id in Vec::from_iter(self.catalog.databases().map(|database| database.info.id)) {
            self.catalog_mut().edit_database(id, |database| raise(&mut database.info));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use model::{ClusterLevel, DatabaseOptions, Version, WalOptions};

    use super::*;
    use crate::spec::DatabaseSpec;
    use crate::state::{ClusterCommand, Command, ROOT};

    const STORED: [(u8, u32); 5] = [(1, 3_000), (1, 0), (2, 3_000), (2, 100), (2, 0)];
    const RAISED: [(u8, u32); 5] = [(2, 0), (2, 0), (2, 0), (2, 100), (2, 0)];

    fn run(state: &mut MnodeState, command: &Command) {
        state.check(command).unwrap();
        state.apply(Version(state.applied.0 + 1), command, 0);
    }

    fn raise_to(state: &mut MnodeState, level: ClusterLevel) {
        run(state, &Command::Cluster(ClusterCommand::RaiseLevel { level }));
    }

    /// Has a database for each of `STORED`.
    fn state_at(level: ClusterLevel) -> MnodeState {
        let mut state = MnodeState::default();
        run(&mut state, &Command::Bootstrap { root_hash: String::new() });
        raise_to(&mut state, level);
        for (index, (level, fsync_period_ms)) in STORED.into_iter().enumerate() {
            let wal = WalOptions { level, fsync_period_ms, ..WalOptions::default() };
            let options = DatabaseOptions { wal, ..DatabaseOptions::default() };
            let spec = DatabaseSpec { name: format!("d{index}"), if_not_exists: false, options };
            run(&mut state, &Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() });
            let id = state.intents().next().unwrap().id;
            run(&mut state, &Command::FinishIntent { id });
        }
        state
    }

    fn options(state: &MnodeState) -> Vec<(u8, u32)> {
        let wal = state.catalog.databases().map(|database| database.info.options.wal);
        wal.map(|wal| (wal.level, wal.fsync_period_ms)).collect()
    }

    #[test]
    fn level_13_and_the_restore_of_an_older_backup_replace_the_old_defaults() {
        let mut upgraded = state_at(ClusterLevel::PREVIOUS);
        let mut restored = upgraded.clone();
        raise_to(&mut upgraded, ClusterLevel::PREVIOUS);
        assert_eq!(options(&upgraded), STORED);
        raise_to(&mut upgraded, ClusterLevel::NEWEST);
        let raised = restored.restore(&BTreeMap::new(), 0).raised_databases;
        assert_eq!([options(&upgraded), options(&restored)], [RAISED; 2]);
        let statements =
            Vec::from_iter(raised.iter().map(|it| it.to_string().split("run: ").nth(1).unwrap().to_owned()));
        let expected = ["`d0` WAL_LEVEL 1", "`d1` WAL_LEVEL 1", "`d2` WAL_FSYNC_PERIOD 3000"];
        assert_eq!(statements, expected.map(|rest| format!("ALTER DATABASE {rest}")));
    }

    #[test]
    fn a_choice_at_level_13_stays() {
        let mut state = state_at(ClusterLevel::NEWEST);
        raise_to(&mut state, ClusterLevel::NEWEST);
        assert_eq!(state.restore(&BTreeMap::new(), 0).raised_databases, []);
        assert_eq!(options(&state), STORED);
    }
}
