//! `/metrics` in the Prometheus text format. docs/monitoring.md describes each metric.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::{MatchedPath, Request, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Extension, Router};
use engine::{ClusterStatistics, Engine, HolderStatus, IngestProtocol};
use gateway_http::{Authorization, Gateway, Peer, refusal, status_of};
use metrics::{counter, gauge, histogram};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use model::integration::SinkType;
use model::stream::StreamProgress;
use model::{ClusterLevel, Error, Result};
use services::{IntegrationStatistics, Statistics};
use tokio::time::Instant;

const BUCKETS_SECONDS: &[f64] = &[0.000_25, 0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10.0, 60.0];
const UPKEEP_PERIOD: Duration = Duration::from_secs(5);

/// These start at zero, because `rate()` misses the first event of a series that appears with it.
const COUNTERS: &[&str] = &[
    "tidemark_auth_failures_total",
    "tidemark_compaction_failures_total",
    "tidemark_consumer_timeouts_total",
    "tidemark_flush_failures_total",
    "tidemark_grpc_requests_total",
    "tidemark_http_refused_connections_total",
    "tidemark_peer_relayed_calls_total",
    "tidemark_peer_route_changes_total",
    "tidemark_queries_total",
    "tidemark_query_failures_total",
    "tidemark_query_retries_total",
    "tidemark_query_spilled_bytes_total",
    "tidemark_rebalances_total",
    "tidemark_replica_mismatches_total",
    "tidemark_scrub_failures_total",
    "tidemark_stream_errors_total",
    "tidemark_subscribe_gaps_total",
    "tidemark_subscribe_skipped_versions_total",
    "tidemark_topic_expression_failures_total",
    "tidemark_vgroup_moves_total",
    "tidemark_wal_compression_failures_total",
    "tidemark_wal_fsync_failures_total",
    "tidemark_wal_unread_released_bytes_total",
    "tidemark_written_rows_total",
];
const HISTOGRAMS: &[&str] = &[
    "tidemark_compaction_duration_seconds",
    "tidemark_flush_duration_seconds",
    "tidemark_query_duration_seconds",
];

/// The `metrics` facade has one recorder for each process.
static RECORDER: OnceLock<PrometheusHandle> = OnceLock::new();

/// Starts recording the process's metrics. Call it only if a listener will run, which bounds their memory.
///
/// # Errors
/// If another recorder is installed.
pub fn install_metrics() -> Result<()> {
    let builder = PrometheusBuilder::new().set_buckets(BUCKETS_SECONDS).map_err(Error::internal)?;
    let handle = builder.install_recorder().map_err(Error::internal)?;
    RECORDER.get_or_init(|| handle);
    COUNTERS.iter().for_each(|&name| drop(counter!(name)));
    for protocol in IngestProtocol::ALL {
        drop(counter!("tidemark_rejected_values_total", "protocol" => protocol.name()));
    }
    HISTOGRAMS.iter().for_each(|&name| drop(histogram!(name)));
    Ok(())
}

/// Folds samples into their histograms, forever. They would otherwise pile up until the next scrape.
pub(crate) async fn upkeep() {
    loop {
        tokio::time::sleep(UPKEEP_PERIOD).await;
        RECORDER.get().inspect(|recorder| recorder.run_upkeep());
    }
}

pub(crate) fn routes() -> Router<Gateway> {
    Router::new().route("/metrics", get(scrape))
}

/// Labels a request with its route's pattern. The path itself is unbounded and can hold a password.
pub(crate) async fn record_request(request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().map_or("other", MatchedPath::as_str);
    let route = route.split("/{").next().unwrap_or_default().to_owned();
    let started = Instant::now();
    let response = next.run(request).await;
    let status = response.status().as_str().to_owned();
    counter!("tidemark_http_requests_total", "route" => route.clone(), "status" => status).increment(1);
    histogram!("tidemark_http_request_duration_seconds", "route" => route).record(started.elapsed());
    response
}

async fn scrape(
    State(gateway): State<Gateway>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
) -> Response {
    match statistics(&gateway, peer, &headers).await {
        Ok(statistics) => {
            record_disabled(&statistics.integrations);
            record_health(&gateway.engine);
            record_client_memory(&gateway.engine);
            record_tier(&gateway.engine).await;
            exposition(&render(statistics, gateway.engine.now_ms()))
        }
        Err(error) => refusal(status_of(&error), &error),
    }
}

