//! `create alarm`: creates an alarm, or updates the active one.

use std::sync::Arc;

use async_trait::async_trait;
use model::rules::{AlarmAction, Message, Severity};
use model::{Code, Error, Result};
use serde_json::Value;

use super::{Goal, Subject, TYPE_KEY, alarm_in, details, details_script, output, type_template};
use crate::context::Context;
use crate::node::{Node, Setup};
use crate::output::Output;
use crate::script::Script;
use crate::template::Template;

const SEVERITY_KEY: &str = "severity";
const SEVERITIES: &str = "CRITICAL, MAJOR, MINOR, WARNING or INDETERMINATE";

struct CreateAlarm {
    /// The type and the severity. `None` if the message is the alarm.
    templates: Option<(Template, Template)>,
    /// `None` if the details are those in the message.
    details: Option<Script>,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let is_from_message = setup.config.boolean("useMessageAlarmData")?.unwrap_or(false);
    let overwrites = setup.config.boolean("overwriteAlarmDetails")?.unwrap_or(false);
    let is_dynamic = setup.config.boolean("dynamicSeverity")?.unwrap_or(false);
    let mut node = CreateAlarm { templates: None, details: None };
    if !is_from_message {
        let severity = setup.config.text(SEVERITY_KEY)?.unwrap_or_else(|| Severity::Critical.name().into());
        let template = Template::of_field(setup.config, SEVERITY_KEY, &severity)?;
        if !(is_dynamic && template.has_placeholders()) && Severity::named(&severity).is_none() {
            let problem = format!("must be {SEVERITIES}, or a template if dynamicSeverity is true");
            return Err(setup.config.invalid(SEVERITY_KEY, problem));
        }
        node.templates = Some((type_template(setup)?, template));
    }
    if !is_from_message || overwrites {
        node.details = Some(details_script(setup)?);
    }
    setup.config.ignore(&[
        TYPE_KEY,
        SEVERITY_KEY,
        "scriptLang",
        "alarmDetailsBuildJs",
        "alarmDetailsBuildTbel",
    ]);
    // There are no relations between entities to propagate along.
    setup.config.ignore(&["propagate", "propagateToOwner", "propagateToTenant", "relationTypes"]);
    Ok(Box::new(node))
}

#[async_trait]
impl Node for CreateAlarm {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let (given, originator, kind) = match &self.templates {
            Some((kind, _)) => (Value::Null, Arc::clone(&message.originator), kind.render(&message)?),
            None => alarm_in(&message)?,
        };
        if kind.is_empty() {
            let error = Error::with(Code::NodeFailed, format_args!("{TYPE_KEY} is empty for this message"));
            return Err(error.hint("correct the template, or filter such messages out before this node"));
        }
        let subject = Subject { message: &message, cx, originator, kind };
        if subject.is_own_event() {
            return Ok(Output::verdict(message, false));
        }
        let severity = match &self.templates {
            Some((_, severity)) => Severity::named(&severity.render(&message)?),
            None => given.get(SEVERITY_KEY).and_then(Value::as_str).and_then(Severity::named),
        };
        let severity = severity.ok_or_else(|| {
            Error::with(Code::NodeFailed, format_args!("the severity in the message is not {SEVERITIES}"))
        })?;
        let start_ms = given.get("startTs").and_then(Value::as_i64).filter(|ms| *ms > 0);
        let start_ms = start_ms.unwrap_or_else(|| message.event_ns().div_euclid(1_000_000));

        let raise = async {
            let details = match &self.details {
                Some(script) => {
                    let active = subject.call(AlarmAction::Current).await?.map(|state| state.alarm);
                    let active = active.filter(|alarm| alarm.clear_ms.is_none());
                    details(cx, script, &message, active.as_ref()).await?
                }
                None => given.get("details").unwrap_or(&Value::Null).to_string(),
            };
            let state = subject.call(AlarmAction::Raise { severity, start_ms, details }).await?;
            let state =
                state.ok_or_else(|| Error::with(Code::Conflict, "the table of alarms was dropped"))?;
            Ok(Some((if state.is_new { "Created" } else { "Updated" }.into(), state.alarm)))
        };
        let changed = subject.change_once(Goal::Active, raise).await?;
        Ok(output(message, changed))
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(&["Created", "Updated", "False"])
    }

    fn changes_alarms(&self) -> bool {
        true
    }
}
