//! DROP DAMAGED FILE, which gives up a data file that no replica can replace.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, Int64Array, StringArray};
use futures::future::BoxFuture;
use model::{Code, DataType, DnodeId, Error, Result, VgroupId, format_timestamp};
use routing::Maintenance;
use store::{bucket_in_name, data_file_name};
use vnode::{Discard, InspectedFile, LostRows};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};

/// One replica's files of a bucket.
type Replica = (DnodeId, Vec<InspectedFile>);

impl Engine {
    /// The result has a row for each table in the file.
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
            let precision = self.cache.catalog().vgroup_database(vgroup)?.info.options.precision;
            let name = &data_file_name(path.rsplit(['/', '\\']).next().unwrap_or(path));
            let key = bucket_in_name(name).ok_or_else(|| no_such_file(name))?;
            let vnode = self.vnode_with_leader(vgroup).await?;
            let replicas = vnode.inspect_bucket(key).await?;
            let (dnode, found) = choose(name, &replicas)?;
            let time_text = |ticks: i64| format_timestamp(ticks, precision, cx.zone);
            let outcome =
                report(dnode, found, &time_text)?.with_rows_note(&consequences(found, &replicas, &time_text));
            if is_dry_run {
                return Ok(outcome.with_rows_note("this was a dry run, which has changed nothing"));
            }
            let tables = Vec::from_iter(found.lost.iter().flatten().map(|rows| rows.uid));
            let deleted_tables = (replicas.len() > 1).then_some(tables);
            vnode.discard_files(Discard { owner: key.0, file: found.file.clone(), deleted_tables }).await?;
            tracing::warn!(%vgroup, %dnode, user = %session.user, file = ?found.file, "damaged data file given up");
            // Backups and moves copy the checkpoint, which lists the file until it is saved again.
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

/// The file to give up, and its dnode. Replicas can give one name to different files. Of those it takes the one that leaves
/// the least damage on its replica, and then the smallest.
fn choose<'a>(name: &str, replicas: &'a [Replica]) -> Result<(DnodeId, &'a InspectedFile)> {
    let mut named = Vec::new();
    for (dnode, files) in replicas {
        let found = files.iter().find(|found| found.file.name == name);
        named.extend(found.map(|found| (damaged(files).count(), *dnode, found)));
    }
    if named.is_empty() {
        return Err(no_such_file(name));
    }
    named.retain(|(_, _, found)| found.lost.is_some());
    let Some((_, dnode, found)) = named.into_iter().min_by_key(|(count, _, found)| (*count, found.rows))
    else {
        return Err(Error::with(Code::InvalidParameters, format_args!("data file {name} is intact"))
            .hint("if you have restored the file, restart the server; to remove intact rows, use DELETE"));
    };
    if let Some((dnode, _)) = replicas.iter().find(|(_, files)| damaged(files).next().is_none()) {
        let detail = format!("dnode={dnode} has a good copy of the rows in data file {name}");
        return Err(Error::with(Code::InvalidParameters, detail)
            .hint("the damaged replica is repaired from it; SHOW VNODES shows when that is done"));
    }
    Ok((dnode, found))
}

/// What the rows of the result do not show.
fn consequences(found: &InspectedFile, replicas: &[Replica], time_text: &dyn Fn(i64) -> String) -> String {
    let span = |of: &InspectedFile| {
        format!("from {} to {}", time_text(of.file.time.first), time_text(of.file.time.last_inclusive))
    };
    let InspectedFile { file, owner, rows, generation, lost, intact_rows } = found;
    let (name, times) = (&file.name, span(found));
    let mut lines = vec![format!("{name} held {rows} rows of {owner} {times}")];
    if lost.iter().flatten().any(|rows| rows.count.is_none()) {
        lines.push(format!(
            "the index of {name} is lost, so the result lists every table that it may have held"
        ));
    }
    let is_overwritten = |other: &InspectedFile| {
        other.generation < *generation && !other.file.time.intersect(file.time).is_empty()
    };
    if replicas.len() > 1 {
        lines.push(format!(
            "to keep the replicas equal, the listed tables lose all rows {times}, also intact ones: \
             {intact_rows} rows in other files and in memory, which row_count does not include"
        ));
    } else if replicas.iter().flat_map(|(_, files)| files).any(is_overwritten) {
        lines.push(format!("rows that {name} had overwritten get their older values back"));
    }
    for (dnode, files) in replicas {
        for other in damaged(files).filter(|other| other.file != *file) {
            let (name, rows, times) = (&other.file.name, other.rows, span(other));
            lines.push(format!(
                "also damaged, and not given up: {name} on dnode {dnode}, with {rows} rows {times}"
            ));
        }
    }
    lines.join("\n")
}

fn report(dnode: DnodeId, found: &InspectedFile, time_text: &dyn Fn(i64) -> String) -> Result<Outcome> {
    let rows: &[LostRows] = found.lost.as_deref().unwrap_or_default();
    let text = |of: &dyn Fn(&LostRows) -> String| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(rows.iter().map(of)))
    };
    let dnodes: ArrayRef = Arc::new(Int32Array::from(vec![i32::try_from(dnode.0).ok(); rows.len()]));
    let counts: ArrayRef =
        Arc::new(Int64Array::from_iter(rows.iter().map(|row| i64::try_from(row.count?).ok())));
    Outcome::rows([
        ("dnode_id", DataType::Int, dnodes),
        ("file", DataType::Varchar(128), text(&|_| found.file.name.clone())),
        ("table_name", DataType::Varchar(256), text(&|row| row.table.clone())),
        ("row_count", DataType::BigInt, counts),
        ("first_time", DataType::Varchar(48), text(&|row| time_text(row.time.first))),
        ("last_time", DataType::Varchar(48), text(&|row| time_text(row.time.last_inclusive))),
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
            intact_rows: 4,
        };
        (DnodeId(dnode), files.iter().map(file).collect())
    }

    #[test]
    fn a_file_is_given_up_only_if_no_replica_has_its_bucket_whole() {
        let refusal = |name: &str, replicas: &[Replica]| choose(name, replicas).unwrap_err().to_string();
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
    fn of_two_files_with_one_name_it_takes_the_one_that_makes_a_replica_whole() {
        let replicas = [replica(1, &[(1, true), (2, true)]), replica(2, &[(1, false), (2, true)])];
        assert_eq!(choose("f2", &replicas).unwrap().0, DnodeId(2));
    }

    #[test]
    fn the_note_says_what_else_changes() {
        let note = |replicas: &[Replica]| {
            consequences(choose("f2", replicas).unwrap().1, replicas, &|ticks| ticks.to_string())
        };
        assert_eq!(note(&[replica(1, &[(2, true), (3, false)])]), "f2 held 5 rows of m from 1 to 9");
        assert!(note(&[replica(1, &[(1, false), (2, true)])]).contains("older values"));
        let note = note(&[replica(1, &[(1, false), (2, true)]), replica(2, &[(4, true)])]);
        assert!(note.contains("also intact ones: 4 rows") && !note.contains("older values"), "{note}");
        assert!(note.contains("not given up: f4 on dnode 2"), "{note}");
    }
}
