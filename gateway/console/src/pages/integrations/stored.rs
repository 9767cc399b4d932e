//! A saved integration in the JSON form of the REST API. The engine has masked its secrets.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use model::integration::{IntegrationId, SinkType};
use model::{Error, Result};
use query::ast::{Show, ShowIntegration, Statement};
use serde_json::Value;

use crate::web::Operator;

pub(super) struct Stored {
    pub id: IntegrationId,
    pub name: String,
    pub sink: SinkType,
    pub entity: Value,
}

impl Stored {
    pub async fn read(operator: &Operator, name: &str) -> Result<Self> {
        let show = Statement::Show(Show::Integration(ShowIntegration::Json(name.to_owned())));
        let rows = operator.rows(show).await?.rows;
        let json = rows.first().map(|row| row.text("json")).unwrap_or_default();
        let entity: Value = serde_json::from_str(json).map_err(Error::internal)?;
        let text = |key: &str| entity.get(key).and_then(Value::as_str).unwrap_or_default();
        Ok(Self {
            id: text("id").parse()?,
            name: text("name").to_owned(),
            sink: text("type").parse()?,
            entity,
        })
    }

    /// Changes with anything that the form shows, so that an outdated form cannot undo another user's change.
    pub fn fingerprint(&self) -> String {
        let mut hasher = DefaultHasher::new();
        (self.id, &self.name, self.entity.get("configuration").map(Value::to_string)).hash(&mut hasher);
        format!("{:x}", hasher.finish())
    }
}