/// The process's metrics, followed by `gauges`.
pub(crate) fn exposition(gauges: &str) -> Response {
    let text = RECORDER.get().map(PrometheusHandle::render).unwrap_or_default() + gauges;
    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response()
}

async fn statistics(gateway: &Gateway, Peer(peer): Peer, headers: &HeaderMap) -> Result<Statistics> {
    if gateway.settings.is_loopback || gateway.settings.public_metrics {
        return gateway.services.statistics(None).await;
    }
    let session = gateway.engine.authenticate(Authorization::of(headers)?.credentials(), Some(peer)).await?;
    gateway.services.statistics(Some(&session)).await
}

/// This node's readiness, level and clock.
fn record_health(engine: &Engine) {
    let clock = engine.clock().status();
    gauge!("tidemark_ready").set(u8::from(engine.check_ready().is_ok()));
    gauge!("tidemark_disk_stalled_seconds").set(engine.disk_stall().map_or(0.0, |stall| stall.as_secs_f64()));
    gauge!("tidemark_cluster_level").set(engine.metadata().level().number());
    gauge!("tidemark_cluster_level_supported").set(ClusterLevel::NEWEST.number());
    gauge!("tidemark_expiry_paused").set(u8::from(clock.is_expiry_paused()));
    gauge!("tidemark_damaged_replicas").set(engine.damaged_replicas() as f64);
    gauge!("tidemark_clock_grace_seconds").set(clock.grace_left_ms as f64 / 1e3);
    gauge!("tidemark_clock_offset_seconds").set(clock.agreement.offset_ms() as f64 / 1e3);
    counter!("tidemark_clock_jumps_total").absolute(clock.jumps);
}

/// This node's replicas and its use of the cold store. Without one, the series stay at zero.
async fn record_tier(engine: &Engine) {
    // Only a node that sweeps sets it.
    gauge!("tidemark_tier_sweep_stopped").increment(0.0);
    let Ok(tier) = engine.tier_report().await else { return };
    counter!("tidemark_tier_requests_total").absolute(tier.requests);
    counter!("tidemark_tier_failed_requests_total").absolute(tier.failed_requests);
    counter!("tidemark_tier_downloaded_bytes_total").absolute(tier.downloaded_bytes);
    counter!("tidemark_tier_uploaded_bytes_total").absolute(tier.uploaded_bytes);
    counter!("tidemark_tier_cache_hits_total").absolute(tier.cache_hits);
    counter!("tidemark_tier_cache_misses_total").absolute(tier.cache_misses);
    gauge!("tidemark_tier_cache_bytes").set(tier.cache_bytes as f64);
    gauge!("tidemark_tier_remote_files").set(tier.remote_files as f64);
    gauge!("tidemark_tier_remote_bytes").set(tier.remote_bytes as f64);
    gauge!("tidemark_tier_lost_files").set(tier.lost_files as f64);
    gauge!("tidemark_tier_configured").set(u8::from(tier.url.is_some()));
}

fn record_client_memory(engine: &Engine) {
    let memory = engine.client_memory();
    gauge!("tidemark_client_memory_bytes").set(memory.used_bytes() as f64);
    gauge!("tidemark_client_memory_limit_bytes").set(memory.limit_bytes() as f64);
    gauge!("tidemark_client_memory_waiters").set(memory.waiters() as f64);
}

/// Uses the process's recorder, because the executor records the other states of this metric there.
fn record_disabled(integrations: &IntegrationStatistics) {
    // Once exported, the series must return to zero after the last integration is dropped.
    static IS_EXPORTED: AtomicBool = AtomicBool::new(false);
    if IS_EXPORTED.fetch_or(integrations.is_used, Ordering::Relaxed) || integrations.is_used {
        for sink in SinkType::ALL {
            let count = integrations.disabled.iter().filter(|disabled| **disabled == sink).count();
            gauge!("tidemark_integration_state", "type" => sink.name(), "state" => "disabled")
                .set(count as f64);
        }
    }
}

