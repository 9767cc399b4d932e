//! `split array`: makes one message of each element.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;
use serde_json::Value;

use crate::nodes::common::data::{self, failed};
use crate::{Context, Node, Output, Setup};

const ELEMENTS_MAX: usize = 10_000;

struct SplitArray;

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    setup.config.ignore(&["version"]);
    Ok(Box::new(SplitArray))
}

#[async_trait]
impl Node for SplitArray {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let Value::Array(elements) = data::parse(&message)? else {
            return Err(failed("the data is not a JSON array"));
        };
        if elements.len() > ELEMENTS_MAX {
            return Err(failed(format_args!(
                "the array is too long: elements={} max={ELEMENTS_MAX}",
                elements.len()
            )));
        }
        let part = |element: &Value| {
            Message { id: cx.services.new_id(), ..message.clone() }.with_data(element.to_string())
        };
        Ok(if elements.is_empty() {
            Output::Done
        } else {
            Output::Split(elements.iter().map(part).collect())
        })
    }

    fn is_pure(&self) -> bool {
        true
    }
}
