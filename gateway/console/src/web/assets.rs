//! Scripts, style sheets and the icon, embedded in the binary.

use axum::Router;
use axum::extract::Path;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use gateway_http::Gateway;

use super::cookies::digest;

macro_rules! assets {
    ($($name:literal,)*) => { &[$(($name, include_str!(concat!("../../assets/", $name))),)*] };
}

const ASSETS: &[(&str, &str)] = assets![
    "alerts.css",
    "alerts.js",
    "chain-editor.css",
    "chain-editor.js",
    "chart-cursor.js",
    "chart.css",
    "chart.js",
    "console.css",
    "console.js",
    "dashboard-editor.js",
    "dashboard-panels.js",
    "dashboard-view.js",
    "dashboards.css",
    "dashboards.js",
    "devices.css",
    "devices.js",
    "dom.js",
    "fields.js",
    "folds.js",
    "forms.js",
    "graph.css",
    "graph.js",
    "icon.svg",
    "integrations.css",
    "integrations.js",
    "live.js",
    "overview.css",
    "query-colours.js",
    "query-completion.js",
    "query-context.js",
    "query-editor.css",
    "query-editor.js",
    "query-history.js",
    "query-result.js",
    "query-saved.js",
    "query-suggestions.js",
    "query-tokens.js",
    "query-tree.js",
    "query.css",
    "query.js",
    "rejected.css",
    "request.js",
    "rules.css",
    "rules.js",
    "series.css",
    "tail-search.js",
    "tail-table.js",
    "topic-tail.js",
    "topics.css",
    "topics.js",
    "upload.css",
    "upload.js",
];

pub(crate) fn routes() -> Router<Gateway> {
    Router::new().route("/console/assets/{name}", get(serve))
}

/// Browsers revalidate an asset on each use, so that an upgrade takes effect at once.
async fn serve(Path(name): Path<String>, headers: HeaderMap) -> Response {
    let Some((_, text)) = ASSETS.iter().find(|(known, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let tag = format!("\"{}\"", digest("asset", text));
    let is_cached = headers.get(IF_NONE_MATCH).is_some_and(|known| *known == tag);
    let caching = [(CACHE_CONTROL, "no-cache".to_owned()), (ETAG, tag)];
    if is_cached {
        return (StatusCode::NOT_MODIFIED, caching).into_response();
    }
    let media_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        _ => "image/svg+xml",
    };
    (caching, [(CONTENT_TYPE, media_type)], *text).into_response()
}
