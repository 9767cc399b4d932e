//! Finds the tables whose rows are due to expire, and what they will lose.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::horizon::ExpiryWait;
use model::{DatabaseOptions, Result, ServiceReader, TableKeeps, TableUid};
use parking_lot::Mutex;
use store::{CutOffs, OldRows};

use crate::blocking::blocking;
use crate::propose::expire::cut_off;
use crate::propose::expire_tables::{Losses, RUNS_MAX, Survey, SurveyedOwner, bucket_cut_offs, runs_max};
use crate::replica::Replica;
use crate::state::VnodeState;

/// How often one expiry surveys an owner. A survey is outdated if expired rows arrive meanwhile.
const ATTEMPTS_MAX: u8 = 3;

/// The streams that an expiry waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WaitsFor {
    AllStreams,
    RunningStreams,
    Nobody,
}

/// Names of files.
type Names = Arc<BTreeSet<String>>;

/// Surveys the old files of one vnode.
pub(super) struct Surveyor {
    replica: Arc<Replica>,
    /// For each owner, the old files that have nothing to lose by these cut-offs. The manifest cannot tell that if its
    /// tables differ in KEEP.
    clean: Mutex<BTreeMap<TableUid, (CutOffs, Names)>>,
}

impl Surveyor {
    pub(super) fn new(replica: Arc<Replica>) -> Self {
        Self { replica, clean: Mutex::default() }
    }

    /// Whether a survey may find something, by this node's copy of KEEP. Does no I/O.
    pub(super) fn is_due(&self, now_ns: i64, waits_for: WaitsFor) -> bool {
        let waits = self.waits(waits_for);
        !self.due(&self.replica.state.read(), now_ns, &waits).is_empty()
    }

    /// Whether an expiry on a full disk would remove a whole file. Does no I/O.
    pub(super) fn has_expired_file(&self, now_ns: i64) -> bool {
        let due = self.due(&self.replica.state.read(), now_ns, &[]);
        due.iter().any(|(rows, cut_offs)| rows.has_expired_file(cut_offs))
    }

    /// The next owners that have something to lose both by this node's options and by the `confirmed` ones. `attempts`
    /// counts the surveys of each, so repeated calls end with an empty one.
    pub(super) async fn survey(
        &self,
        confirmed: &DatabaseOptions,
        now_ns: i64,
        waits_for: WaitsFor,
        attempts: &mut BTreeMap<TableUid, u8>,
    ) -> Result<Survey> {
        let waits = self.waits(waits_for);
        let (version, due) = {
            let state = self.replica.state.read();
            self.clean.lock().retain(|owner, _| state.current_schema(*owner).is_some());
            (state.applied(), self.due(&state, now_ns, &waits))
        };
        let (mut owners, mut items) = (Vec::new(), 0);
        for (rows, own) in due {
            let made = attempts.entry(rows.owner).or_default();
            if *made >= ATTEMPTS_MAX {
                continue;
            }
            *made += 1;
            let cut_offs =
                own.earlier_of(bucket_cut_offs(&self.replica.state.read(), confirmed, rows.owner, now_ns));
            let Some(owner) = self.survey_owner(rows, cut_offs).await? else { continue };
            let listed: usize = owner.expired.children.iter().map(|children| children.tables.len()).sum();
            items += 1 + listed + owner.expired.lost.as_ref().map_or(0, |lost| lost.runs.len());
            owners.push(owner);
            if items >= RUNS_MAX {
                break;
            }
        }
        Ok(Survey { version, owners })
    }

    /// `None` if no file has anything to lose.
    async fn survey_owner(&self, rows: OldRows, cut_offs: CutOffs) -> Result<Option<SurveyedOwner>> {
        let (owner, closing) = (rows.owner, self.replica.closing.subscribe());
        let (tables, all_tables, earlier) = {
            let state = self.replica.state.read();
            let tables = if state.tables.exists(owner) { vec![owner] } else { state.tables.children(owner) };
            (tables, state.tables.len(), state.expired.owners.get(&owner).cloned())
        };
        let runs_max = runs_max(tables.len(), all_tables);
        let (known, used) = (self.clean_files(owner, &cut_offs), cut_offs.clone());
        let (surveyed, clean) = blocking(move || {
            let found = rows.expired_times(&tables, &cut_offs, &known, || *closing.borrow())?;
            let (is_due, has_expired_file) = (found.is_due, rows.has_expired_file(&cut_offs));
            let losses = Losses { tables: &tables, times: found.times, cut_offs };
            let surveyed =
                is_due.then(|| losses.surveyed(owner, earlier.as_deref(), runs_max, has_expired_file));
            Ok((surveyed, found.clean))
        })
        .await?;
        if clean.is_empty() {
            self.clean.lock().remove(&owner);
        } else {
            self.clean.lock().insert(owner, (used, Arc::new(clean)));
        }
        Ok(surveyed)
    }

    /// The source of each stream to wait for. The state must not be locked.
    fn waits(&self, waits_for: WaitsFor) -> Vec<(TableUid, ExpiryWait)> {
        if waits_for == WaitsFor::Nobody {
            return Vec::new();
        }
        let wait = |reader| match reader {
            ServiceReader::Stream { relation, wait, .. } => {
                (wait.is_running || waits_for == WaitsFor::AllStreams).then_some((relation, wait))
            }
            _ => None,
        };
        self.replica.service_readers().into_iter().filter_map(wait).collect()
    }

    /// The owners with files that may have something to lose, and their cut-offs. A sealed vnode keeps its rows.
    fn due(
        &self,
        state: &VnodeState,
        now_ns: i64,
        waits: &[(TableUid, ExpiryWait)],
    ) -> Vec<(OldRows, CutOffs)> {
        if state.sealed_at().is_some() {
            return Vec::new();
        }
        let database = self.replica.database();
        let options = &database.options;
        let latest = if options.has_shorter_keeps() {
            *options.accepted_ticks_within(TableKeeps::MINUTES_MIN, now_ns).start()
        } else {
            cut_off(options, now_ns)
        };
        let due = |rows: OldRows| {
            let mut expiry_ns = now_ns;
            for (_, wait) in waits.iter().filter(|(source, _)| *source == rows.owner) {
                expiry_ns = expiry_ns.min(wait.expiry_ns(options, rows.owner, now_ns)?);
            }
            let cut_offs = bucket_cut_offs(state, options, rows.owner, expiry_ns);
            let is_due = rows.may_expire(&cut_offs, &self.clean_files(rows.owner, &cut_offs));
            is_due.then_some((rows, cut_offs))
        };
        state.store.old_rows(latest).into_iter().filter_map(due).collect()
    }

    fn clean_files(&self, owner: TableUid, cut_offs: &CutOffs) -> Names {
        match self.clean.lock().get(&owner) {
            Some((known, names)) if cut_offs.is_no_later_than(known) => Arc::clone(names),
            _ => Names::default(),
        }
    }
}
