//! Logging in and out, and the way to the first page.

use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::header::SET_COOKIE;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use gateway_http::{Gateway, Params, Peer};
use maud::html;
use model::{Code, Error, Origin, Result};

use super::dashboards::LANDING;
use crate::ui::{self, Section};
use crate::web::{CSRF_HEADER, Navigation, Operator, Reply, cookies, fragment, navigate};

const PATH: &str = "/console/login";
/// The body is read before its sender is known, so it is outside the budget for requests.
const BODY_BYTES_MAX: usize = 4_096;

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(ui::HOME, get(home))
        .route(PATH, get(page).post(log_in))
        .route("/console/logout", post(log_out))
}

async fn home(operator: Operator) -> Redirect {
    let navigation = Navigation::of(&operator);
    Redirect::to(if navigation.only_reads() { LANDING } else { navigation.home().path() })
}

async fn page(State(gateway): State<Gateway>, uri: Uri, headers: HeaderMap) -> Response {
    let params = Params::of(&uri);
    let body = html! {
        main.login {
            form.card.stack method="post" action=(ui::href(PATH, &[("next", destination(&params))])) {
                h1.brand { img src="/console/assets/icon.svg" alt="" width="28" height="28"; "Tidemark" }
                label { "User" input name="user" autocomplete="username" autocapitalize="none" autofocus; }
                label { "Password" input name="password" type="password" autocomplete="current-password" required; }
                button.primary { "Log in" }
                div data-output {}
                p.muted {
                    "For an API token, leave the user empty and enter the token as the password."
                    @if gateway.settings.is_loopback {
                        " A new server has the user " code { "root" } " with the password " code { "taosdata" } "."
                    }
                }
            }
        }
    };
    let theme = cookies::read(&headers, "tidemark_theme");
    fragment(ui::document("Log in", theme.as_deref(), &html! {}, &body))
}

/// The page to show after the login. It is always one of the console's own.
fn destination(params: &Params) -> &str {
    // The Overview's address is also that of the console as a whole.
    let next = params.get("next").filter(|path| *path != Section::Overview.path());
    next.filter(|path| path.starts_with("/console/")).unwrap_or(ui::HOME)
}

async fn log_in(
    State(gateway): State<Gateway>,
    Extension(Peer(peer)): Extension<Peer>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    if !headers.contains_key(CSRF_HEADER) {
        let error = Error::with(Code::ForeignOrigin, "the login did not come from the console");
        return Err(error.hint("open /console/login with JavaScript enabled").into());
    }
    let form = read_form(&gateway, body).await?;
    let [user, password] = ["user", "password"].map(|name| form.get(name).unwrap_or_default());
    let token = gateway.engine.log_in(user, password, Origin::Client, Some(peer)).await?;
    let cookie = [(SET_COOKIE, cookies::set_session(&headers, Some(&token))?)];
    Ok((cookie, navigate(Some(destination(&Params::of(&uri))), "")).into_response())
}

async fn read_form(gateway: &Gateway, body: Body) -> Result<Params> {
    let read = tokio::time::timeout(gateway.settings.timeout, to_bytes(body, BODY_BYTES_MAX)).await;
    let bytes = read.map_err(|_| Error::of(Code::RequestTimeout))?.map_err(|_| {
        Error::with(Code::RequestTooLarge, format!("a login has at most {BODY_BYTES_MAX} bytes"))
            .hint("check the user and the password")
    })?;
    Params::of_form(&bytes)
}

async fn log_out(operator: Operator, headers: HeaderMap) -> Reply {
    operator.session.log_out();
    Ok(([(SET_COOKIE, cookies::set_session(&headers, None)?)], navigate(Some(PATH), "")).into_response())
}
