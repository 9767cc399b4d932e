//! CREATE, ALTER and DROP DATABASE.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{
    Code, DatabaseChange, DatabaseId, DatabaseInfo, DatabaseOptions, DnodeId, Error, Result, VgroupId,
    minutes_text,
};

use super::alerts::is_query_alert;
use super::{Database, Event, Intent, IntentKind, MnodeState, Stables};
use crate::spec::{Access, DatabaseSpec};

const NAME_BYTES_MAX: usize = 64;
pub(super) const VGROUPS_MAX: u32 = 1_024;
/// Vgroup numbers above this do not fit into the uids of their tables.
const VGROUP_ID_MAX: u32 = (1 << 24) - 1;

impl MnodeState {
    pub(crate) fn check_create_database(&self, by: &str, spec: &DatabaseSpec) -> Result<()> {
        check_name(&spec.name)?;
        self.require_createdb(by)?;
        // Whoever owned one of the server's own databases could read or block what the server keeps there.
        if spec.name.starts_with('_') {
            let hint = "only root can create a database whose name begins with an underscore";
            self.require_super(by).map_err(|error| error.hint(hint))?;
        }
        if let Ok(database) = self.catalog.database(&spec.name) {
            // Not a success to who does not see it: the database it asked for is not there for it.
            if spec.if_not_exists && self.privileges(by).sees_database(database) {
                return Ok(());
            }
            return Err(Error::with(Code::DatabaseExists, &spec.name));
        }
        let being_made = |k: &IntentKind| matches!(k, IntentKind::CreateDatabase { database, .. } if database.name == spec.name);
        if self.intents.values().any(|i| being_made(&i.kind)) {
            return Err(Error::of(Code::Conflict));
        }
        check_options(&spec.options)?;
        self.check_vgroup_ids(spec.options.vgroups)
    }

    pub(super) fn check_database_placement(
        &self,
        spec: &DatabaseSpec,
        replicas: &[Vec<DnodeId>],
    ) -> Result<()> {
        if self.catalog.database(&spec.name).is_ok() {
            return Ok(());
        }
        if replicas.is_empty() {
            return self.check_replicas(&[DnodeId::FIRST], spec.options.replica);
        }
        if replicas.len() != spec.options.vgroups as usize {
            return Err(Error::internal("the placement does not match the number of vgroups"));
        }
        let is_unreplicated =
            spec.may_start_unreplicated() && replicas.iter().all(|dnodes| dnodes.len() == 1);
        let count = if is_unreplicated { 1 } else { spec.options.replica };
        replicas.iter().try_for_each(|dnodes| self.check_replicas(dnodes, count))
    }

    pub(super) fn check_vgroup_ids(&self, needed: u32) -> Result<()> {
        if self.counters.vgroup.saturating_add(needed) > VGROUP_ID_MAX {
            return Err(Error::with(Code::InvalidDatabaseOptions, "no vgroup ids are left"));
        }
        Ok(())
    }

    pub(super) fn apply_create_database(
        &mut self,
        by: &str,
        spec: &DatabaseSpec,
        replicas: &[Vec<DnodeId>],
        time_ns: i64,
    ) -> Vec<Event> {
        if self.catalog.database(&spec.name).is_ok() {
            return vec![Event::Unchanged];
        }
        let first = self.counters.vgroup;
        self.counters.vgroup += spec.options.vgroups;
        let id = DatabaseId(self.counters.database);
        self.counters.database += 1;
        let database = Arc::new(DatabaseInfo {
            id,
            name: spec.name.clone(),
            options: spec.options.clone(),
            vgroups: (first..self.counters.vgroup).map(VgroupId).collect(),
            create_time_ns: time_ns,
            splits: model::Splits::default(),
        });
        for (vgroup, dnodes) in database.vgroups.iter().zip(replicas) {
            self.place(*vgroup, dnodes.clone());
        }
        let mut events =
            self.log_intent(id, IntentKind::CreateDatabase { database, creator: by.to_owned() }, time_ns);
        events.push(Event::Catalog);
        events
    }

    pub(super) fn check_alter_database(
        &self,
        by: &str,
        name: &str,
        changes: &[DatabaseChange],
    ) -> Result<()> {
        let database = self.privileges(by).database(name)?;
        self.privileges(by).require_owner(&database.creator)?;
        let options = changed(&database.info.options, changes);
        check_options(&options)?;
        if options == database.info.options {
            return Err(Error::of(Code::OptionsNotChanged));
        }
        // InfluxQL stores the policy with a rename, after it has looked for points.
        if !changes.iter().any(|change| matches!(change, DatabaseChange::SetPolicy(_))) {
            check_renamed_policy(database, &options)?;
        }
        if options.wal.retention_period_s == 0 {
            let refusal = Error::with(Code::WalRetentionZero, "the WAL is needed by these topics:")
                .hint("keep WAL_RETENTION_PERIOD above 0, or drop these topics first");
            let readers = self.catalog.topics_of(database.info.id).filter(|topic| {
                !self.is_readers_alert(topic) && !is_query_alert(&topic.name, &topic.definition)
            });
            self.refuse_for_topics(by, readers, refusal)?;
        }
        self.check_free(database.info.id)
    }

    pub(super) fn apply_alter_database(
        &mut self,
        name: &str,
        changes: &[DatabaseChange],
        time_ns: i64,
    ) -> Vec<Event> {
        let Ok(database) = self.catalog.database(name) else { return Vec::new() };
        let mut info = (*database.info).clone();
        info.options = changed(&info.options, changes);
        self.log_intent(info.id, IntentKind::AlterDatabase { database: Arc::new(info) }, time_ns)
    }

