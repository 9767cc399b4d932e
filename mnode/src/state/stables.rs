//! CREATE, ALTER and DROP STABLE.

use std::sync::Arc;

use model::grant::GrantObject;
use model::{Code, DatabaseId, Error, Origin, Result, StableInfo, TableUid, limits};

use super::alter::{altered, check_comment, new_schema};
use super::{Event, IntentKind, MnodeState};
use crate::spec::{StableChange, StableSpec};
use crate::vnode_control::StableDdl;

/// Issuer part of the uids given out here; the vnodes use their vgroup's number.
const ISSUER: u32 = 0;

impl MnodeState {
    pub(super) fn check_create_stable(&self, by: &str, spec: &StableSpec) -> Result<()> {
        limits::check_table_name(&spec.name)?;
        new_schema(&spec.columns, &spec.tags)?;
        check_comment(spec.comment.as_ref())?;
        let database = self.writable_database(by, &spec.database)?;
        if database.stable(&spec.name).is_ok() {
            if spec.if_not_exists {
                return Ok(());
            }
            return Err(Error::with(Code::StableExists, &spec.name));
        }
        database.check_room_for_stable(&spec.name)?;
        self.check_free(database.info.id)?;
        self.check_stable_ids(1)
    }

    pub(super) fn check_stable_ids(&self, count: usize) -> Result<()> {
        TableUid::issued(ISSUER, self.counters.stable.saturating_add(count as u64))
            .map(drop)
            .ok_or_else(|| Error::internal("no super table ids are left"))
    }

    /// The uid of a new super table.
    pub(super) fn issue_stable(&mut self) -> Option<TableUid> {
        let uid = TableUid::issued(ISSUER, self.counters.stable)?;
        self.counters.stable += 1;
        Some(uid)
    }

    /// Notes a new super table that does not [fold names](super::Database::folds_names).
    pub(super) fn note_exact_stable(&mut self, database: DatabaseId, uid: TableUid) -> Option<Event> {
        self.catalog.database_by_id(database).filter(|d| d.first_exact_stable.is_none())?;
        self.catalog_mut().edit_database(database, |d| d.first_exact_stable = Some(uid));
        Some(Event::Catalog)
    }

    pub(super) fn apply_create_stable(
        &mut self,
        spec: &StableSpec,
        has_exact_names: bool,
        origin: Origin,
        time_ns: i64,
    ) -> Vec<Event> {
        let Ok(database) = self.catalog.database(&spec.database).cloned() else { return Vec::new() };
        if database.stable(&spec.name).is_ok() {
            return vec![Event::Unchanged];
        }
        let Ok(schema) = new_schema(&spec.columns, &spec.tags) else { return Vec::new() };
        let Some(uid) = self.issue_stable() else { return Vec::new() };
        let stable = Arc::new(StableInfo {
            uid,
            name: spec.name.clone(),
            schema: Arc::new(schema),
            create_time_ns: time_ns,
            comment: spec.comment.clone(),
        });
        let kind = IntentKind::stable(StableDdl::Create(stable), origin);
        let mut events = self.log_intent(database.info.id, kind, time_ns);
        if has_exact_names {
            events.extend(self.note_exact_stable(database.info.id, uid));
        }
        events
    }

    pub(super) fn check_alter_stable(
        &self,
        by: &str,
        database: &str,
        name: &str,
        change: &StableChange,
    ) -> Result<()> {
        let database = self.writable_database(by, database)?;
        let stable = database.stable(name)?;
        altered(&stable.schema, change)?;
        self.check_streams_allow(by, stable.uid, change)?;
        self.check_free(database.info.id)
    }

    pub(super) fn apply_alter_stable(
        &mut self,
        database: &str,
        name: &str,
        change: &StableChange,
        origin: Origin,
        time_ns: i64,
    ) -> Vec<Event> {
        let Ok(database) = self.catalog.database(database) else { return Vec::new() };
        let Ok(stable) = database.stable(name) else { return Vec::new() };
        let Ok(schema) = altered(&stable.schema, change) else { return Vec::new() };
        let mut stable = (**stable).clone();
        stable.schema = Arc::new(schema);
        if let StableChange::Comment(text) = change {
            stable.comment = Some(text.clone());
        }
        let ddl = StableDdl::Alter { stable: Arc::new(stable), change: change.clone() };
        self.log_intent(database.info.id, IntentKind::stable(ddl, origin), time_ns)
    }

    pub(super) fn apply_mark_retagged(&mut self, database: &str, stable: TableUid) -> Vec<Event> {
        let Ok(database) = self.catalog.database(database) else { return Vec::new() };
        if database.stable_by_uid(stable).is_none() || database.retagged.contains(&stable) {
            return vec![Event::Unchanged];
        }
        let id = database.info.id;
        self.catalog_mut().edit_database(id, |d| {
            d.retagged.insert(stable);
        });
        vec![Event::Catalog]
    }

    pub(super) fn check_drop_stable(
        &self,
        by: &str,
        database: &str,
        name: &str,
        if_exists: bool,
    ) -> Result<()> {
        let database = self.writable_database(by, database)?;
        let stable = match database.stable(name) {
            Err(_) if if_exists => return Ok(()),
            found => found?,
        };
        // Query topics on it go on and yield nothing; only a stable topic is bound to it.
        let bound = self.catalog.topics_of(database.info.id).filter(|t| t.stable == Some(stable.uid));
        self.refuse_for_topics(by, bound, Error::of(Code::TopicMustDrop))?;
        self.check_stable_has_no_stream(by, stable.uid)?;
        self.check_free(database.info.id)
    }

    pub(super) fn apply_drop_stable(
        &mut self,
        database: &str,
        name: &str,
        origin: Origin,
        time_ns: i64,
    ) -> Vec<Event> {
        let Ok(database) = self.catalog.database(database).cloned() else { return Vec::new() };
        let Ok(stable) = database.stable(name) else { return vec![Event::Unchanged] };
        let ddl = StableDdl::Drop { uid: stable.uid, name: stable.name.clone() };
        self.catalog_mut().edit_database(database.info.id, |d| {
            d.retagged.remove(&stable.uid);
            d.stables.remove(name)
        });
        self.table_grants
            .remove(&|grant| matches!(grant.object, GrantObject::Stable { uid, .. } if uid == stable.uid));
        self.forget_table_keeps(&database.info, stable.uid);
        if database.info.name == model::mqtt::DATABASE && name == model::mqtt::SESSIONS_STABLE {
            self.end_all_mqtt_sessions();
        }
        let mut events = self.log_intent(database.info.id, IntentKind::stable(ddl, origin), time_ns);
        events.push(Event::Catalog);
        events
    }

    pub(super) fn finish_stable(&mut self, database: DatabaseId, ddl: &StableDdl) {
        for stable in ddl.stables() {
            self.catalog_mut()
                .edit_database(database, |d| d.stables.insert(stable.name.clone(), Arc::clone(stable)));
        }
    }
}
