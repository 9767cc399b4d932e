//! An engine on a simulated node, and the rows that its consumers get.

use std::sync::Arc;
use std::time::Duration;

use arrow_array::cast::AsArray as _;
use arrow_array::types::Int64Type;
use client::Message;
use engine::{Engine, IntegrationLimits, Limits, Session};
use mnode::ROOT;
use model::{Code, Error, Result};
use query::engine::EngineSettings;
use routing::Components;

/// Returns the engine with a session of root. It must run no query, because its query threads would not follow the
/// paused time.
pub fn start_engine(components: Components) -> Result<(Arc<Engine>, Session)> {
    let limits = Limits {
        memory_bytes: 512 << 20,
        queries: EngineSettings { parallelism: 1, memory_bytes: 256 << 20 },
        query_spill_bytes: 0,
        result_idle_timeout: Duration::from_mins(1),
        session_idle_timeout: Duration::ZERO,
        blocking_threads: 1,
        integrations: IntegrationLimits::default(),
    };
    let engine = Engine::new(components, &limits)?;
    let credentials =
        engine.metadata().user(ROOT).ok_or_else(|| Error::of(Code::UserNotExist))?.credential_version;
    let session = engine.owner_session(ROOT, credentials);
    Ok((engine, session))
}

/// For each row of a message, the version of its record and the number in its column `v`.
pub fn versions_and_numbers(message: &Message) -> Vec<(i64, i64)> {
    let columns = message.blocks().iter().map(|block| block.batch().column_by_name("v").unwrap());
    let numbers = columns.flat_map(|column| column.as_primitive::<Int64Type>().values().to_vec());
    message.row_versions().zip(numbers).collect()
}
