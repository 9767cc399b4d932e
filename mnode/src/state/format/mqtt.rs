//! Maps the MQTT catalog to `base/stored-types/proto/mnode.proto`.

use model::Result;
use stored_types::pb::mnode as pb;
use stored_types::{FromStored, ToStored, enumeration, message, oneof};

use crate::state::{
    MqttAccess, MqttCatalog, MqttChange, MqttDevice, MqttFormat, MqttGrant, MqttGrantee, MqttMapping,
};

message!(
    MqttDevice = pb::MqttDevice { name, token_hash, database, stable, tags, created_ms, is_gateway, gateway }
);
message!(
    MqttMapping = pb::MqttMapping {
        name,
        filter,
        database,
        stable,
        table,
        tags,
        columns,
        format,
        created_ms,
        takes_all_keys,
        options
    }
);
message!(MqttGrant = pb::MqttGrant { access, filter });
enumeration!(MqttFormat = pb::MqttFormat { Json, Text, Csv });
enumeration!(MqttAccess = pb::MqttAccess { Publish, Subscribe });
oneof!(MqttGrantee = pb::MqttGrantee in mqtt_grantee { Device(value), User(value) });
oneof!(MqttChange = pb::MqttChange in mqtt_change {
    CreateDevice { device, if_not_exists },
    SetToken { name, token_hash },
    DropDevice { name, if_exists },
    CreateMapping { mapping, if_not_exists },
    DropMapping { name, if_exists },
    Grant { grantee, grant },
    Revoke { grantee, grant },
    SetGateway { name, is_gateway },
    AddSubDevices { devices },
});

/// An empty catalog is not written. The indexes are rebuilt on reading.
impl ToStored<Option<pb::MqttCatalog>> for MqttCatalog {
    fn to_stored(&self) -> Option<pb::MqttCatalog> {
        let entry = |(grantee, grant): (MqttGrantee, &MqttGrant)| pb::MqttGrantEntry {
            grantee: grantee.to_stored(),
            grant: grant.to_stored(),
        };
        (*self != Self::default()).then(|| pb::MqttCatalog {
            devices: self.devices().map(ToStored::<pb::MqttDevice>::to_stored).collect(),
            mappings: self.mappings().map(ToStored::<pb::MqttMapping>::to_stored).collect(),
            grants: self.grants().map(entry).collect(),
        })
    }
}

impl FromStored<Option<pb::MqttCatalog>> for MqttCatalog {
    fn from_stored(stored: Option<pb::MqttCatalog>) -> Result<Self> {
        let pb::MqttCatalog { devices, mappings, grants } = stored.unwrap_or_default();
        let mut catalog = Self::default();
        for device in devices {
            catalog.put_device(MqttDevice::from_stored(device)?);
        }
        for mapping in mappings {
            catalog.put_mapping(MqttMapping::from_stored(mapping)?);
        }
        for entry in grants {
            catalog.set_grant(
                &MqttGrantee::from_stored(entry.grantee)?,
                &MqttGrant::from_stored(entry.grant)?,
                true,
            );
        }
        Ok(catalog)
    }
}
