//! Maps the horizons of streams to `proto/horizons.proto`.

use model::horizon::{
    FinalRange, LastReadings, PartitionHorizon, StoredHorizons, StoredReading, TableHorizon,
};

use crate::message;
use crate::pb::horizons as pb;

message!(StoredHorizons = pb::StoredHorizons { shared, counters, tables, partitions });
message!(FinalRange = pb::FinalRange { first, last_inclusive });
message!(TableHorizon = pb::TableHorizon { name, uid, range, counters, children, has_lost_readings });
message!(LastReadings = pb::LastReadings { readings });
message!(StoredReading = pb::StoredReading { ticks, value });
message!(PartitionHorizon = pb::PartitionHorizon { child, horizon });
