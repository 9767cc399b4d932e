//! Compares the number of each field's values in the source, in what was copied, and in the target.
//!
//! Both servers may have changed meanwhile. The number that was copied tells which one has.

use import::excerpt;
use model::{Code, Error, Result, Value, quote_name, quote_text};
use tool_common::unix_time_ns;

use super::catalog::{Catalog, Part};
use super::job::Job;
use super::select::{Reader, Span};
use super::state::{Copied, Counts, State};
use super::table::{Key, Table, qualified};
use crate::query::values;

const MISMATCHES_SHOWN_MAX: usize = 100;

/// The values of one field, up to the last time that was read.
#[derive(Clone, Copy)]
struct Numbers {
    source: u64,
    copied: Counts,
    target: u64,
}

/// A difference that is no loss.
#[derive(Default)]
struct Remark {
    values: u64,
    first_place: String,
}

impl Remark {
    fn add(&mut self, values: u64, place: &str) {
        if self.values == 0 {
            place.clone_into(&mut self.first_place);
        }
        self.values += values;
    }

    fn note(&self, what: &str) -> Option<String> {
        (self.values > 0).then(|| format!("{what}: {}, first in {}", self.values, self.first_place))
    }
}

#[derive(Default)]
pub(super) struct Comparison {
    fields: u64,
    mismatches: Vec<Error>,
    newer: Remark,
    expired: Remark,
    extra: Remark,
    named: Remark,
    rounded: Remark,
    replaced: Remark,
}

/// Lists the fields again, to find those that are new.
pub(super) async fn run(job: &Job<'_>, state: &State) -> Result<Comparison> {
    job.progress.line("comparing the counts of each field");
    let mut comparison = Comparison::default();
    for part in Catalog::read(job.source).await?.parts {
        comparison.add_part(job, &part, &state.of(&part)).await?;
    }
    Ok(comparison)
}

impl Comparison {
    /// Fails with the first mismatch.
    pub fn report(self, notes: &mut Vec<String>) -> Result<()> {
        let remarks = [
            self.rounded.note("points whose time was rounded down to the database's precision"),
            self.replaced.note("points with U+FFFD, which InfluxDB sends for bytes that are not UTF-8"),
            self.expired.note("values that were read, and have since expired or been deleted in InfluxDB"),
            self.extra.note("values in Tidemark that are not from this copy, and could hide missing ones"),
            self.named.note(
                "points that count twice if they were copied too, because they were written with a retention policy name \
                 that later became the default (in SQL, the tag _rp has that name)",
            ),
            self.newer.note("newer values that InfluxDB got during the copy, and that need another run"),
        ];
        notes.extend(remarks.into_iter().flatten());
        let shown = self.mismatches.iter().take(MISMATCHES_SHOWN_MAX);
        notes.extend(shown.map(|error| format!("mismatch: {}", error.message())));
        notes.push(format!(
            "compared the counts: fields={} mismatches={}",
            self.fields,
            self.mismatches.len()
        ));
        self.mismatches.into_iter().next().map_or(Ok(()), Err)
    }

    async fn add_part(&mut self, job: &Job<'_>, part: &Part, copied: &Copied) -> Result<()> {
        let (reader, label) = (Reader::new(job.source, part), part.label());
        let newer = reader.counts(Span::after(copied.last_ns)).await?;
        let source = match copied.last_ns {
            Some(last) => reader.counts(Span { last, ..Span::ALL }).await?,
            None => vec![0; part.fields.len()],
        };
        let stored = Stored::read(job, part, copied).await?;
        self.named.add(stored.named, &label);
        self.rounded.add(copied.rounded, &label);
        self.replaced.add(copied.replaced, &label);
        for (((field, source), target), newer) in part.fields.iter().zip(source).zip(stored.counts).zip(newer)
        {
            let place = format!("{label} field={}", excerpt(&field.name));
            let copied = copied.fields.get(&field.name).copied().unwrap_or_default();
            self.newer.add(newer, &place);
            self.add_field(Numbers { source, copied, target }, &place, stored.loss_hint);
        }
        Ok(())
    }

    fn add_field(&mut self, Numbers { source, copied, target }: Numbers, place: &str, loss_hint: &str) {
        self.fields += 1;
        let mismatch = |what: &str| {
            let Counts { written, skipped } = copied;
            let counts = format!("influxdb={source} written={written} skipped={skipped} tidemark={target}");
            Error::text(Code::InvalidOperation, format!("{what}: {place} {counts}"))
        };
        if target < copied.written {
            self.mismatches.push(mismatch("Tidemark has fewer values than were written").hint(loss_hint));
        } else if source <= copied.read() {
            self.expired.add(copied.read() - source, place);
            self.extra.add(target - copied.written, place);
        // The counts still agree if the writers send to both servers.
        } else if source != target + copied.skipped {
            let hint = "if points were written meanwhile, make their writers send to Tidemark, and run the command again";
            self.mismatches.push(mismatch("InfluxDB has more values than were read").hint(hint));
        }
    }
}

