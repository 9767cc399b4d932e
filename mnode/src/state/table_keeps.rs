//! KEEP of super tables and tables. It reaches the vnodes like a change of the database's options.

use std::sync::Arc;

use model::{
    Code, DatabaseInfo, Error, KeepChange, Result, TableKeeps, TableUid, is_server_database, minutes_text,
};

use super::{Database, Event, IntentKind, MnodeState};

impl Database {
    /// Checks a KEEP for one of its super tables or tables. 0 removes it.
    ///
    /// # Errors
    /// [`Code::InvalidTableOption`].
    pub fn check_table_keep(&self, minutes: u64) -> Result<()> {
        let name = &self.info.name;
        if is_server_database(name) {
            let detail = format!("KEEP of a table in the server's database {name}");
            return Err(Error::with(Code::InvalidTableOption, detail).hint("set KEEP on the database"));
        }
        let (keep, longest) = (minutes_text(minutes), self.info.options.effective_keep_minutes(None));
        if minutes > longest {
            let detail = format!("KEEP {keep} is longer than the database's KEEP {}", minutes_text(longest));
            return Err(Error::with(Code::InvalidTableOption, detail)
                .hint(format!("raise it first with ALTER DATABASE {name} KEEP")));
        }
        if (1..TableKeeps::MINUTES_MIN).contains(&minutes) {
            return Err(Error::with(Code::InvalidTableOption, format!("KEEP {keep} is shorter than 1d"))
                .hint("a number without a unit means days, and KEEP 0 removes the option"));
        }
        Ok(())
    }

    /// Checks that `count` of its child and normal tables may have their own KEEP.
    ///
    /// # Errors
    /// [`Code::InvalidTableOption`].
    pub fn check_table_keep_count(&self, count: usize) -> Result<()> {
        if count <= TableKeeps::TABLES_MAX {
            return Ok(());
        }
        let detail = format!(
            "at most {} tables of {} can have their own KEEP",
            TableKeeps::TABLES_MAX,
            self.info.name
        );
        Err(Error::with(Code::InvalidTableOption, detail).hint("set KEEP on their super table"))
    }
}

impl MnodeState {
    pub(super) fn check_table_keeps(&self, by: &str, database: &str, changes: &[KeepChange]) -> Result<()> {
        let database = self.writable_database(by, database)?;
        for change in changes {
            database.check_table_keep(change.minutes)?;
            if change.minutes > 0 && change.stable.is_some_and(|uid| database.stable_by_uid(uid).is_none()) {
                return Err(Error::with(Code::StableNotExist, &change.name));
            }
        }
        database
            .check_table_keep_count(changed(&database.info, changes).options.table_keeps.table_count())?;
        self.check_free(database.info.id)
    }

    pub(super) fn apply_table_keeps(
        &mut self,
        database: &str,
        changes: &[KeepChange],
        time_ns: i64,
    ) -> Vec<Event> {
        let Ok(database) = self.catalog.database(database) else { return Vec::new() };
        let info = changed(&database.info, changes);
        if info == *database.info {
            return vec![Event::Unchanged];
        }
        self.log_intent(info.id, IntentKind::AlterDatabase { database: Arc::new(info) }, time_ns)
    }

    /// Removes the entries of a dropped super table and its children. No vnode needs to know, because uids are not reused.
    pub(super) fn forget_table_keeps(&mut self, database: &DatabaseInfo, stable: TableUid) {
        if database.options.table_keeps.stables.contains_key(&stable) {
            self.catalog_mut().edit_database(database.id, |database| {
                Arc::make_mut(&mut Arc::make_mut(&mut database.info).options.table_keeps)
                    .stables
                    .remove(&stable);
            });
        }
    }
}

fn changed(database: &DatabaseInfo, changes: &[KeepChange]) -> DatabaseInfo {
    let mut database = database.clone();
    let keeps = Arc::make_mut(&mut database.options.table_keeps);
    changes.iter().for_each(|change| keeps.apply(change));
    database
}

#[cfg(test)]
mod tests {
    use model::DatabaseChange;

    use super::*;
    use crate::state::cluster_tests::{database_spec, stable_spec};
    use crate::state::{Command, ROOT};

    const DAY: u64 = 1_440;

    fn run(state: &mut MnodeState, command: &Command) -> Result<()> {
        state.check(command)?;
        state.apply(state.applied().next(), command, 5);
        while let Some(id) = state.intents.keys().next().copied() {
            state.apply(state.applied().next(), &Command::FinishIntent { id }, 5);
        }
        Ok(())
    }

    /// The database `d` with the super table `m`.
    fn new_state() -> (MnodeState, TableUid) {
        let mut state = MnodeState::default();
        for command in [
            Command::Bootstrap { root_hash: "h".into() },
            Command::CreateDatabase { by: ROOT.into(), spec: database_spec("d", 2, 1), replicas: vec![] },
            Command::CreateStable { by: ROOT.into(), spec: stable_spec(), has_exact_names: true },
        ] {
            run(&mut state, &command).unwrap();
        }
        let stable = state.catalog().stable("d", "m").unwrap().uid;
        (state, stable)
    }

    fn set(state: &mut MnodeState, changes: Vec<KeepChange>) -> Result<()> {
        run(state, &Command::SetTableKeeps { by: ROOT.into(), database: "d".into(), changes })
    }

    fn change(name: &str, uid: TableUid, stable: TableUid, minutes: u64) -> KeepChange {
        KeepChange { uid, name: name.into(), stable: Some(stable), minutes }
    }

    #[test]
    fn a_child_inherits_or_overrides_and_a_shorter_database_keep_wins() {
        let (mut state, m) = new_state();
        let days = |state: &MnodeState| {
            let options = &state.catalog().database("d").unwrap().info.options;
            ["own", "other"].map(|name| options.table_keep_minutes(Some(m), name, None) / DAY)
        };
        set(&mut state, vec![change("m", m, m, 30 * DAY), change("own", TableUid(900), m, 90 * DAY)])
            .unwrap();
        assert_eq!(days(&state), [90, 30]);
        let changes = vec![DatabaseChange::KeepMinutes([60 * DAY; 3])];
        run(&mut state, &Command::AlterDatabase { by: ROOT.into(), name: "d".into(), changes }).unwrap();
        assert_eq!(days(&state), [60, 30]);

        // The removal for an earlier table of that name comes late.
        set(&mut state, vec![change("own", TableUid(899), m, 0)]).unwrap();
        assert_eq!(days(&state), [60, 30]);
        set(&mut state, vec![change("own", TableUid(900), m, 0)]).unwrap();
        assert_eq!(days(&state), [30, 30]);
        let dropping =
            Command::DropStable { by: ROOT.into(), database: "d".into(), name: "m".into(), if_exists: false };
        run(&mut state, &dropping).unwrap();
        assert!(state.catalog().database("d").unwrap().info.options.table_keeps.is_empty());
    }

    #[test]
    fn a_keep_outside_its_limits_is_refused() {
        let (mut state, m) = new_state();
        let count = TableKeeps::TABLES_MAX as u64;
        let many = Vec::from_iter((0..=count).map(|n| change(&format!("c{n}"), TableUid(900 + n), m, DAY)));
        for changes in [vec![change("m", m, m, DAY - 1)], vec![change("m", m, m, 3_651 * DAY)], many] {
            assert_eq!(set(&mut state, changes).unwrap_err().code(), Code::InvalidTableOption);
        }
        let orphan = change("c", TableUid(900), TableUid(77), DAY);
        assert_eq!(set(&mut state, vec![orphan]).unwrap_err().code(), Code::StableNotExist);
    }
}
