//! DROP DAMAGED FILE, which gives up a data file that no replica can replace.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, Int64Array, StringArray};
use futures::future::BoxFuture;
use model::{Code, DataType, DnodeId, Error, Feature, Result, TableUid, VgroupId, format_timestamp};
use routing::Maintenance;
use vnode::store::bucket_in_name;
use vnode::{Discard, InspectedFile, LostRows};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};

/// One replica's files of a bucket.
type Replica = (DnodeId, Vec<InspectedFile>);

impl Engine {
    /// The result has a row for each table in each damaged file.
    pub(super) fn drop_damaged_file<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        path: &'a str,
        vgroup: VgroupId,
        is_dry_run: bool,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            if !self.metadata().privileges(&session.user).is_super() {
                return Err(Error::of(Code::NoPrivilege).hint("ask root to run DROP DAMAGED FILE"));
            }
            self.metadata().level().require(Feature::DropDamagedFile)?;
            let precision = self.cache.catalog().vgroup_database(vgroup)?.info.options.precision;
            let name = path.rsplit(['/', '\\']).next().unwrap_or(path);
            let key = bucket_in_name(name).ok_or_else(|| no_such_file(name))?;
            let vnode = self.vnode_with_leader(vgroup).await?;
            let replicas = vnode.inspect_bucket(key).await?;
            let discard = plan(name, key.0, &replicas)?;
            let time_text = |ticks: i64| format_timestamp(ticks, precision, cx.zone);
            let outcome = report(&replicas, &discard, &time_text)?
                .with_rows_note(&consequences(&replicas, &discard, &time_text));
            if is_dry_run {
                return Ok(outcome.with_rows_note("this was a dry run, which has changed nothing"));
            }
            vnode.discard_files(discard.clone()).await?;
            tracing::warn!(%vgroup, user = %session.user, ?discard, "damaged data files given up");
            // Backups and moves copy the checkpoint, which lists the files until it is saved again.
            Ok(match vnode.maintain(Maintenance::Flush).await {
                Ok(()) => outcome,
                Err(error) => {
                    outcome.with_rows_note(&format!("run FLUSH DATABASE, because this flush failed: {error}"))
                }
            })
        })
    }
}

fn no_such_file(name: &str) -> Error {
    Error::with(Code::InvalidParameters, format_args!("the vgroup has no data file {name:.100}"))
        .hint("take the name from the query's error, or from the note in SHOW VNODES")
}

fn damaged(files: &[InspectedFile]) -> impl Iterator<Item = &InspectedFile> {
    files.iter().filter(|file| file.lost.is_some())
}

/// A lone replica loses the named file. Several lose the time ranges of all their damaged files in its bucket.
fn plan(name: &str, owner: TableUid, replicas: &[Replica]) -> Result<Discard> {
    let all = || replicas.iter().flat_map(|(_, files)| files);
    if !all().any(|found| found.file.name == name) {
        return Err(no_such_file(name));
    }
    if !all().any(|found| found.file.name == name && found.lost.is_some()) {
        return Err(Error::with(Code::InvalidParameters, format_args!("data file {name} is intact"))
            .hint("if you have put it back, restart the server; DELETE removes rows"));
    }
    if let Some((dnode, _)) = replicas.iter().find(|(_, files)| damaged(files).next().is_none()) {
        let detail = format!("dnode={dnode} has a good copy of the rows in data file {name}");
        return Err(Error::with(Code::InvalidParameters, detail)
            .hint("the damaged replica is repaired from it; SHOW VNODES shows when that is done"));
    }
    let deletes_ranges = replicas.len() > 1;
    let files = all().filter(|found| found.lost.is_some() && (deletes_ranges || found.file.name == name));
    Ok(Discard { owner, files: files.map(|found| found.file.clone()).collect(), deletes_ranges })
}

