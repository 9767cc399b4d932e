//! Maps the Kafka catalog to `base/stored-types/proto/mnode.proto`.

use stored_types::pb::mnode as pb;
use stored_types::{message, oneof};

use crate::state::{
    KafkaAddress, KafkaCatalog, KafkaChange, KafkaMapping, KafkaPartition, KafkaPartitionState,
};
use crate::vnode_control::FinalState;

message!(KafkaCatalog = pb::KafkaCatalog { has_partitions, addresses, partitions, mappings } or default);
message!(KafkaAddress = pb::KafkaAddress { host, port });
message!(KafkaMapping = pb::KafkaMapping { name, database, mapping, options, created_ms });
message!(KafkaPartition = pb::KafkaPartition { vgroup, parent, state, groups });
message!(FinalState = pb::FinalState { next_row, groups });
oneof!(KafkaPartitionState = pb::KafkaPartitionState in kafka_partition_state {
    Served {},
    Ended { next_row },
    Lost {},
});
oneof!(KafkaChange = pb::KafkaChange in kafka_change {
    Advertise { dnode, address },
    CreateMapping { mapping, if_not_exists },
    DropMapping { name, if_exists },
});
