//! Nodes that pass a message on unchanged, and whose side effect in ThingsBoard belongs to something outside the chain.

use async_trait::async_trait;
use model::Result;
use model::rules::{Message, POST_ATTRIBUTES, POST_TELEMETRY};

use crate::nodes::common::data::failed;
use crate::{Context, Node, Output, SUCCESS, Setup};

#[derive(PartialEq, Eq)]
enum PassOn {
    DeviceProfile,
    CalculatedFields,
    Synchronization,
}

pub(super) fn device_profile(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    setup.config.ignore(&["persistAlarmRulesState", "fetchAlarmRulesStateOnStart"]);
    Ok(Box::new(PassOn::DeviceProfile))
}

pub(super) fn calculated_fields(_: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(PassOn::CalculatedFields))
}

pub(super) fn synchronization(_: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(PassOn::Synchronization))
}

#[async_trait]
impl Node for PassOn {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        if *self == Self::CalculatedFields && ![POST_TELEMETRY, POST_ATTRIBUTES].contains(&&*message.kind) {
            let kind = &message.kind;
            return Err(failed(format_args!("the message is neither telemetry nor attributes: type={kind}")));
        }
        Ok(Output::success(message))
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(&[SUCCESS])
    }

    fn caveat(&self) -> Option<String> {
        let caveat = match self {
            Self::DeviceProfile => {
                "the alarm rules of device profiles are not run, and every message goes on by Success; \
                 rebuild them with create alarm and clear alarm nodes"
            }
            Self::CalculatedFields => {
                "calculated fields and alarm rules are not run, and the message goes on by Success; \
                 rebuild them with streams or with script and alarm nodes"
            }
            Self::Synchronization => {
                "it has no effect, as in ThingsBoard since 2.5; use a queue with SEQUENTIAL_BY_ORIGINATOR"
            }
        };
        Some(caveat.to_owned())
    }
}
