//! MQTT telemetry that a chain saves, against the same telemetry stored directly and against the bare script call.

use super::{Step, filter, save, set_root, type_switch};
use crate::error::Result;
use crate::figures::{Cost, Line, Meter, Ratio, count, median, note, thousands};
use crate::peer::quickjs;
use crate::peer::tidemark::{DATABASE, STABLE, Tidemark};
use crate::workload::Bench;
use crate::workload::mqtt::{CLIENTS, Load, await_rows, connect, create_devices, payload};

const SCRIPT: &str = "return msg.voltage > 100;";
const IN_FLIGHT: u64 = 20;
const MESSAGES_PER_CLIENT: u64 = 5_000;

pub(super) async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let load = Load { in_flight: IN_FLIGHT, messages: bench.amount(MESSAGES_PER_CLIENT) };
    let payloads = Vec::from_iter((0..load.messages * CLIENTS).map(payload));
    let total = count(payloads.len());
    let [mut direct, mut plain, mut scripted, mut bare] = [const { Vec::new() }; 4];
    for round in 0..bench.rounds {
        direct.push(load.store(bench, true).await?);
        plain.push(process(bench, load, &[type_switch(), save()]).await?);
        scripted.push(process(bench, load, &[type_switch(), filter(SCRIPT), save()]).await?);
        bare.push(quickjs::filter(SCRIPT, &payloads)?);
        note(&format!("round {round}: {:?}", [&direct, &plain, &scripted, &bare].map(|costs| costs.last())));
    }
    let speed = Cost::speed(&plain, &direct);
    let calls = median(scripted.iter().zip(&bare).map(|(ours, bare)| ours.cpu_s / bare.seconds));
    let (scripted, bare) = (Cost::median(&scripted), Cost::median(&bare));
    Ok(vec![
        Line {
            work: "MQTT telemetry through type switch and save".into(),
            ours: Cost::median(&plain).of_writes(total),
            reference: format!("stored directly: {}", Cost::median(&direct).of_writes(total)),
            ratio: Ratio::HigherIsBetter(format!("{speed:.2}")),
        },
        Line {
            work: "MQTT telemetry through type switch, script filter and save".into(),
            ours: scripted.of_writes(total),
            reference: format!("bare script call: {}/s", thousands(bare.rate(total))),
            ratio: Ratio::LowerIsBetter(format!("{calls:.1} of its CPU")),
        },
    ])
}

/// The time from the first publish until the last row is saved.
async fn process(bench: &Bench, load: Load, steps: &[Step]) -> Result<Cost> {
    let (server, address) = Tidemark::start_with_mqtt(&bench.tidemark, "queue")?;
    let (connection, table) = (server.connect().await?, format!("{DATABASE}.{STABLE}"));
    create_devices(&connection, bench.vgroups, CLIENTS).await?;
    set_root(&connection, steps).await?;
    // The first message creates the queue's log and the tables.
    let clients = Load { messages: 1, ..load }.publish(connect(&address, CLIENTS).await?, true).await?;
    await_rows(&connection, &table, CLIENTS).await?;
    let meter = Meter::start(&server.process)?;
    load.publish(clients, true).await?;
    await_rows(&connection, &table, (load.messages + 1) * CLIENTS).await?;
    meter.stop()
}
