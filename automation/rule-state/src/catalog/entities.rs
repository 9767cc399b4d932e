//! Queues and rule chains in the JSON shapes of ThingsBoard's REST API.

use std::sync::Arc;

use engine::Session;
use futures::future::BoxFuture;
use model::rules::{Chain, ChainLevel, MAIN, Queue, RuleCatalog, Uuid};
use model::{Code, Error, Result};
use serde_json::{Value, json};

use super::{ImportOptions, ImportedChain, Object, to_properties};
use crate::service::RuleState;

impl RuleState {
    /// All queues, in order of creation.
    ///
    /// # Errors
    /// If the user lacks CREATE INTEGRATION.
    pub fn queue_entities(&self, session: &Session) -> Result<Vec<Value>> {
        session.check_open()?;
        self.engine.require_create_integration(session)?;
        Ok(self.engine.metadata().rules().queues.iter().map(|queue| queue_entity(queue)).collect())
    }

    /// Creates a queue, or changes the one that `entity` has the id of. Returns the saved queue.
    ///
    /// # Errors
    /// If it is invalid, or the user is not a super user.
    #[inline(never)]
    pub fn save_queue<'a>(&'a self, session: &'a Session, entity: Value) -> BoxFuture<'a, Result<Value>> {
        Box::pin(async move {
            self.require_rule_admin(session)?;
            let mut properties = into_object(entity, Code::QueueConfig)?;
            let (id, name) = (take_id(&mut properties, "id")?, properties.remove("name"));
            properties
                .retain(|key, _| !["createdTime", "tenantId", "additionalInfo"].contains(&key.as_str()));
            let name = match (id.map(|id| self.queue_by_id(id)).transpose()?, name) {
                (None, Some(Value::String(name))) => {
                    self.create_queue(session, name.clone(), properties, false).await.map(|_| name)?
                }
                (None, _) => return Err(Error::with(Code::QueueConfig, "name is required")),
                (Some(queue), Some(name)) if name != queue.name => {
                    return Err(
                        Error::with(Code::QueueConfig, "name cannot be changed").hint("create another queue")
                    );
                }
                (Some(queue), _) => self
                    .set_queue_properties(session, &queue, properties)
                    .await
                    .map(|()| queue.name.clone())?,
            };
            self.administered_queue(session, &name).map(|queue| queue_entity(&queue))
        })
    }

