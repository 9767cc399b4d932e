//! `gps geofencing filter`: whether the message's position is within a perimeter.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;

use crate::nodes::common::geofence::Geofence;
use crate::output::VERDICTS;
use crate::{Context, Node, Output, Setup};

struct GeofencingFilter(Geofence);

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(GeofencingFilter(Geofence::read(setup.config)?)))
}

#[async_trait]
impl Node for GeofencingFilter {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        let is_inside = self.0.contains(&message)?;
        Ok(Output::verdict(message, is_inside))
    }

    fn is_pure(&self) -> bool {
        true
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(VERDICTS)
    }
}
