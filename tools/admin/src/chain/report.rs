//! Prints the result of `tidemark chain test`.

use std::io;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use client::Column;
use executor::dry_run::{NodeCounts, Report};
use model::rules::Alarm;
use model::{DataType, Error, Precision, Result, Zone, format_timestamp};
use rules::NodeInfo;
use tool_common::output::{Format, Printer};
use tool_common::output_failed;
use tool_common::print::print_line;

pub(super) fn print(report: &Report) -> Result<()> {
    print_table(
        ["chain", "node", "messages", "relations"],
        &Vec::from_iter(report.nodes.iter().map(node_row)),
    )?;
    for (node, counts) in &report.nodes {
        if let Some(error) = &counts.first_error {
            print_line(&format!("first error of node \"{}\": {error}", node.name))?;
        }
    }
    if !report.alarms.is_empty() {
        print_line("")?;
        let names = ["originator", "type", "severity", "start", "cleared", "details"];
        print_table(names, &Vec::from_iter(report.alarms.iter().map(alarm_row)))?;
    }
    let unlisted = report.alarms_raised.saturating_sub(report.alarms.len() as u64);
    if unlisted > 0 {
        print_line(&format!("and {unlisted} more alarms"))?;
    }
    print_line(&format!(
        "\nmessages={} failed={} alarms={}",
        report.messages, report.failed, report.alarms_raised
    ))?;
    match &report.first_failure {
        Some(first) => print_line(&format!(
            "first failed message: chain \"{}\", node \"{}\": {}",
            first.chain, first.node, first.error
        )),
        None => Ok(()),
    }
}

fn node_row((node, counts): &(NodeInfo, NodeCounts)) -> [String; 4] {
    let relations =
        Vec::from_iter(counts.relations.iter().map(|(relation, count)| format!("{relation}={count}")));
    [node.chain_name.clone(), node.name.clone(), counts.messages.to_string(), relations.join(" ")]
}

fn alarm_row(alarm: &Alarm) -> [String; 6] {
    let time = |ms| format_timestamp(ms, Precision::Ms, Zone::UTC);
    [
        format!("{}.{}", alarm.originator.database, alarm.originator.name),
        alarm.kind.clone(),
        alarm.severity.name().to_owned(),
        time(alarm.start_ms),
        alarm.clear_ms.map(time).unwrap_or_default(),
        alarm.details.clone(),
    ]
}

fn print_table<const N: usize>(names: [&str; N], rows: &[[String; N]]) -> Result<()> {
    let column = |name: &str| Column {
        name: name.to_owned(),
        data_type: DataType::Varchar(u16::MAX),
        precision: Precision::Ms,
    };
    let array = |index: usize| -> ArrayRef {
        Arc::new(rows.iter().map(|row| row.get(index)).collect::<StringArray>())
    };
    let batch =
        RecordBatch::try_from_iter(names.into_iter().zip((0..N).map(array))).map_err(Error::internal)?;
    let (columns, mut printer) = (names.map(column), Printer::new(io::stdout(), Format::Table, Zone::UTC));
    printer.begin(&columns).map_err(output_failed)?;
    printer.rows(&columns, &batch).map_err(output_failed)?;
    printer.end().map_err(output_failed)
}
