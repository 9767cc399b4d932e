//! `switch`: the script chooses the relations.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;

use crate::context::Context;
use crate::node::{Node, Setup};
use crate::output::Output;
use crate::script::{Relations, Script};

struct Switch(Script);

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(Switch(super::script(setup)?)))
}

#[async_trait]
impl Node for Switch {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let Relations(relations) = cx.run_script(&self.0, &message).await?;
        Ok(if relations.is_empty() { Output::Done } else { Output::Switch(message, relations) })
    }

    fn is_pure(&self) -> bool {
        true
    }

    fn runs_script(&self) -> bool {
        true
    }

    fn checks_type(&self) -> bool {
        self.0.reads_type()
    }
}