    pub(super) fn check_drop_database(&self, by: &str, name: &str, if_exists: bool) -> Result<()> {
        let database = match self.privileges(by).database(name) {
            Err(_) if if_exists => return Ok(()),
            found => found?,
        };
        self.privileges(by).require_owner(&database.creator)?;
        let topics =
            self.catalog.topics_of(database.info.id).filter(|topic| !self.is_dropped_with_database(topic));
        self.refuse_for_topics(by, topics, Error::of(Code::TopicMustDrop))?;
        self.check_database_has_no_stream(by, name)?;
        self.check_database_has_no_source(name)?;
        // A CREATE that is going well is waited for. Anything else may hang on a damaged vgroup for ever, and dropping
        // the database is the way out of that.
        let going_well = |i: &Intent| i.database == database.info.id && i.can_undo() && !i.undo;
        if self.intents.values().any(going_well) { Err(Error::of(Code::Conflict)) } else { Ok(()) }
    }

    /// The database is out of sight at once: nothing is written to it while its vgroups go.
    pub(super) fn apply_drop_database(&mut self, by: &str, name: &str, time_ns: i64) -> Vec<Event> {
        let Ok(database) = self.privileges(by).database(name).cloned() else { return vec![Event::Unchanged] };
        let info = database.info.clone();
        let mut events = self.drop_alerts_with(by, info.id, time_ns);
        self.catalog_mut().remove_database(info.id);
        self.unplace(&info.log_vgroups());
        events.extend(
            self.cancel_intents(&info, time_ns, |kind| !matches!(kind, IntentKind::DropVgroups { .. })),
        );
        self.forget_rights(None, Some(info.id));
        self.drop_mqtt_writers_of(&info.name);
        self.drop_kafka_database(&info);
        if info.name == model::mqtt::DATABASE {
            self.end_all_mqtt_sessions();
        }
        self.drop_streams_of(&info.name);
        self.continuous.remove(&|query| query.database == info.id);
        // Last, because the proposer waits for the last intent.
        events.extend(self.log_intent(info.id, IntentKind::DropDatabase { database: info }, time_ns));
        events.push(Event::Catalog);
        events
    }

    pub(super) fn finish_create_database(&mut self, info: Arc<DatabaseInfo>, creator: String) {
        let creator = self.owner_of(creator);
        self.list_kafka_partitions(&info);
        let database = Database {
            info,
            creator,
            stables: Stables::default(),
            views: BTreeMap::new(),
            first_exact_stable: None,
            retagged: BTreeSet::new(),
        };
        self.catalog_mut().put_database(database);
    }

    pub(super) fn finish_alter_database(&mut self, info: Arc<DatabaseInfo>) {
        self.catalog_mut().edit_database(info.id, |database| database.info = info);
    }

    /// The database of a statement about its tables, which `by` must be allowed to change.
    pub(super) fn writable_database(&self, by: &str, name: &str) -> Result<&Arc<Database>> {
        let database = self.privileges(by).database(name)?;
        self.require_access(by, database, Access { read: false, write: true })?;
        Ok(database)
    }
}

fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.contains('.') {
        return Err(Error::with(Code::InvalidIdentifier, name));
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(Error::with(Code::DatabaseNameTooLong, name));
    }
    Ok(())
}

/// The parser has checked single ranges; these concern several options, or are ones on which something here would break.
fn check_options(options: &DatabaseOptions) -> Result<()> {
    if !(1..=VGROUPS_MAX).contains(&options.vgroups) {
        return Err(Error::with(
            Code::InvalidDatabaseOption,
            format_args!("vgroups: {} valid range: [1, {VGROUPS_MAX}]", options.vgroups),
        ));
    }
    options.check_keep()?;
    options.check_policies()?;
    if !matches!(options.replica, 1 | 3) {
        return Err(
            Error::not_supported(format_args!("REPLICA {}", options.replica)).hint("use REPLICA 1 or 3")
        );
    }
    Ok(())
}

fn changed(options: &DatabaseOptions, changes: &[DatabaseChange]) -> DatabaseOptions {
    let mut after = options.clone();
    changes.iter().for_each(|change| change.apply(&mut after));
    // InfluxQL sets KEEP with a database's only policy. Those that were created since it looked raise KEEP again.
    if let [DatabaseChange::KeepMinutes(_), DatabaseChange::SetPolicy(only), ..] = changes {
        for other in options.policies.list.iter().filter(|other| other.name != only.name) {
            DatabaseChange::SetPolicy(other.clone()).apply(&mut after);
        }
    }
    after
}

/// A policy that only writes have begun follows KEEP. A rename must not merge its series into a shorter one.
fn check_renamed_policy(database: &Database, after: &DatabaseOptions) -> Result<()> {
    let (before, name) = (&database.info.options, after.untagged_policy_name());
    let minutes = after.policy_keep_minutes(name);
    if before.policies.get(name).is_some()
        || minutes >= after.keep_minutes[2]
        || database.stables.values().all(|stable| stable.schema.sole_policy().is_some())
    {
        return Ok(());
    }
    let duration = minutes_text(minutes);
    let text =
        format!("DEFAULT_POLICY would keep any points that were written to {name} for only {duration}");
    Err(Error::text(Code::InvalidDatabaseOption, text).hint(format!(
        "first define {name} with CREATE RETENTION POLICY in InfluxQL; the longer of the two durations then applies"
    )))
}
