//! Maps continuous queries, their statuses and their changes to `base/stored-types/proto/mnode.proto`.

use stored_types::pb::mnode as pb;
use stored_types::{HasMessage, message, oneof};

use crate::state::continuous::ContinuousQueries;
use crate::state::{ContinuousChange, ContinuousQuery, ContinuousStatus, MissedRange};

message!(ContinuousQueries = pb::ContinuousQueries { queries, statuses } or default);
message!(ContinuousQuery = pb::ContinuousQuery { id, database, name, owner, text, created_ns });
message!(
    ContinuousStatus = pb::ContinuousStatus {
        last_run_ns,
        trusted_run_ns,
        points_written,
        is_failing,
        last_error_ns,
        last_error,
        settled_ns,
        missed
    }
);
message!(MissedRange = pb::MissedRange { start_ns, end_ns });
oneof!(ContinuousChange = pb::ContinuousChange in continuous_change {
    Create { database, name, text },
    Drop { database, name },
});

impl HasMessage for ContinuousChange {
    type Message = pb::ContinuousChange;
}
