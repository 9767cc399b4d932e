//! `alarm status filter`: checks the current status of the alarm in a message.

use async_trait::async_trait;
use model::rules::{Alarm, AlarmAction, Message};
use model::{Code, Error, Result};

use super::{Subject, alarm_in, not_an_alarm};
use crate::context::Context;
use crate::node::{Node, Setup};
use crate::output::{Output, VERDICTS};

const KEY: &str = "alarmStatusList";

struct StatusFilter {
    statuses: Vec<String>,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let [active, active_ack, ..] = Alarm::STATUSES;
    let statuses = setup.config.texts(KEY)?.unwrap_or_else(|| vec![active.into(), active_ack.into()]);
    if !statuses.iter().all(|status| Alarm::STATUSES.contains(&status.as_str())) {
        return Err(setup
            .config
            .invalid(KEY, format_args!("may contain only {}", Alarm::STATUSES.join(", "))));
    }
    Ok(Box::new(StatusFilter { statuses }))
}

#[async_trait]
impl Node for StatusFilter {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let (alarm, originator, kind) = alarm_in(&message)?;
        let id = alarm.pointer("/id/id").and_then(|id| id.as_str()?.parse().ok());
        let id = id.ok_or_else(|| not_an_alarm("it has no id"))?;
        let subject = Subject { message: &message, cx, originator, kind };
        let state = subject.call(AlarmAction::Get(id)).await?;
        let state = state.ok_or_else(|| Error::with(Code::AlarmNotExist, format_args!("id={id}")))?;
        let is_listed = self.statuses.iter().any(|status| status == state.alarm.status());
        Ok(Output::verdict(message, is_listed))
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(VERDICTS)
    }

    fn checks_type(&self) -> bool {
        true
    }
}
