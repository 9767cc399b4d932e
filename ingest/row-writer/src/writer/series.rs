//! Chooses the table for the rows of a device or a mapping, by the rule of [`ingest::identity`].
//!
//! A choice is remembered under the rows' own name, so later rows with the same tags need no request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use engine::service::{Fit, Rivals, TableTaker};
use futures::future::BoxFuture;
use ingest::RejectedValue;
use ingest::identity::{Choice, NamedSeries, twins};
use ingest::messages::Rejections;
use model::invariant::Invariant as _;
use model::tag_digest::is_server_tag;
use model::{Code, Error, Result, TableInfo};

use super::RowWriter;
use super::bind::Destination;
use super::naming::Naming;
use super::settled::{Moment, Settled};
use super::tables::{Table, is_child_of};
use crate::bound::Bound;

/// Entries for the rejected log, each with the index of its rows.
type Notes = Vec<(usize, RejectedValue)>;

/// Rows whose table is not chosen yet.
struct Unsettled<'a> {
    index: usize,
    bound: &'a mut Bound,
    /// The entry of their own name.
    entry: Arc<Table>,
}

impl RowWriter {
    /// Gives rows the name of the existing table that has their series, and gives a mapping's tables the tags of their
    /// rows. `all` are the results of one pass for `to`, in the order in which they will be queued.
    ///
    /// # Errors
    /// A table cannot be looked up or changed now.
    pub async fn choose_tables(&self, to: &Destination<'_>, all: &mut [Bound]) -> Result<Notes> {
        let Some(naming) = to.naming else { return Ok(Notes::new()) };
        let now = self.moment(naming);
        let (mut notes, mut pending, mut names) = (Notes::new(), Vec::new(), BTreeSet::new());
        for (index, bound) in all.iter_mut().enumerate().filter(|(_, bound)| has_own_tags(bound)) {
            if names.contains(&bound.child.name) {
                // The earlier rows may change the table's tags.
                self.settle(naming, std::mem::take(&mut pending), now, &mut notes).await?;
                names.clear();
            }
            let entry = self.cached_table(&bound.database, &bound.child.name)?;
            if !apply_settled(&entry, bound, now) {
                names.insert(bound.child.name.clone());
                pending.push(Unsettled { index, bound, entry });
            }
        }
        if !pending.is_empty() {
            self.settle(naming, pending, now, &mut notes).await?;
        }
        Ok(notes)
    }

    /// As [`Self::choose_tables`], for the rows of one message.
    ///
    /// # Errors
    /// As that.
    pub async fn choose_tables_of_message(
        &self,
        to: &Destination<'_>,
        all: &mut [Bound],
        rejected: &mut Rejections,
    ) -> Result<()> {
        let Some(naming) = to.naming else { return Ok(()) };
        // Nearly every message has rows for one table, which is already chosen.
        if let [bound] = all
            && (!has_own_tags(bound)
                || apply_settled(
                    &*self.cached_table(&bound.database, &bound.child.name)?,
                    bound,
                    self.moment(naming),
                ))
        {
            return Ok(());
        }
        for (index, note) in Box::pin(self.choose_tables(to, all)).await? {
            rejected.push(&all.get(index).invariant("a note has its rows")?.child.name, note);
        }
        Ok(())
    }

    /// Makes the writer choose again, because a dropped table may have been the one that it has chosen.
    pub fn note_dropped_tables(&self) {
        self.drops.fetch_add(1, Ordering::Relaxed);
    }

    fn moment(&self, naming: Naming<'_>) -> Moment {
        let updates_tags = matches!(naming, Naming::Mapping { updates_tags: true, .. });
        Moment { drops: self.drops.load(Ordering::Relaxed), updates_tags }
    }

