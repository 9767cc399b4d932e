//! With `ingest = "queue"`, turns the telemetry of sub-devices into messages of the queue Main.
//!
//! A reading without a time waits for a replicated reservation. So the devices of many messages are bound together.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use ingest::messages::Rejections;
use model::Result;
use model::mqtt::Message;
use row_writer::Bound;

use super::reports::{Served, reports};
use crate::device_api::GatewayTopic;
use crate::store::decode::document;
use crate::store::publisher::Publisher;
use crate::store::readings::push_document;
use crate::store::state::Store;

/// The most devices that are bound at a time.
const CONCURRENT_MAX: usize = 256;

impl Store {
    /// The rows for a gateway's telemetry from one socket read.
    pub(in crate::store) async fn bind_gateway_run(
        &self,
        publisher: &Publisher,
        run: &[Arc<Message>],
        rejected: &mut Rejections,
    ) -> Result<Vec<Bound>> {
        let (Some(gateway), Some(first)) = (publisher.gateway(), run.first()) else { return Ok(Vec::new()) };
        let documents = Vec::from_iter(run.iter().map(|message| document(&message.payload, rejected)));
        let all = Vec::from_iter(
            documents.iter().flat_map(|json| reports(GatewayTopic::Telemetry, json, rejected)),
        );
        let served = self.serve(gateway, all, rejected).await?;
        let mut rows = self.connect(publisher, gateway, &served).await?;
        rows.extend(self.bind_queued_telemetry(publisher, &served, first.received_ns, rejected).await?);
        Ok(rows)
    }

    /// The readings of each device keep their order.
    pub(super) async fn bind_queued_telemetry(
        &self,
        publisher: &Publisher,
        served: &[Served<'_>],
        now_ns: i64,
        rejected: &mut Rejections,
    ) -> Result<Vec<Bound>> {
        let mut by_name = BTreeMap::new();
        for (report, device) in served {
            let (_, _, readings, own) = by_name
                .entry(report.name)
                .or_insert_with(|| (report, device, Vec::new(), Rejections::default()));
            push_document(report.body, self.times(device)?, readings, own);
        }
        let (mut devices, mut rows) = (Vec::from_iter(by_name.into_values()), Vec::new());
        for chunk in devices.chunks_mut(CONCURRENT_MAX) {
            let mut calls = Vec::with_capacity(chunk.len());
            for (_, device, readings, own) in chunk {
                calls.push(self.bind_readings(device, std::mem::take(readings), now_ns, own));
            }
            for bound in join_all(calls).await {
                rows.extend(bound?);
            }
            publisher.note_progress();
        }
        devices.into_iter().for_each(|(report, _, _, own)| report.adopt(own, rejected));
        Ok(rows)
    }
}
