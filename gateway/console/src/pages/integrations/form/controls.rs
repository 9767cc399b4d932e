//! Renders the fields. `assets/integrations.js` acts on the `data-` attributes.

use maud::{Html, html};
use model::integration::{Direction, SinkType};
use serde_json::Value;

use super::super::Pages;
use super::field::{Field, Group, Kind, MASK, Sink, Texts, multiline, single_line, text_of};
use super::source::{ALERTS, FILTERS, SOURCE, Source, TOPICS};
use crate::ui::{self, Section};

/// A link to the empty form of each type.
pub(in super::super) fn type_links(direction: Direction) -> Html {
    let types: &[SinkType] = if direction == Direction::Sink { &SinkType::ALL } else { &SinkType::SOURCES };
    html! {
        div.integration-types {
            @for &kind in types {
                @let form = Sink::of(direction, kind);
                a.card href=(ui::href(Pages::of(direction).new, &[("type", kind.name())])) {
                    strong { (form.label) } " " span.muted { (form.summary) }
                }
            }
        }
    }
}

/// The controls for `entity`, whose secrets must be masked. `topics` are suggested as sources.
pub(in super::super) fn render(sink: &Sink, entity: &Value, topics: &[&str]) -> Html {
    let form = Controls { sink, entity, texts: sink.texts(entity) };
    let (advanced, basic): (Vec<_>, Vec<_>) = sink.groups.iter().partition(|group| group.is_advanced);
    html! {
        section.card {
            @if sink.direction == Direction::Sink { h2 { "Name and source" } (general(entity, topics)) } @else {
                div.integration-fields { (name_field(entity)) (start_flag(entity)) }
            }
        }
        @for group in basic { section.card { h2 { (group.title) } (form.group(group)) } }
        details.card.integration-advanced {
            summary { strong { "Advanced" } span.muted { " Delivery, limits and timeouts" } }
            p.muted { "An empty field has the default that it shows, unless the executor's settings change that." }
            @for group in advanced { section { h2 { (group.title) } (form.group(group)) } }
        }
    }
}

fn name_field(entity: &Value) -> Html {
    html! { label { span { "Name" } input name="name" value=[entity.get("name").and_then(Value::as_str)] required; } }
}

fn start_flag(entity: &Value) -> Html {
    html! {
        @if entity.get("id").is_none() {
            div.flag { label { input type="checkbox" name="enabled" value="true" checked; "Start at once" } }
        }
    }
}

fn general(entity: &Value, topics: &[&str]) -> Html {
    let source = Source::of(entity);
    html! {
        div.integration-fields {
            (name_field(entity))
            label {
                "Source"
                select name=(SOURCE) {
                    option value=(TOPICS) { "Topics" }
                    option value=(FILTERS) selected[source.is_mqtt] { "MQTT messages" }
                    option value=(ALERTS) selected[source.is_alerts] { "Alerts" }
                }
            }
            (start_flag(entity))
            (source_list(&source, TOPICS, ["Topics", "Topic", "topic"], html! {
                @if topics.is_empty() {
                    "You have no topics. " a href=(Section::Topics.path()) { "Create one" } ", or ask for SUBSCRIBE."
                } @else { "Type to search your topics." }
            }))
            (source_list(&source, FILTERS, ["MQTT filters", "Filter", "filter"], html! {
                "Such as plant/+/power or plant/#. They match messages that this server's listener receives."
            }))
            p.wide.muted data-when=(SOURCE) data-is=(ALERTS) hidden[!source.is_alerts] {
                "It forwards the alarms of the alerts that notify it."
            }
            datalist id=(TOPICS) { @for topic in topics { option value=(topic) {} } }
        }
    }
}

fn source_list(source: &Source<'_>, key: &str, [title, label, noun]: [&str; 3], help: Html) -> Html {
    let is_chosen = source.key() == key;
    let row = |name: &str| {
        html! {
            div.row {
                input name=(key) value=(single_line(name)) aria-label=(label) list=[(key == TOPICS).then_some(TOPICS)];
                (remove_button(noun))
            }
        }
    };
    html! {
        fieldset.wide data-path={ "configuration." (key) } data-when=(SOURCE) data-is=(key) hidden[!is_chosen] {
            legend { (title) }
            @if is_chosen && !source.names.is_empty() { @for name in &source.names { (row(name)) } } @else { (row("")) }
            (list_end(noun, &row(""), &help))
        }
    }
}

