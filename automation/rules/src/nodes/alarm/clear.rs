//! `clear alarm`: clears the active alarm of a type.

use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::rules::{AlarmAction, Message};

use super::{FLAGS, Subject, details, details_script, output, type_template};
use crate::context::Context;
use crate::node::{Node, Setup};
use crate::output::Output;
use crate::script::Script;
use crate::template::Template;

struct ClearAlarm {
    kind: Template,
    details: Script,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(ClearAlarm { kind: type_template(setup)?, details: details_script(setup)? }))
}

#[async_trait]
impl Node for ClearAlarm {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let (originator, kind) = (Arc::clone(&message.originator), self.kind.render(&message)?);
        let subject = Subject { message: &message, cx, originator, kind };
        if subject.is_own_event() {
            return Ok(Output::verdict(message, false));
        }
        let _lock = subject.lock().await;
        let Some(current) = subject.call(AlarmAction::Current).await? else {
            return Ok(Output::verdict(message, false));
        };
        let details = Some(details(cx, &self.details, &message, Some(&current.alarm)).await?);
        let [.., cleared] = FLAGS;
        Ok(match subject.call(AlarmAction::Clear { details }).await? {
            Some(state) => output(message, &state.alarm, cleared, "Cleared"),
            None => Output::verdict(message, false),
        })
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(&["Cleared", "False"])
    }

    fn changes_alarms(&self) -> bool {
        true
    }
}
