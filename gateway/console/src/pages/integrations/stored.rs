//! A saved integration or source in the JSON form of the REST API. The engine has masked its secrets.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use model::integration::{Direction, IntegrationId, SinkType};
use model::{Error, Result};
use query::ast::{Show, ShowIntegration, ShowSource, Statement};
use serde_json::Value;

use super::Pages;
use super::form::Sink;
use crate::ui;
use crate::web::Operator;

pub(super) struct Stored {
    pub id: IntegrationId,
    pub name: String,
    pub direction: Direction,
    pub sink: SinkType,
    pub entity: Value,
}

impl Stored {
    pub async fn read(operator: &Operator, direction: Direction, name: &str) -> Result<Self> {
        let show = match direction {
            Direction::Sink => ShowIntegration::Json(name.to_owned()),
            Direction::Source => ShowIntegration::Source(ShowSource::Json(name.to_owned())),
        };
        let rows = operator.rows(Statement::Show(Show::Integration(show))).await?.rows;
        let json = rows.first().map(|row| row.text("json")).unwrap_or_default();
        let entity: Value = serde_json::from_str(json).map_err(Error::internal)?;
        let text = |key: &str| entity.get(key).and_then(Value::as_str).unwrap_or_default();
        Ok(Self {
            id: text("id").parse()?,
            name: text("name").to_owned(),
            direction,
            sink: text("type").parse()?,
            entity,
        })
    }

    pub const fn form(&self) -> &'static Sink {
        Sink::of(self.direction, self.sink)
    }

    /// The address of its page, with more parameters.
    pub fn href(&self, params: &[(&str, &str)]) -> String {
        ui::href(Pages::of(self.direction).detail, &[&[("name", self.name.as_str())][..], params].concat())
    }

    /// Changes with anything that the form shows, so that an outdated form cannot undo another user's change.
    pub fn fingerprint(&self) -> String {
        let mut hasher = DefaultHasher::new();
        (self.id, &self.name, Value::from(self.form().settings(&self.entity)).to_string()).hash(&mut hasher);
        format!("{:x}", hasher.finish())
    }
}
