//! `script transform`: the script changes the message, or makes several of it.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;

use crate::context::Context;
use crate::node::{Node, Setup};
use crate::output::Output;
use crate::script::{Change, Script};

struct Transform(Script);

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(Transform(super::script(setup)?)))
}

#[async_trait]
impl Node for Transform {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let changes: Vec<Change> = cx.run_script(&self.0, &message).await?;
        Ok(match <[Change; 1]>::try_from(changes) {
            Ok([change]) => Output::success(change.apply(message)),
            Err(changes) => {
                let copy = || Message { id: cx.services.new_id(), ..message.clone() };
                Output::Split(changes.into_iter().map(|change| change.apply(copy())).collect())
            }
        })
    }

    fn is_pure(&self) -> bool {
        true
    }

    fn runs_script(&self) -> bool {
        true
    }
}