/// Uses a new recorder each time, so that the series of a dropped group disappears.
fn render(statistics: Statistics, now_ms: i64) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || {
        gauge!("tidemark_vgroups", "state" => "online").set(statistics.engine.vgroups_online as f64);
        gauge!("tidemark_vgroups", "state" => "offline").set(statistics.engine.vgroups_offline as f64);
        gauge!("tidemark_tables").set(statistics.engine.tables as f64);
        gauge!("tidemark_wal_size_bytes").set(statistics.engine.wal_bytes as f64);
        gauge!("tidemark_data_files").set(statistics.engine.data_files as f64);
        gauge!("tidemark_data_size_bytes").set(statistics.engine.data_file_bytes as f64);
        for lag in statistics.engine.lags {
            let labels = [
                ("topic", label(&lag.topic)),
                ("group", label(&lag.group)),
                ("vgroup", lag.vgroup.to_string()),
            ];
            gauge!("tidemark_consumer_lag_versions", &labels).set(lag.versions as f64);
            if let Some(rows) = lag.rows {
                gauge!("tidemark_consumer_lag_rows", &labels).set(rows as f64);
            }
            gauge!("tidemark_consumer_oldest_seconds", &labels).set(lag.oldest_ms.unwrap_or(0) as f64 / 1e3);
        }
        for holder in statistics.engine.holders {
            record_holder(holder, now_ms);
        }
        for (name, progress) in statistics.streams {
            record_stream(label(&name), &progress);
        }
        for (name, vgroup, backlog) in statistics.queues {
            let labels = [("queue", name), ("vgroup", vgroup.to_string())];
            gauge!("tidemark_queue_lag_versions", &labels).set(backlog.versions as f64);
            gauge!("tidemark_queue_oldest_seconds", &labels).set(backlog.oldest_ms as f64 / 1e3);
        }
        for (name, vgroup, backlog) in statistics.integrations.backlogs {
            let labels = [("integration", label(&name)), ("vgroup", vgroup.to_string())];
            gauge!("tidemark_integration_lag_versions", &labels).set(backlog.versions as f64);
            gauge!("tidemark_integration_oldest_seconds", &labels).set(backlog.oldest_ms as f64 / 1e3);
        }
        statistics.engine.cluster.into_iter().for_each(record_cluster);
    });
    recorder.handle().render()
}

/// The exporter takes a backslash before a quote or a backslash as an escape that is already there.
fn label(name: &str) -> String {
    name.replace('\\', r"\\")
}

/// These have no vgroup label, so a reader costs two series, and only while it has something unread.
fn record_holder(holder: HolderStatus, now_ms: i64) {
    let HolderStatus { kind, name, topic, database, period_s, unread } = holder;
    let labels = [
        ("database", label(&database)),
        ("kind", kind.name().to_owned()),
        ("name", label(&name)),
        ("topic", label(topic.as_deref().unwrap_or_default())),
    ];
    gauge!("tidemark_unread_held_bytes", &labels).set(unread.held_bytes as f64);
    if let Some(left_ms) = unread.expires_in_ms(now_ms) {
        gauge!("tidemark_unread_expiry_seconds", &labels).set(left_ms as f64 / 1e3);
    }
    if let Some(period_s) = period_s {
        gauge!("tidemark_unread_period_seconds", "database" => label(&database)).set(period_s as f64);
    }
}

fn record_stream(stream: String, progress: &StreamProgress) {
    let ignored = progress.ignored;
    let causes = [
        ("expired", ignored.expired_rows),
        ("untreated", ignored.untreated_rows),
        ("past_keep", ignored.past_keep_rows),
    ];
    for (cause, rows) in causes {
        counter!("tidemark_stream_ignored_rows_total", "stream" => stream.clone(), "cause" => cause)
            .absolute(rows);
    }
    counter!("tidemark_stream_future_rows_total", "stream" => stream.clone()).absolute(progress.future.rows);
    counter!("tidemark_stream_skipped_results_total", "stream" => stream).absolute(ignored.skipped_results);
}

fn record_cluster(cluster: ClusterStatistics) {
    gauge!("tidemark_dnodes", "state" => "online").set(cluster.dnodes_online as f64);
    gauge!("tidemark_dnodes", "state" => "offline").set(cluster.dnodes_offline as f64);
    gauge!("tidemark_mnodes").set(cluster.mnodes as f64);
    gauge!("tidemark_mnode_leader").set(u8::from(cluster.leads_mnode));
    for (role, count) in cluster.replicas {
        gauge!("tidemark_replicas", "role" => role).set(count as f64);
    }
    for (vgroup, versions) in cluster.replication_lags {
        gauge!("tidemark_replication_lag_versions", "vgroup" => vgroup.to_string()).set(versions as f64);
    }
}
