//! `script filter`: the script chooses True or False.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;

use crate::context::Context;
use crate::node::{Node, Setup};
use crate::output::{Output, VERDICTS};
use crate::script::Script;

struct Filter(Script);

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(Filter(super::script(setup)?)))
}

#[async_trait]
impl Node for Filter {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let is_true = cx.run_script(&self.0, &message).await?;
        Ok(Output::verdict(message, is_true))
    }

    fn is_pure(&self) -> bool {
        true
    }

    fn runs_script(&self) -> bool {
        true
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(VERDICTS)
    }

    fn checks_type(&self) -> bool {
        self.0.reads_type()
    }
}