    /// Drops a queue once its log is processed. Returns a note if rows of bound topics were not.
    ///
    /// # Errors
    /// If it is missing or Main, its log does not drain, or the user is not a super user.
    #[inline(never)]
    pub fn delete_queue<'a>(
        &'a self,
        session: &'a Session,
        id: Uuid,
    ) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            self.require_rule_admin(session)?;
            self.drop_queue(session, &*self.queue_by_id(id)?).await
        })
    }

    fn queue_by_id(&self, id: Uuid) -> Result<Arc<Queue>> {
        self.engine.metadata().rules().queues.iter().find(|queue| queue.id == id).cloned().ok_or_else(|| {
            Error::text(Code::RuleNotExist, format!("queue id={id} does not exist"))
                .hint("GET /api/queues lists them")
        })
    }

    /// The id, name, creation time and root flag of the user's chains, in order of creation.
    ///
    /// # Errors
    /// If the session has ended.
    pub fn chain_entities(&self, session: &Session) -> Result<Vec<Value>> {
        session.check_open()?;
        let catalog = self.own_catalog(session);
        Ok(catalog.chains.iter().map(|chain| chain_entity(Object::new(), chain, &catalog)).collect())
    }

    /// A chain's entity and its metadata, which has the nodes. Secrets are masked.
    ///
    /// # Errors
    /// If it is missing or another user's.
    #[inline(never)]
    pub fn chain_parts<'a>(
        &'a self,
        session: &'a Session,
        id: Uuid,
    ) -> BoxFuture<'a, Result<(Value, Value)>> {
        Box::pin(async move {
            let chain = self.own_chain_by_id(session, id)?;
            let (entity, mut metadata) = self.exported_parts(&chain).await?;
            metadata.insert("ruleChainId".to_owned(), chain_id(id));
            Ok((chain_entity(entity, &chain, self.engine.metadata().rules()), metadata.into()))
        })
    }

    /// Creates a chain without nodes, or changes the one that `entity` has the id of. Returns its id.
    ///
    /// # Errors
    /// As [`Self::import_chains`].
    #[inline(never)]
    pub fn save_chain_entity<'a>(
        &'a self,
        session: &'a Session,
        entity: Value,
    ) -> BoxFuture<'a, Result<Uuid>> {
        Box::pin(async move {
            let mut entity = into_object(entity, Code::ChainFile)?;
            let id = take_id(&mut entity, "id")?;
            entity.retain(|key, _| !["createdTime", "root"].contains(&key.as_str()));
            let (mut catalog, mut options) = (self.own_catalog(session), ImportOptions::default());
            let mut metadata = json!({"nodes": []});
            let mut level = ChainLevel::Current;
            if let Some(id) = id {
                let stored = self.own_chain_by_id(session, id)?;
                metadata = self.exported_parts(&stored).await?.1.into();
                // An import replaces the chain with its name, so the chain gets its new name first.
                let name = entity.get("name").and_then(Value::as_str).unwrap_or_default();
                catalog.chains.retain(|chain| chain.id != id);
                catalog.chains.insert(0, Arc::new(Chain { name: name.to_owned(), ..Chain::clone(&stored) }));
                // The nodes stay as they are, including any stubs.
                options.overwrites = true;
                level = stored.level();
            }
            let file = json!({"ruleChain": entity, "metadata": metadata}).to_string();
            let saved = self.import_into(session, catalog, file, options, level).await?;
            saved.first().map(|chain| chain.id).ok_or_else(|| Error::internal("the import saved no chain"))
        })
    }

    /// Replaces the nodes of the chain `ruleChainId`.
    ///
    /// # Errors
    /// As [`Self::import_chains`].
    #[inline(never)]
    pub fn save_chain_metadata<'a>(
        &'a self,
        session: &'a Session,
        metadata: Value,
        is_strict: bool,
    ) -> BoxFuture<'a, Result<ImportedChain>> {
        Box::pin(async move {
            let mut metadata = into_object(metadata, Code::ChainFile)?;
            let id = take_id(&mut metadata, "ruleChainId")?;
            let id = id.ok_or_else(|| Error::with(Code::ChainFile, "ruleChainId is required"))?;
            // A client may send back the response to its last change.
            metadata.remove("warnings");
            let stored = self.own_chain_by_id(session, id)?;
            let file =
                json!({"ruleChain": self.exported_parts(&stored).await?.0, "metadata": metadata}).to_string();
            let options = ImportOptions { overwrites: true, is_strict, ..ImportOptions::default() };
            let saved = self.import_chains(session, file, options).await?.pop();
            saved.ok_or_else(|| Error::internal("the import saved no chain"))
        })
    }

    async fn exported_parts(&self, chain: &Arc<Chain>) -> Result<(Object, Object)> {
        let file = self.export_chain(Arc::clone(chain)).await?;
        let mut file: Object = serde_json::from_str(&file).map_err(Error::internal)?;
        let mut part = |key| into_object(file.remove(key).unwrap_or_default(), Code::Damaged);
        Ok((part("ruleChain")?, part("metadata")?))
    }
}

fn queue_entity(queue: &Queue) -> Value {
    let mut entity = to_properties(&queue.settings);
    entity.extend([
        ("id".to_owned(), json!({"entityType": "QUEUE", "id": queue.id.to_string()})),
        ("createdTime".to_owned(), queue.created_ms.into()),
        ("name".to_owned(), queue.name.as_str().into()),
    ]);
    entity.into()
}

/// Adds what the catalog knows to `entity`.
fn chain_entity(mut entity: Object, chain: &Chain, catalog: &RuleCatalog) -> Value {
    let is_root = catalog.queue(MAIN).is_some_and(|main| main.root == Some(chain.id));
    entity.extend([
        ("id".to_owned(), chain_id(chain.id)),
        ("createdTime".to_owned(), chain.created_ms.into()),
        ("name".to_owned(), chain.name.as_str().into()),
        ("type".to_owned(), "CORE".into()),
        ("root".to_owned(), is_root.into()),
    ]);
    entity.into()
}

fn chain_id(id: Uuid) -> Value {
    json!({"entityType": "RULE_CHAIN", "id": id.to_string()})
}

fn into_object(value: Value, code: Code) -> Result<Object> {
    match value {
        Value::Object(members) => Ok(members),
        _ => Err(Error::with(code, "a JSON object is required")),
    }
}

/// Removes an id, which is a string or an object with the member `id`.
fn take_id(entity: &mut Object, key: &str) -> Result<Option<Uuid>> {
    let Some(value) = entity.remove(key).filter(|value| !value.is_null()) else { return Ok(None) };
    let id = value.get("id").unwrap_or(&value).as_str().and_then(|text| text.parse().ok());
    id.map(Some).ok_or_else(|| Error::with(Code::InvalidParameters, format_args!("{key} is not a UUID")))
}