fn remove_button(noun: &str) -> Html {
    html! { button.quiet type="button" data-remove aria-label={ "Remove this " (noun) } { "Remove" } }
}

fn list_end(noun: &str, blank_row: &Html, help: &Html) -> Html {
    html! {
        template { (blank_row) }
        div.actions { button type="button" data-add { "Add " (noun) } small.muted { (help) } }
    }
}

struct Controls<'a> {
    sink: &'a Sink,
    entity: &'a Value,
    texts: Texts,
}

impl Controls<'_> {
    fn group(&self, group: &Group) -> Html {
        html! {
            div.integration-fields {
                @for field in group.fields() {
                    div.wide[is_wide(field.kind)]
                        .flag[field.kind == Kind::Flag]
                        data-path=(field.name())
                        data-when=[field.condition.map(|condition| condition.name)]
                        data-is=[field.condition.map(|condition| condition.values.join(" "))]
                        hidden[!field.applies(&self.texts)] { (self.field(field)) }
                }
            }
        }
    }

    fn field(&self, field: &Field) -> Html {
        let (name, text) = (field.name(), field.text(self.entity));
        let help_id = format!("{name}-help");
        let help = match field.kind {
            Kind::Choice(_) => field.help,
            _ if text == MASK => "Stored and hidden. Type to replace it, or clear it to remove it.",
            _ if text.contains(MASK) => "*** stands for a stored secret. Leave it to keep the secret.",
            _ => field.help,
        };
        // A browser would not submit the form while a hidden field is required.
        let is_required = field.condition.is_none() && field.needs_value(self.entity);
        let control = match field.kind {
            Kind::Pairs(noun) | Kind::Templates(noun) => return self.pairs(field, noun),
            Kind::Flag => html! {
                input type="checkbox" name=(name) value="true" checked[!text.is_empty()] aria-describedby=(help_id);
            },
            Kind::Choice(choices) => html! {
                select name=(name) aria-describedby=(help_id) { (options(choices, &text)) }
            },
            // The HTML parser drops the first line break.
            Kind::TextArea | Kind::Lines => html! {
                textarea name=(name) rows="2" placeholder=(field.default) required[is_required]
                    aria-describedby=(help_id) { "\n" (text) }
            },
            Kind::Password => html! {
                input type="password" name=(name) value=(text) autocomplete="new-password" aria-describedby=(help_id);
            },
            Kind::Text | Kind::LongText | Kind::Integer => html! {
                input name=(name) value=(text) placeholder=(field.default) required[is_required]
                    inputmode=[(field.kind == Kind::Integer).then_some("numeric")] aria-describedby=(help_id);
            },
        };
        html! {
            label {
                @if field.kind == Kind::Flag { (control) (field.label) } @else { span { (field.label) } (control) }
            }
            small.muted id=(help_id) { (help) }
        }
    }

    /// A value is a `textarea`, because it can be a PEM text.
    fn pairs(&self, field: &Field, noun: &str) -> Html {
        let list = field.name();
        let row = |name: &str, value: &str| {
            html! {
                div.row {
                    input name={ (list) ":name" } value=(single_line(name)) placeholder="Name"
                        aria-label={ "Name of the " (noun) };
                    textarea name={ (list) ":value" } rows="1" placeholder="Value"
                        aria-label={ "Value of the " (noun) } { "\n" (multiline(value)) }
                    (remove_button(noun))
                }
            }
        };
        html! {
            fieldset {
                legend { (field.label) }
                @for (name, value) in self.sink.pairs(field, self.entity) { (row(name, &text_of(value))) }
                (list_end(noun, &row("", ""), &html! { (field.help) }))
            }
        }
    }
}

const fn is_wide(kind: Kind) -> bool {
    matches!(kind, Kind::LongText | Kind::TextArea | Kind::Lines | Kind::Pairs(_) | Kind::Templates(_))
}

/// A stored value that is not among the choices becomes one, so that it can be kept.
fn options(choices: &[(&str, &str)], text: &str) -> Html {
    html! {
        @for (value, label) in choices { option value=(value) selected[*value == text] { (label) } }
        @if !text.is_empty() && choices.iter().all(|(value, _)| *value != text) {
            option value=(text) selected { @if text == MASK { "Stored and hidden" } @else { (text) } }
        }
    }
}
