//! The queues and the chain that every server starts with.

use std::sync::Arc;

use super::{
    Chain, DEFAULT_CHAIN, DEFAULT_CHAIN_NAME, MAIN, ProcessingStrategy, Queue, QueueSettings, RuleCatalog,
    SubmitStrategy, Uuid,
};
use crate::integration::SecretJson;

/// Nodes hold this catalog without storing it until its first change, and must agree on it. So it must not change.
impl Default for RuleCatalog {
    fn default() -> Self {
        let retrying = |label: &str| QueueSettings {
            label: label.to_owned(),
            batch_size: 100,
            processing: ProcessingStrategy::RetryFailedAndTimedOut,
            pause_sec: 5,
            pause_max_sec: 5,
            ..QueueSettings::default()
        };
        let urgent = QueueSettings { retries: 0, ..retrying("tb_rule_engine.hp") };
        let sequential =
            QueueSettings { submit: SubmitStrategy::SequentialByOriginator, ..retrying("tb_rule_engine.sq") };
        let queue = |number: u8, name: &str, settings| {
            Queue::new(fixed_id(number), name.to_owned(), number.into(), settings)
        };
        let chain = Chain {
            id: fixed_id(4),
            name: DEFAULT_CHAIN_NAME.to_owned(),
            owner: "root".to_owned(),
            created_ms: 0,
            revision: Self::FIRST_REVISION,
            document: SecretJson(DEFAULT_CHAIN.to_owned()),
            calls: Vec::new(),
        };
        let queues = [
            Queue { root: Some(chain.id), ..queue(1, MAIN, QueueSettings::default()) },
            queue(2, "HighPriority", urgent),
            queue(3, "SequentialByOriginator", sequential),
        ];
        Self {
            revision: Self::FIRST_REVISION,
            queues: queues.map(Arc::new).into(),
            chains: vec![Arc::new(chain)],
        }
    }
}

impl RuleCatalog {
    /// The revision of the default catalog and of everything in it.
    pub const FIRST_REVISION: u64 = 1;
}

impl Queue {
    /// A queue without a log, bindings or a root chain.
    #[must_use]
    pub const fn new(id: Uuid, name: String, mark: u32, settings: QueueSettings) -> Self {
        Self {
            id,
            name,
            mark,
            created_ms: 0,
            revision: RuleCatalog::FIRST_REVISION,
            settings,
            root: None,
            has_log: false,
            bindings: Vec::new(),
            start: Vec::new(),
        }
    }
}

/// The settings of [`MAIN`].
impl Default for QueueSettings {
    fn default() -> Self {
        Self {
            label: "tb_rule_engine.main".to_owned(),
            poll_interval_ms: 25,
            partitions: 10,
            is_consumer_per_partition: true,
            pack_timeout_ms: 2_000,
            submit: SubmitStrategy::Burst,
            batch_size: 1_000,
            processing: ProcessingStrategy::SkipAllFailures,
            retries: 3,
            failure_percentage: 0.0,
            pause_sec: 3,
            pause_max_sec: 3,
            enqueues_fanout: false,
            excludes_own: true,
            is_disabled: false,
        }
    }
}

/// A version 8 UUID that ends with `number`.
const fn fixed_id(number: u8) -> Uuid {
    Uuid([0, 0, 0, 0, 0, 0, 0x80, 0, 0x80, 0, 0, 0, 0, 0, 0, number])
}