/// What the rows of the result do not show.
fn consequences(replicas: &[Replica], discard: &Discard, time_text: &dyn Fn(i64) -> String) -> String {
    let all = || replicas.iter().flat_map(|(_, files)| files);
    let mut lines = Vec::new();
    for given_up in all().filter(|found| found.lost.is_some() && discard.files.contains(&found.file)) {
        let InspectedFile { file, owner, rows, generation, lost } = given_up;
        let (name, first, last) =
            (&file.name, time_text(file.time.first), time_text(file.time.last_inclusive));
        lines.push(format!("{name} held {rows} rows of {owner} from {first} to {last}"));
        if lost.iter().flatten().any(|rows| rows.count.is_none()) {
            lines.push(format!(
                "the index of {name} is lost, so the result lists every table that it may have held"
            ));
        }
        let is_overwritten = |other: &InspectedFile| {
            other.generation < *generation && !other.file.time.intersect(file.time).is_empty()
        };
        if discard.deletes_ranges {
            lines.push(format!(
                "to keep the replicas equal, this vgroup loses all rows of {owner} from {first} to {last}, also intact ones"
            ));
        } else if all().any(is_overwritten) {
            lines.push(format!("rows that {name} had overwritten get their older values back"));
        }
    }
    lines.join("\n")
}

fn report(replicas: &[Replica], discard: &Discard, time_text: &dyn Fn(i64) -> String) -> Result<Outcome> {
    type Row<'a> = (DnodeId, &'a InspectedFile, &'a LostRows);
    let mut rows: Vec<Row<'_>> = Vec::new();
    for (dnode, files) in replicas {
        for found in files.iter().filter(|found| discard.files.contains(&found.file)) {
            rows.extend(found.lost.iter().flatten().map(|lost| (*dnode, found, lost)));
        }
    }
    let text = |of: &dyn Fn(&Row<'_>) -> String| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(rows.iter().map(of)))
    };
    let dnodes: ArrayRef =
        Arc::new(Int32Array::from_iter(rows.iter().map(|row| i32::try_from(row.0.0).ok())));
    let counts: ArrayRef =
        Arc::new(Int64Array::from_iter(rows.iter().map(|row| i64::try_from(row.2.count?).ok())));
    Outcome::rows([
        ("dnode_id", DataType::Int, dnodes),
        ("file", DataType::Varchar(128), text(&|row| row.1.file.name.clone())),
        ("table_name", DataType::Varchar(256), text(&|row| row.2.table.clone())),
        ("row_count", DataType::BigInt, counts),
        ("first_time", DataType::Varchar(48), text(&|row| time_text(row.2.time.first))),
        ("last_time", DataType::Varchar(48), text(&|row| time_text(row.2.time.last_inclusive))),
    ])
}

#[cfg(test)]
mod tests {
    use query::source::TimeRange;
    use vnode::DiscardedFile;

    use super::*;

    /// Files by generation, with whether each is damaged. They all overlap.
    fn replica(dnode: u32, files: &[(u64, bool)]) -> Replica {
        let file = |&(generation, is_damaged): &(u64, bool)| InspectedFile {
            file: DiscardedFile {
                name: format!("f{generation}"),
                checksum: dnode,
                time: TimeRange { first: 1, last_inclusive: 9 },
            },
            generation,
            rows: 5,
            owner: "m".into(),
            lost: is_damaged.then(Vec::new),
        };
        (DnodeId(dnode), files.iter().map(file).collect())
    }

    #[test]
    fn a_file_is_given_up_only_if_no_replica_has_its_bucket_whole() {
        let refusal =
            |name: &str, replicas: &[Replica]| plan(name, TableUid(7), replicas).unwrap_err().to_string();
        assert!(refusal("f3", &[replica(1, &[(1, true)])]).contains("no data file"));
        assert!(refusal("f2", &[replica(1, &[(1, true), (2, false)])]).contains("intact"));
        for good in [&[(1, false)][..], &[]] {
            assert!(
                refusal("f1", &[replica(1, &[(1, true)]), replica(2, good)])
                    .contains("dnode=2 has a good copy")
            );
        }
    }

    #[test]
    fn the_note_says_what_else_changes() {
        let check = |replicas: &[Replica]| {
            let discard = plan("f2", TableUid(7), replicas).unwrap();
            (discard.files.len(), consequences(replicas, &discard, &|ticks| ticks.to_string()))
        };
        assert_eq!(
            check(&[replica(1, &[(2, true), (3, true)])]),
            (1, "f2 held 5 rows of m from 1 to 9".to_owned())
        );
        assert!(check(&[replica(1, &[(1, false), (2, true)])]).1.contains("older values"));
        let (files, note) = check(&[replica(1, &[(1, false), (2, true)]), replica(2, &[(4, true)])]);
        assert!(files == 2 && note.contains("also intact ones") && !note.contains("older values"), "{note}");
    }
}
