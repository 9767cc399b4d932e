//! The form that resets the offsets of an idle group.

use engine::{GroupStatus, ResetTarget, TopicStatus};
use gateway_http::Params;
use maud::{Html, html};
use model::{Code, Error, Precision, Result, Version, VgroupId, Zone, parse_timestamp};

use super::lag::counted;
use super::links;
use crate::ui::{Tone, notice};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) fn panel(topic: &TopicStatus, group: &GroupStatus) -> Html {
    html! {
        section.card {
            h2 { "Reset offsets" }
            @if topic.may_subscribe {
                (form(group))
            } @else {
                p.muted { "A reset needs SUBSCRIBE on this topic. Ask its owner, " (topic.info.creator) "." }
            }
        }
    }
}

/// `topics.js` replaces `data-confirm` with a question that names the target.
fn form(group: &GroupStatus) -> Html {
    let GroupStatus { topic, name, members, vgroups, .. } = group;
    let question = format!("Reset the offsets of the group {name} on the topic {topic}?");
    html! {
        form.stack #reset method="post" action=(links::RESET) data-confirm=(question) {
            input type="hidden" name="topic" value=(topic);
            input type="hidden" name="name" value=(name);
            div.topic-fields {
                label {
                    "Reset to"
                    select name="to" data-choice {
                        option value="earliest" { "Earliest retained record" }
                        option value="latest" { "Latest" }
                        option value="time" { "A write time" }
                        option value="version" { "A version in one vgroup" }
                    }
                }
                label data-when="time" hidden {
                    "Written at or after"
                    input type="datetime-local" name="time" step="1" required;
                    small { "In the time zone that is shown at the top." }
                }
                label data-when="version" hidden {
                    "Vgroup"
                    select name="vgroup" { @for part in vgroups { option { (part.vgroup.0) } } }
                }
                label data-when="version" hidden {
                    "Next version to read"
                    input name="version" inputmode="numeric" autocomplete="off" required;
                    small { "From the vgroup's log start to its log end." }
                }
            }
            div data-output {}
            div #reset-action data-live {
                @if members.is_empty() {
                    button.danger { "Reset offsets" }
                } @else {
                    (notice(Tone::Neutral, html! {
                        "The group has " (counted(members.len(), "member")) ". Stop its consumers to reset its offsets."
                    }))
                }
            }
        }
    }
}

pub(super) async fn submit(operator: Operator, form: Form) -> Reply {
    let (topic, name) = (form.required("topic")?, form.required("name")?);
    let target = target(&form, operator.zone)?;
    let offsets = operator.engine.reset_offsets(&operator.session, topic, name, target).await?;
    let mut notice = format!("Reset the offsets of {name} in {}.", counted(offsets.len(), "vgroup"));
    if offsets.iter().any(|offset| offset.is_trimmed) {
        notice += " Some earlier records are out of reach, because of retention or a vgroup split.";
    }
    Ok(navigate(None, &notice))
}

fn target(form: &Params, zone: Zone) -> Result<ResetTarget> {
    match form.required("to")? {
        "earliest" => Ok(ResetTarget::Earliest),
        "latest" => Ok(ResetTarget::Latest),
        "time" => {
            let parse = |text: &str| parse_timestamp(text, Precision::Ns, zone);
            field(form, "time", "a time from 1678 to 2261, such as 2026-01-31 12:00:00", parse)
                .map(ResetTarget::Time)
        }
        "version" => {
            let vgroup = field(form, "vgroup", "a vgroup's number", |text| text.trim().parse().ok())?;
            let version = field(form, "version", "a whole number", |text| text.trim().parse().ok())?;
            Ok(ResetTarget::Version(VgroupId(vgroup), Version(version)))
        }
        other => Err(Error::with(Code::InvalidParameters, format_args!("to={other}"))
            .hint("write earliest, latest, time or version")),
    }
}

fn field<T>(form: &Params, name: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T> {
    form.parse(name, expected, parse)?.ok_or_else(|| {
        Error::with(Code::InvalidParameters, format_args!("{name} is missing"))
            .hint(format!("write {expected}"))
    })
}