    /// No two of `pending` have the same name.
    #[inline(never)]
    fn settle<'a>(
        &'a self,
        naming: Naming<'a>,
        pending: Vec<Unsettled<'a>>,
        now: Moment,
        notes: &'a mut Notes,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let names = pending.iter().map(|rows| (rows.bound.database.id, rows.bound.child.name.as_str()));
            let names = Vec::from_iter(names);
            let (found, mut new) = (self.engine.lookup_tables(&names).await?, Vec::new());
            for (rows, found) in pending.into_iter().zip(found) {
                let found = match found {
                    None => self.create_if_queued(&rows, now).await?,
                    found => found,
                };
                if let Some(table) = found {
                    self.keep_own(naming, &rows, &table, now, notes).await?;
                } else if let Naming::Device = naming
                    && let Some(table) = self
                        .marked_table(&rows.bound.database, &rows.bound.stable, &rows.bound.child.name)
                        .await?
                {
                    adopt(rows, &table, now);
                } else {
                    let earlier = self.follow_adopted(naming, &rows).await?;
                    new.push((rows, earlier));
                }
            }
            self.settle_new(naming, new, now, notes).await
        })
    }

    /// Creates the table if earlier rows with other tags are about to, so that these rows find it as later ones will.
    async fn create_if_queued(&self, rows: &Unsettled<'_>, now: Moment) -> Result<Option<Arc<TableInfo>>> {
        let bound = &*rows.bound;
        let is_own = |settled: &&Settled| settled.adopted.is_none() && settled.is_current(bound, now);
        let tags = rows.entry.settled.lock().as_ref().filter(is_own).map(|settled| settled.first_tags(bound));
        let Some(tags) = tags else { return Ok(None) };
        match self.create_child(bound, tags).await {
            Err(error) if error.may_retry() => Err(error),
            // The write reports any other cause.
            _ => Ok(self
                .engine
                .lookup_tables(&[(bound.database.id, &bound.child.name)])
                .await?
                .pop()
                .flatten()),
        }
    }

    async fn keep_own(
        &self,
        naming: Naming<'_>,
        rows: &Unsettled<'_>,
        table: &TableInfo,
        now: Moment,
        notes: &mut Notes,
    ) -> Result<()> {
        let bound = &*rows.bound;
        if !is_child_of(table, bound.stable.uid) {
            // `Self::table` refuses the rows.
            return Ok(());
        }
        // A device's attributes may replace the tags of its definition.
        if let Naming::Mapping { updates_tags, .. } = naming {
            let unstored = self.follow_tags(bound, table, updates_tags).await?;
            notes.extend(unstored.into_iter().map(|note| (rows.index, note)));
        }
        match &mut *rows.entry.settled.lock() {
            Some(settled) if settled.adopted.is_none() && settled.is_current(bound, now) => {
                settled.add(bound, now)
            }
            settled => *settled = Some(Settled::new(bound, None, now)),
        }
        Ok(())
    }

    /// Fills or updates the tags of the table that a mapping has chosen for the rows' name so far, so that the search by
    /// tags finds it again. Returns its name.
    async fn follow_adopted(&self, naming: Naming<'_>, rows: &Unsettled<'_>) -> Result<Option<String>> {
        let bound = &*rows.bound;
        let name = rows.entry.settled.lock().as_ref().and_then(|settled| settled.adopted.clone());
        let (Naming::Mapping { updates_tags, .. }, Some(name)) = (naming, name) else { return Ok(None) };
        let found = self.engine.lookup_tables(&[(bound.database.id, &name)]).await?.pop().flatten();
        let Some(table) = found.filter(|table| is_child_of(table, bound.stable.uid)) else { return Ok(None) };
        // A value that is not stored starts a second table, which is reported instead.
        self.follow_tags(bound, &table, updates_tags).await?;
        Ok(Some(name))
    }

    /// For rows whose own name has no table, each with the table that such rows have had so far.
    async fn settle_new(
        &self,
        naming: Naming<'_>,
        new: Vec<(Unsettled<'_>, Option<String>)>,
        now: Moment,
        notes: &mut Notes,
    ) -> Result<()> {
        let Some((first, _)) = new.first() else { return Ok(()) };
        let (database, stable) = (Arc::clone(&first.bound.database), Arc::clone(&first.bound.stable));
        let has_rival = naming.has_rival(&self.engine.metadata(), &database.name);
        let wanted = Vec::from_iter(new.iter().map(|(rows, _)| naming.wanted(rows.bound, has_rival)));
        let choices = self.engine.choose_tables(&database, &stable, &wanted).await?;
        let series = Vec::from_iter(new.iter().map(|(rows, _)| rows.bound.series()));
        let taker = TableTaker { engine: &self.engine, layout: &database, stable: &stable };
        let taken = take_tables(taker, &series, &choices).await?;
        let catalog = self.engine.cache().catalog();
        for (((rows, earlier), choice), taken) in new.into_iter().zip(choices).zip(taken) {
            if let (Some(table), Naming::Mapping { updates_tags, .. }) = (&taken, naming) {
                let unstored = self.follow_tags(rows.bound, table, updates_tags).await?;
                notes.extend(unstored.into_iter().map(|note| (rows.index, note)));
            }
            let name = &rows.bound.child.name;
            match taken.map_or(choice, Choice::Existing) {
                Choice::Existing(table)
                    if !matches!(naming, Naming::Device)
                        || self.mark_for_device(rows.bound, &table).await? =>
                {
                    adopt(rows, &table, now);
                    continue;
                }
                Choice::Twin(other) => {
                    notes.push((
                        rows.index,
                        RejectedValue::new("", &[], twins(&database.name, name, &other.name)),
                    ));
                }
                Choice::New | Choice::Existing(_) => {
                    if let Some(other) = earlier {
                        let text = format!(
                            "the new table {name} may continue the series of {other}, which has other tags"
                        );
                        let report = Error::text(Code::TableExists, text)
                            .hint(twins(&database.name, name, &other).help());
                        notes.push((rows.index, RejectedValue::new("", &[], report)));
                    }
                }
            }
            *rows.entry.settled.lock() = Some(Settled::new(rows.bound, None, now));
            // This saves `Self::table` the same lookup.
            if !catalog.database(&database.name)?.stables.contains_key(name) {
                rows.entry.set_owner(stable.uid);
            }
        }
        Ok(())
    }
}

