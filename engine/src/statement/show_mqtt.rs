//! SHOW MQTT.

use model::Result;
use query::ast::ShowMqtt;

use super::listing::Listing;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};
use crate::system::{MQTT, mqtt_devices, mqtt_grants, mqtt_mappings};

impl Engine {
    pub(super) async fn show_mqtt(
        &self,
        session: &Session,
        cx: &StatementContext,
        show: ShowMqtt,
    ) -> Result<Outcome> {
        self.require_mqtt_admin(session)?;
        let (metadata, all) = (self.cache.metadata(), Listing::of(MQTT).order_by(&["name"]));
        let (listing, rows) = match show {
            ShowMqtt::Devices { like } => (all.like("name", like), mqtt_devices(metadata.mqtt())?),
            ShowMqtt::Mappings => (all, mqtt_mappings(metadata.mqtt())?),
            ShowMqtt::Grants => {
                (all.order_by(&["name", "type", "privilege", "filter"]), mqtt_grants(metadata.mqtt())?)
            }
        };
        self.list_from(session, cx, listing, rows).await.map(Outcome::Rows)
    }
}
