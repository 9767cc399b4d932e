//! The routes of rule chains.

use std::collections::BTreeMap;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Uri};
use axum::routing::{get, post};
use gateway_http::{Gateway, Params};
use model::rules::MAIN;
use model::{Code, Error, Result};
use serde_json::{Value, json};
use services::{ImportOptions, ImportedChain};

use crate::api::{ListQuery, Reply, User, ok, read_entity};

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route("/api/ruleChain", post(save))
        .route("/api/ruleChain/metadata", post(save_metadata))
        .route("/api/ruleChain/testScript", post(test_script))
        .route("/api/ruleChain/{id}", get(show).delete(delete))
        .route("/api/ruleChain/{id}/metadata", get(show_metadata))
        .route("/api/ruleChain/{id}/root", post(set_root))
        .route("/api/ruleChains", get(list))
        .route("/api/ruleChains/export", get(export))
        .route("/api/ruleChains/import", post(import))
}

async fn list(State(gateway): State<Gateway>, User(session): User, uri: Uri) -> Reply {
    let query = ListQuery::parse(&uri, &["createdTime", "name", "root"])?;
    Ok(query.respond(gateway.services.rules.chain_entities(&session)?))
}

async fn show(State(gateway): State<Gateway>, User(session): User, Path(id): Path<String>) -> Reply {
    Ok(ok(&gateway.services.rules.chain_parts(&session, id.parse()?).await?.0))
}

async fn show_metadata(State(gateway): State<Gateway>, User(session): User, Path(id): Path<String>) -> Reply {
    Ok(ok(&gateway.services.rules.chain_parts(&session, id.parse()?).await?.1))
}

async fn save(
    State(gateway): State<Gateway>,
    User(session): User,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    Params::only(&uri, &[])?;
    let entity = read_entity(&gateway, &headers, body).await?;
    let id = gateway.services.rules.save_chain_entity(&session, entity).await?;
    Ok(ok(&gateway.services.rules.chain_parts(&session, id).await?.0))
}

async fn save_metadata(
    State(gateway): State<Gateway>,
    User(session): User,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    // ThingsBoard's clients send `updateRelated`, which has no effect here.
    let params = Params::only(&uri, &["unsupported", "updateRelated"])?;
    // Those clients show no warnings, so a stub must be asked for.
    let is_strict = strictness(&params)?.unwrap_or(true);
    let metadata = read_entity(&gateway, &headers, body).await?;
    let saved = gateway.services.rules.save_chain_metadata(&session, metadata, is_strict).await?;
    let mut metadata = gateway.services.rules.chain_parts(&session, saved.id).await?.1;
    if let Some(members) = metadata.as_object_mut().filter(|_| !saved.warnings.is_empty()) {
        members.insert("warnings".to_owned(), saved.warnings.into());
    }
    Ok(ok(&metadata))
}

async fn set_root(
    State(gateway): State<Gateway>,
    User(session): User,
    Path(id): Path<String>,
    uri: Uri,
) -> Reply {
    let (id, params) = (id.parse()?, Params::only(&uri, &["queue"])?);
    gateway.services.rules.set_root_chain(&session, id, params.get("queue").unwrap_or(MAIN)).await?;
    Ok(ok(&gateway.services.rules.chain_parts(&session, id).await?.0))
}

async fn delete(
    State(gateway): State<Gateway>,
    User(session): User,
    Path(id): Path<String>,
    uri: Uri,
) -> Reply {
    Params::only(&uri, &[])?;
    gateway.services.rules.drop_chain(&session, id.parse()?).await?;
    Ok(ok(&json!({})))
}

async fn export(State(gateway): State<Gateway>, User(session): User, uri: Uri) -> Reply {
    let limit = Params::of(&uri).parse("limit", "a number of chains", |text| text.parse().ok())?;
    let (mut entities, mut metadata) = (Vec::new(), Vec::new());
    for listed in
        gateway.services.rules.chain_entities(&session)?.into_iter().take(limit.unwrap_or(usize::MAX))
    {
        let id = listed.pointer("/id/id").and_then(Value::as_str).unwrap_or_default().parse()?;
        let parts = gateway.services.rules.chain_parts(&session, id).await?;
        entities.push(parts.0);
        metadata.push(parts.1);
    }
    Ok(ok(&json!({ "ruleChains": entities, "metadata": metadata })))
}

async fn import(
    State(gateway): State<Gateway>,
    User(session): User,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let params = Params::only(&uri, &["overwrite", "root", "queue", "unsupported", "link"])?;
    let options = ImportOptions {
        name: None,
        overwrites: params.flag("overwrite")?,
        is_strict: strictness(&params)?.unwrap_or(false),
        links: links(&params)?,
        root_of: params.get("queue").or(params.flag("root")?.then_some(MAIN)).map(str::to_owned),
    };
    // The body holds its share of the request memory until the import has ended.
    let body = gateway_http::read_body(&gateway, &headers, body).await?;
    let file = str::from_utf8(&body).map_err(|cause| {
        Error::with(Code::BadRequest, format!("the body is not UTF-8: {cause}"))
            .hint("send a JSON object in UTF-8")
    })?;
    let file = file.trim_start_matches('\u{feff}').to_owned();
    let describe = |chain: ImportedChain| {
        json!({
            "ruleChainId": {"entityType": "RULE_CHAIN", "id": chain.id.to_string()},
            "ruleChainName": chain.name,
            "updated": chain.is_update,
            "warnings": chain.warnings,
        })
    };
    Ok(ok(&gateway
        .services
        .rules
        .import_chains(&session, file, options)
        .await?
        .into_iter()
        .map(describe)
        .collect()))
}

async fn test_script(
    State(gateway): State<Gateway>,
    User(session): User,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let mut request = read_entity(&gateway, &headers, body).await?;
    // ThingsBoard takes the language as a parameter.
    if let (Some(members), Some(language)) = (request.as_object_mut(), Params::of(&uri).get("scriptLang")) {
        members.insert("scriptLang".to_owned(), language.into());
    }
    let result = gateway.services.rules.test_script(&session, request.to_string()).await?;
    Ok(ok(&serde_json::from_str(&result).map_err(Error::internal)?))
}

fn strictness(params: &Params) -> Result<Option<bool>> {
    let is_strict = |text: &str| matches!(text, "error" | "stub").then_some(text == "error");
    params.parse("unsupported", "error or stub", is_strict)
}

fn links(params: &Params) -> Result<BTreeMap<String, String>> {
    let link = |(_, text): (&str, &str)| {
        let (id, target) = text.split_once('=').ok_or_else(|| {
            Error::with(Code::InvalidParameters, format!("link={text}")).hint("write link=ID=NAME")
        })?;
        Ok((id.to_owned(), target.to_owned()))
    };
    params.pairs().filter(|(name, _)| *name == "link").map(link).collect()
}
