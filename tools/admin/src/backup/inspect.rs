//! `tidemark backup --list` and `--verify`, which need no server.

use std::io::{self, Write as _};
use std::process::ExitCode;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringArray, TimestampNanosecondArray, UInt64Array};
use backup::{Backup, Repository};
use client::Column;
use model::{Code, DataType, Error, Precision, Result, Zone};
use tool_common::output::{Format, Printer};
use tool_common::print::print_line;
use tool_common::{note, output_failed, print_error};

use super::progress::Progress;

const COLUMNS: [(&str, DataType); 5] = [
    ("id", DataType::Varchar(48)),
    ("time", DataType::Timestamp),
    ("files", DataType::UBigInt),
    ("bytes", DataType::UBigInt),
    ("release", DataType::Varchar(32)),
];

/// Prints the backups whose manifests are intact, and an error for each other one.
pub(super) async fn list(repository: &Repository, format: Format) -> Result<ExitCode> {
    let (mut damage, mut warnings) = (Vec::new(), Vec::new());
    let ids = match repository.ids().await {
        Err(error) if error.code() == Code::BackupDamaged => {
            damage.push(error);
            repository.listed_ids().await?
        }
        ids => ids?,
    };
    let columns = COLUMNS.map(|(name, data_type)| Column {
        name: name.to_owned(),
        data_type,
        precision: Precision::Ns,
    });
    let mut printer = Printer::new(io::stdout(), format, Zone::UTC);
    printer.begin(&columns).map_err(output_failed)?;
    for id in ids {
        match repository.load(id).await {
            Ok(backup) => {
                printer.rows(&columns, &row(&backup)?).map_err(output_failed)?;
                let missing = backup.listing().missing.iter();
                warnings.extend(missing.map(|missing| format!("warning: backup {id} lacks {missing}")));
            }
            Err(error) => damage.push(error),
        }
    }
    printer.end().and_then(|()| printer.out().flush()).map_err(output_failed)?;
    warnings.iter().for_each(|warning| note(warning));
    Ok(report(&damage))
}

fn row(backup: &Backup) -> Result<RecordBatch> {
    let listing = backup.listing();
    let values: [ArrayRef; 5] = [
        Arc::new(StringArray::from(vec![backup.id().to_string()])),
        Arc::new(TimestampNanosecondArray::from(vec![listing.taken_ns])),
        Arc::new(UInt64Array::from(vec![listing.files.len() as u64])),
        Arc::new(UInt64Array::from(vec![backup.bytes()])),
        Arc::new(StringArray::from(vec![listing.release.as_str()])),
    ];
    RecordBatch::try_from_iter(COLUMNS.iter().map(|(name, _)| name).zip(values)).map_err(Error::internal)
}

/// Prints an error for each damaged file, and the state of each backup.
pub(super) async fn verify(repository: &Repository) -> Result<ExitCode> {
    let verification = repository.verify(&Progress::new("verifying")).await?;
    let damage: Vec<_> = verification.damage.into_iter().map(|error| error.hint("")).collect();
    let status = report(&damage);
    let intact = verification.intact.iter().map(|id| (id, "ok"));
    let mut states: Vec<_> = intact.chain(verification.damaged.iter().map(|id| (id, "damaged"))).collect();
    states.sort_unstable();
    let printed = states.iter().try_for_each(|(id, state)| print_line(&format!("{id} {state}")));
    // A closed stdout counts as success, which must not hide damage.
    if damage.is_empty() { printed.map(|()| status) } else { Ok(status) }
}

fn report(damage: &[Error]) -> ExitCode {
    damage.iter().for_each(|error| print_error(error, false));
    if damage.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
