//! Maps streams to `proto/mnode.proto`.

use model::Result;
use model::horizon::ExpiryHold;
use model::stream::{
    Backfill, FinalWindows, FutureRows, Ignored, Straggler, Stream, StreamId, StreamProgress, Untreated,
};

use crate::pb::mnode as pb;
use crate::{FromStored, HasMessage, ToStored, message, required};

message!(
    Stream = pb::Stream {
        id,
        name,
        owner,
        sql,
        database,
        zone,
        source_database,
        source_table,
        source_uid,
        source_parent,
        source_columns,
        target_database,
        target_table,
        target_uid,
        key_tags,
        created_ns,
        paused,
        epoch,
        progress,
        keep_changed_ns,
        reads_default_policy,
    }
);
message!(
    StreamProgress = pb::StreamProgress {
        offsets,
        max_time,
        min_time,
        closed_until,
        backfill,
        last_error,
        ignored,
        untreated,
        future,
        finals,
        small_drop,
        hold,
        final_until,
        goes_on,
        mixture,
        stragglers
    }
);
message!(ExpiryHold = pb::StreamExpiryHold { until_ns, checked_ns, keep_digest, keep_changed_ns });
message!(Ignored = pb::StreamIgnored { expired_rows, untreated_rows, past_keep_rows, skipped_results } or default);
message!(FutureRows = pb::StreamFutureRows { rows, table, time, waiting_from } or default);
message!(
    FinalWindows = pb::StreamFinalWindows {
        changes,
        table,
        time,
        keep_digest,
        hidden_at_ns,
        ignored_until,
        missing_before,
        dropped_before,
        steady_digest,
        steady_since_ns,
        applied_late_rows,
        applied_untreated_rows
    } or default
);
message!(Straggler = pb::StreamStraggler { table, first, last_inclusive });
message!(Untreated = pb::StreamUntreated { vgroup, from, end });
message!(Backfill = pb::Backfill { since, next_time, next_table });
required!(Box<Stream> = pb::Stream);

impl HasMessage for Stream {
    type Message = pb::Stream;
}

impl ToStored<pb::Stream> for Box<Stream> {
    fn to_stored(&self) -> pb::Stream {
        Stream::to_stored(self)
    }
}

impl FromStored<pb::Stream> for Box<Stream> {
    fn from_stored(stored: pb::Stream) -> Result<Self> {
        Stream::from_stored(stored).map(Self::new)
    }
}

impl ToStored<u64> for StreamId {
    fn to_stored(&self) -> u64 {
        self.0
    }
}

impl FromStored<u64> for StreamId {
    fn from_stored(stored: u64) -> Result<Self> {
        Ok(Self(stored))
    }
}

impl ToStored<pb::StreamError> for (i64, String) {
    fn to_stored(&self) -> pb::StreamError {
        pb::StreamError { time_ns: self.0, text: self.1.clone() }
    }
}

impl FromStored<pb::StreamError> for (i64, String) {
    fn from_stored(stored: pb::StreamError) -> Result<Self> {
        Ok((stored.time_ns, stored.text))
    }
}
