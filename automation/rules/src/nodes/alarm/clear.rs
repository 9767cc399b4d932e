//! `clear alarm`: clears the active alarm of a type.

use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::rules::{AlarmAction, Message};

use super::{Goal, Subject, details, details_script, output, type_template};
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
        let clear = async {
            let Some(current) = subject.call(AlarmAction::Current).await? else { return Ok(None) };
            let details = Some(details(cx, &self.details, &message, Some(&current.alarm)).await?);
            let state = subject.call(AlarmAction::Clear { details }).await?;
            Ok(state.map(|state| ("Cleared".into(), state.alarm)))
        };
        let changed = subject.change_once(Goal::Cleared, clear).await?;
        Ok(output(message, changed))
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(&["Cleared", "False"])
    }

    fn changes_alarms(&self) -> bool {
        true
    }
}
