//! Maps queues and rule chains to `proto/mnode.proto`.

use model::Result;
use model::rules::{
    Binding, Chain, ProcessingStrategy, Queue, QueueSettings, RuleCatalog, SubmitStrategy, Uuid,
};

use crate::pb::mnode as pb;
use crate::{FromStored, ToStored, enumeration, invalid, message};

message!(RuleCatalog = pb::RuleCatalog { revision, queues, chains });
message!(
    Queue = pb::Queue { id, name, mark, created_ms, revision, settings, root, has_log, bindings, start }
);
message!(Binding = pb::Binding { topic, kind });
message!(
    QueueSettings = pb::QueueSettings {
        label,
        poll_interval_ms,
        partitions,
        is_consumer_per_partition,
        pack_timeout_ms,
        submit,
        batch_size,
        processing,
        retries,
        failure_percentage,
        pause_sec,
        pause_max_sec,
        enqueues_fanout,
        excludes_own,
        is_disabled,
    }
);
enumeration!(
    SubmitStrategy =
        pb::SubmitStrategy { Burst, Batch, SequentialByOriginator, SequentialByTenant, Sequential }
);
enumeration!(
    ProcessingStrategy = pb::ProcessingStrategy {
        SkipAllFailures,
        SkipAllFailuresAndTimedOut,
        RetryAll,
        RetryFailed,
        RetryTimedOut,
        RetryFailedAndTimedOut,
    }
);
message!(Chain = pb::Chain { id, name, owner, created_ms, revision, document, calls });

impl ToStored<Vec<u8>> for Uuid {
    fn to_stored(&self) -> Vec<u8> {
        self.0.to_vec()
    }
}

impl FromStored<Vec<u8>> for Uuid {
    fn from_stored(stored: Vec<u8>) -> Result<Self> {
        stored.try_into().map(Self).map_err(|_| invalid("a UUID must have 16 bytes"))
    }
}
