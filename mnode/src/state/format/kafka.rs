//! Maps the Kafka catalog and the generations to `base/stored-types/proto/mnode.proto`.

use stored_types::pb::mnode as pb;
use stored_types::{message, oneof};

use crate::state::{
    KafkaAddress, KafkaCatalog, KafkaChange, KafkaGeneration, KafkaGenerationMember, KafkaMapping,
    KafkaPartition, KafkaPartitionState, KafkaProtocol,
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
message!(KafkaGeneration = pb::KafkaGeneration { number, is_stable, protocol, leader, members, partitions });
message!(
    KafkaGenerationMember = pb::KafkaGenerationMember {
        user,
        client_id,
        peer,
        instance_id,
        session_timeout_ms,
        rebalance_timeout_ms,
        protocols,
        topics,
        assignment,
    }
);
message!(KafkaProtocol = pb::KafkaProtocol { name, subscription });
