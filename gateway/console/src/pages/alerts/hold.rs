//! Silences, pauses and resumes an alert.

use axum::response::Response;
use maud::{Html, html};
use model::Zone;
use model::alert::HoldKind;
use query::ast::{At, HoldEnd, RuleStatement, Statement};
use services::ListedAlert;

use super::form::stored;
use super::layout::Tab;
use crate::pages::rules::change;
use crate::ui::{Section, format};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) const PATH: &str = "/console/alert/hold";
pub(super) const RESUME: &str = "/console/alert/resume";

const TITLE: &str = "Silence or pause";

pub(super) async fn page(operator: Operator) -> Response {
    let content = stored(&operator).await.map(|alert| content(&alert, operator.zone));
    operator.page(Section::Alerts, TITLE, content)
}

fn content(alert: &ListedAlert, zone: Zone) -> Html {
    let is_paused = alert.hold.is_some_and(|hold| hold.kind == HoldKind::Paused);
    let until = alert.hold.and_then(|hold| hold.until_ms).map(|ms| format::time(ms, zone).replace(' ', "T"));
    html! {
        nav.breadcrumb aria-label="Breadcrumb" { a href=(Tab::Alerts.path()) { "Alerts" } " / " (TITLE) }
        h1 { (TITLE) }
        form.card.stack.alert-hold method="post" action=(PATH) {
            h2 { (alert.name) }
            input type="hidden" name="name" value=(alert.name);
            label {
                input type="radio" name="pause" value="false" checked[!is_paused];
                "Silence: raise alarms, but notify nobody"
            }
            label {
                input type="radio" name="pause" value="true" checked[is_paused];
                "Pause: raise and clear no alarms"
            }
            label {
                "Until"
                input type="datetime-local" name="until" value=[until];
                small { "In the time zone " (query::zone_text(zone)) ". Empty means until it is resumed." }
            }
            div data-output {}
            div.actions { button.primary { "Apply" } a.button href=(Tab::Alerts.path()) { "Cancel" } }
        }
    }
}

pub(super) async fn apply(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let (kind, verb) =
        if form.flag("pause")? { (HoldKind::Paused, "Paused") } else { (HoldKind::Silenced, "Silenced") };
    let end =
        form.get("until").map(|time| HoldEnd::Until { time: time.replace('T', " "), at: At::default() });
    let statement = Statement::Rules(RuleStatement::HoldAlert { name: name.to_owned(), kind, end });
    let notice = change(&operator, statement, &format!("{verb} the alert {name}.")).await?;
    Ok(navigate(Some(Tab::Alerts.path()), &notice))
}

pub(super) async fn resume(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let statement = Statement::Rules(RuleStatement::ResumeAlert { name: name.to_owned() });
    Ok(navigate(None, &change(&operator, statement, &format!("Resumed the alert {name}.")).await?))
}
