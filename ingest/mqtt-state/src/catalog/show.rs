//! SHOW MQTT.

use engine::service::Listing;
use engine::{Outcome, Session, StatementContext};
use futures::future::BoxFuture;
use model::Result;
use query::ast::ShowMqtt;

use super::tables::{MQTT, mqtt_devices, mqtt_grants, mqtt_mappings};
use crate::service::MqttState;

impl MqttState {
    /// Runs SHOW MQTT.
    #[inline(never)]
    pub fn show<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        show: ShowMqtt,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            self.require_mqtt_admin(session)?;
            let (metadata, all) = (self.engine.metadata(), Listing::of(MQTT).order_by(&["name"]));
            let (listing, rows) = match show {
                ShowMqtt::Devices { like } => (all.like("name", like), mqtt_devices(metadata.mqtt())?),
                ShowMqtt::Mappings => (all, mqtt_mappings(metadata.mqtt())?),
                ShowMqtt::Sessions { like } => {
                    let listing = all.order_by(&["client_id", "owner_type", "owner"]).like("client_id", like);
                    (listing, self.session_rows().await?)
                }
                ShowMqtt::Grants => {
                    (all.order_by(&["name", "type", "privilege", "filter"]), mqtt_grants(metadata.mqtt())?)
                }
            };
            self.engine.list_from(session, cx, listing, rows).await.map(Outcome::Rows)
        })
    }
}