/// What the target has in the times that were copied.
struct Stored {
    counts: Vec<u64>,
    /// Rows of the default policy that have its name in `_rp`. They are not in `counts`.
    named: u64,
    /// The likely reason if it has too few values.
    loss_hint: &'static str,
}

impl Stored {
    async fn read(job: &Job<'_>, part: &Part, copied: &Copied) -> Result<Self> {
        let loss_hint = "if rows were deleted or the server lost power, run the command again";
        let mut stored = Self { counts: vec![0; part.fields.len()], named: 0, loss_hint };
        let Some((first_ns, last_ns)) = copied.first_ns.zip(copied.last_ns) else { return Ok(stored) };
        let Some(table) = Table::open(job.connection, job.database, &part.measurement).await? else {
            return Ok(stored);
        };
        let (first, last) = (job.precision.ticks_from_ns(first_ns), job.precision.ticks_from_ns(last_ns));
        let (name, policy) = (qualified(job.database, &part.measurement), job.tag_of(&part.policy));
        if policy.is_none()
            && let Some(named) = condition(&table, Some(part.policy.stored_name.as_str()), first, last)?
        {
            let rows = values(job.connection, &format!("SELECT COUNT(*) FROM {name} WHERE {named}")).await?;
            stored.named = rows.iter().flatten().next().map_or(Ok(0), count_of)?;
        }
        let Some(condition) = condition(&table, policy, first, last)? else { return Ok(stored) };
        let columns = Vec::from_iter(part.fields.iter().map(|field| {
            let column = table.columns.find(Key::Field(&field.name));
            column
                .map_or_else(|| "0".to_owned(), |(_, column)| format!("COUNT({})", quote_name(&column.name)))
        }));
        let sql = format!("SELECT {}, COUNT(*) FROM {name} WHERE {condition}", columns.join(", "));
        let rows = values(job.connection, &sql).await?;
        for (count, value) in stored.counts.iter_mut().zip(rows.iter().flatten()) {
            *count = count_of(value)?;
        }
        if copied.rounded > 0 {
            stored.loss_hint =
                "points with rounded times overwrite each other: copy into a database with nanoseconds";
        } else if first < table.first_tick("", 0).max(job.first_tick(&part.policy, unix_time_ns())) {
            stored.loss_hint = "the oldest points have passed KEEP or the duration of their policy: raise it, and run the command again";
        }
        Ok(stored)
    }
}

fn count_of(value: &Value) -> Result<u64> {
    let Value::Int(value) = value else { return Err(Error::internal("a count is not an integer")) };
    u64::try_from(*value).map_err(Error::internal)
}

/// Selects the rows with `policy` in `_rp` between two ticks. `None` if the table cannot have any.
fn condition(table: &Table, policy: Option<&str>, first: i64, last: i64) -> Result<Option<String>> {
    let time =
        table.columns.schema.columns.first().ok_or_else(|| Error::internal("a table without columns"))?;
    let times = format!("{} BETWEEN {first} AND {last}", quote_name(&time.name));
    let tag = table.columns.find(Key::Policy).map(|(_, tag)| quote_name(&tag.name));
    Ok(match (tag, policy) {
        (Some(tag), Some(policy)) => Some(format!("{times} AND {tag} = {}", quote_text(policy))),
        (Some(tag), None) => Some(format!("{times} AND {tag} IS NULL")),
        (None, Some(_)) => None,
        (None, None) => Some(times),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The report on a field of which 8 values were written and 2 skipped.
    fn report(source: u64, target: u64) -> (bool, String) {
        let (mut comparison, mut notes) = (Comparison::default(), Vec::new());
        let copied = Counts { written: 8, skipped: 2 };
        comparison.add_field(Numbers { source, copied, target }, "field=v", "hint");
        (comparison.report(&mut notes).is_ok(), notes.join("\n"))
    }

    #[test]
    fn each_difference_is_put_down_to_the_server_that_changed() {
        for (source, target, is_ok, start) in [
            (10, 8, true, "compared the counts: fields=1 mismatches=0"),
            (11, 9, true, "compared the counts: fields=1 mismatches=0"),
            (7, 8, true, "values that were read, and have since expired"),
            (10, 9, true, "values in Tidemark that are not from this copy"),
            (10, 7, false, "mismatch: Tidemark has fewer values than were written: field=v"),
            (9, 7, false, "mismatch: Tidemark has fewer"),
            (11, 8, false, "mismatch: InfluxDB has more values than were read: field=v"),
            (11, 20, false, "mismatch: InfluxDB has more"),
        ] {
            let (was_ok, notes) = report(source, target);
            assert!(was_ok == is_ok && notes.starts_with(start), "{source} {target}: {notes}");
        }
    }
}