/// The table that each series takes, or has taken, unless its choice is an existing one.
async fn take_tables(
    taker: TableTaker<'_>,
    series: &[NamedSeries<'_>],
    choices: &[Choice<Arc<TableInfo>>],
) -> Result<Vec<Option<Arc<TableInfo>>>> {
    if choices.iter().all(|choice| matches!(choice, Choice::Existing(_))) {
        return Ok(vec![None; choices.len()]);
    }
    let (mut fits, mut rivals) = (taker.fits(series).await?, Rivals::default());
    rivals.add(series, &fits);
    for (fit, choice) in fits.iter_mut().zip(choices) {
        if matches!(choice, Choice::Existing(_)) {
            *fit = Fit::default();
        }
    }
    if !fits.iter().any(Fit::has_table) {
        return Ok(vec![None; choices.len()]);
    }
    let session = taker.engine.executor_session();
    taker.take(&session, series, &fits, &rivals).await
}

/// Rows without such tags, like those of a gateway's sub-devices, have only their name.
fn has_own_tags(bound: &Bound) -> bool {
    let tags = &bound.stable.schema.tags;
    bound
        .child
        .tags
        .iter()
        .any(|(position, _)| tags.get(*position).is_some_and(|tag| !is_server_tag(&tag.name)))
}

/// Whether an earlier choice holds for the rows. It then gives them the name of their table.
fn apply_settled(entry: &Table, bound: &mut Bound, now: Moment) -> bool {
    let settled = entry.settled.lock();
    let Some(settled) = settled.as_ref().filter(|it| it.is_current(bound, now) && it.covers(bound)) else {
        return false;
    };
    if let Some(name) = &settled.adopted {
        bound.child.name.clone_from(name);
    }
    true
}

fn adopt(rows: Unsettled<'_>, table: &TableInfo, now: Moment) {
    *rows.entry.settled.lock() = Some(Settled::new(rows.bound, Some(table.name.clone()), now));
    rows.bound.child.name.clone_from(&table.name);
}
