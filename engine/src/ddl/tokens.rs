//! CREATE TOKEN and ALTER TOKEN.

use futures::future::BoxFuture;
use mnode::{TokenOptions, TokenSpec};
use model::{Code, Error, Result};
use query::ast;
use routing::MetadataChange;

use crate::auth::secret;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::Session;

impl Engine {
    /// Returns the secret in one row, or no row if IF NOT EXISTS found the token.
    pub(crate) fn create_token<'a>(
        &'a self,
        session: &'a Session,
        if_not_exists: bool,
        name: String,
        user: String,
        options: ast::TokenOptions,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            check_credential_change(session, &user)?;
            let secret = secret::api_token();
            let hash = secret::hash(&secret);
            let spec = TokenSpec { name, if_not_exists, user, hash: hash.clone(), options: convert(options) };
            self.change_metadata(session, MetadataChange::CreateToken(spec)).await?;
            let created = self.cache.metadata().token_by_hash(&hash).map(|_| secret);
            Outcome::text([("token", created.into_iter().collect())])
        })
    }

    pub(super) fn alter_token<'a>(
        &'a self,
        session: &'a Session,
        name: String,
        options: ast::TokenOptions,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if let Some(token) = self.cache.metadata().tokens().find(|token| token.name == name) {
                check_credential_change(session, &token.user)?;
            }
            self.change_metadata(session, MetadataChange::AlterToken { name, options: convert(options) })
                .await
        })
    }
}

/// Keeps the holder of an API token from gaining access to its user that outlasts the token.
pub(super) fn check_credential_change(session: &Session, user: &str) -> Result<()> {
    if session.uses_api_token() && *session.user == *user {
        return Err(Error::with(Code::NoPrivilege, "an API token cannot change its user's credentials")
            .hint("log in with the password"));
    }
    Ok(())
}

fn convert(options: ast::TokenOptions) -> TokenOptions {
    let ast::TokenOptions { enable, ttl_days, provider, extra_info } = options;
    TokenOptions { enable, ttl_days, provider, extra_info }
}
