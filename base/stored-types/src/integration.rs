//! Maps integrations to `proto/mnode.proto`.

use model::Result;
use model::integration::{Integration, IntegrationId, SecretJson, SinkType, StartOffset};
use model::source::{Inbound, Mapping, PayloadFormat};

use crate::pb::mnode as pb;
use crate::{FromStored, ToStored, enumeration, invalid, message};

message!(
    Integration = pb::Integration {
        id,
        name,
        sink,
        owner,
        created_ms,
        disabled_ms,
        revision,
        topics,
        filters,
        is_spread,
        start,
        is_backlog_dropped,
        configuration,
        additional_info,
        inbound,
    }
);
message!(StartOffset = pb::StartOffset { topic, vgroup, version });
enumeration!(SinkType = pb::SinkType { Http, Mqtt, Kafka, Postgresql, Redis, Rabbitmq, Email });
message!(Inbound = pb::Inbound { database, mapping, options, origin_ns, retired_filters, sessions });
message!(Mapping = pb::SourceMapping { stable, table, tags, columns, takes_all_keys, format });
enumeration!(PayloadFormat = pb::MqttFormat { Json, Text, Csv });

impl ToStored<pb::Integration> for Box<Integration> {
    fn to_stored(&self) -> pb::Integration {
        Integration::to_stored(self)
    }
}

impl FromStored<pb::Integration> for Box<Integration> {
    fn from_stored(stored: pb::Integration) -> Result<Self> {
        Integration::from_stored(stored).map(Self::new)
    }
}

crate::required!(Box<Integration> = pb::Integration);

impl ToStored<Vec<u8>> for IntegrationId {
    fn to_stored(&self) -> Vec<u8> {
        self.0.to_vec()
    }
}

impl FromStored<Vec<u8>> for IntegrationId {
    fn from_stored(stored: Vec<u8>) -> Result<Self> {
        stored.try_into().map(Self).map_err(|_| invalid("an integration id must have 16 bytes"))
    }
}

impl ToStored<String> for SecretJson {
    fn to_stored(&self) -> String {
        self.0.clone()
    }
}

impl FromStored<String> for SecretJson {
    fn from_stored(stored: String) -> Result<Self> {
        Ok(Self(stored))
    }
}
