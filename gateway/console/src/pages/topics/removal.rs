//! Drops topics and consumer groups.

use engine::{GroupStatus, Outcome};
use maud::{Html, ToHtml as _};
use model::{Code, Result};
use query::ast::Statement;

use super::lag::counted;
use super::links;
use super::state::Judged;
use crate::ui::{Action, Section};
use crate::web::{Form, Operator, Reply, navigate};

const NAMED_GROUPS_MAX: usize = 10;

/// The button uses FORCE only if its question names consumers, so one that subscribes later makes the drop fail.
pub(super) fn topic_button(name: &str, groups: &[Judged]) -> Html {
    let members = groups.iter().map(|of| of.group.members.len()).sum();
    let mut question = format!("Drop the topic {name}? The database keeps its rows.");
    if !groups.is_empty() {
        let names = Vec::from_iter(groups.iter().take(NAMED_GROUPS_MAX).map(|of| of.group.name.as_str()));
        let more = if groups.len() > names.len() { ", …" } else { "" };
        let count = counted(groups.len(), "consumer group");
        question += &format!(" This deletes the committed offsets of {count}: {}{more}.", names.join(", "));
    }
    button("topic", links::DROP_TOPIC, &[("name", name)], question, members)
}

pub(super) fn group_button(group: &GroupStatus) -> Html {
    let GroupStatus { topic, name, members, .. } = group;
    let question = format!(
        "Drop the group {name} on the topic {topic}? This deletes its committed offsets, so its next consumer starts \
         at its auto.offset.reset."
    );
    button("group", links::DROP_GROUP, &[("topic", topic), ("name", name)], question, members.len())
}

fn button(noun: &str, path: &str, fields: &[(&str, &str)], mut question: String, members: usize) -> Html {
    let mut fields = fields.to_vec();
    let mut label = format!("Drop {noun}");
    if members > 0 {
        fields.push(("force", "true"));
        label = format!("Force drop {noun}");
        let count = counted(members, "running consumer");
        question += &format!(" It also removes {count}, from all subscribed topics.");
    }
    Action { label: &label, path, fields: &fields, confirm: Some(&question) }.to_html()
}

pub(super) async fn drop_topic(operator: Operator, form: Form) -> Reply {
    let (name, force) = (form.required("name")?, form.flag("force")?);
    let outcome = operator.execute(Statement::DropTopic { if_exists: false, force, name: name.to_owned() });
    let notice = notice(outcome.await, format!("Dropped the topic {name}."))?;
    Ok(navigate(Some(Section::Topics.path()), &notice))
}

pub(super) async fn drop_group(operator: Operator, form: Form) -> Reply {
    let (topic, name, force) = (form.required("topic")?, form.required("name")?, form.flag("force")?);
    let outcome = operator.execute(Statement::DropConsumerGroup {
        if_exists: false,
        force,
        group: name.to_owned(),
        topic: topic.to_owned(),
    });
    let notice = notice(outcome.await, format!("Dropped the group {name}."))?;
    Ok(navigate(Some(&links::topic(topic)), &notice))
}

/// Adds the engine's note on what the statement affected.
fn notice(outcome: Result<Outcome>, done: String) -> Result<String> {
    match outcome {
        Ok(Outcome::Noted(note)) => Ok(format!("{done} Note: {note}")),
        Ok(_) => Ok(done),
        Err(error)
            if matches!(error.code(), Code::TopicInUse | Code::GroupInUse)
                && error.help() == error.code().help() =>
        {
            Err(error.hint("close its consumers, or reload the page to drop it by force"))
        }
        Err(error) => Err(error),
    }
}
