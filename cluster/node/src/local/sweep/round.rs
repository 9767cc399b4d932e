//! One sweep, and the first use of a store. Either can stop after any step.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, try_join_all};
use mnode::SweepToken;
use model::{Clock as _, Code, DnodeId, Error, Result};
use routing::SystemClock;
use store::cold::ObjectName;

use super::census::{Census, Scope};
use super::format::{self, Listing, UnusedSince, stop_key, token_key, unused_key};
use super::plan::{self, LastSweeper, postponed};
use crate::local::tier::marker::MarkedStore;

const PARALLEL_DELETES: usize = 16;
const STOP_TEXT: &[u8] =
    b"Two servers with the same identity have swept these objects: one is a copy of the other.\n\
    Delete this object once only one of them is left.\n";
const RECOVERED_TEXT: &[u8] = b"A server that was made by `tidemark recover` uses these objects.\n\
    Delete this object only if that server is gone for good.\n";

/// The mnode and the nodes, as the mnode's leader sees them.
pub(crate) trait SweepContext: Send + Sync {
    /// Whether this node believes that it leads the mnode.
    fn leads(&self) -> bool;

    /// As [`mnode::Mnode::sweep_token`].
    fn token(&self) -> BoxFuture<'_, Result<SweepToken>>;

    /// As [`mnode::Mnode::replace_sweep_token`].
    fn replace_token(&self, expected: SweepToken, next: SweepToken) -> BoxFuture<'_, Result<()>>;

    /// All nodes, online or not. Current after [`Self::token`].
    fn dnodes(&self) -> Result<Vec<DnodeId>>;

    fn census(&self, dnode: DnodeId, scope: Scope) -> BoxFuture<'_, Result<Census>>;
}

/// What a sweep has found, in objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Swept {
    pub used: usize,
    /// The unused objects that are not due for deletion yet.
    pub unused: usize,
    pub deleted: usize,
    pub deleted_bytes: u64,
}

pub(super) struct Round<'a> {
    pub context: &'a dyn SweepContext,
    pub store: &'a MarkedStore,
    pub store_id: u64,
    pub clock: &'a SystemClock,
    /// How long an object must have been unused.
    pub unused: Duration,
    /// For the next token.
    pub random: u32,
}

/// Stops the sweeps of the other servers whose objects the stubs in `census` name. A recovered server has a new store id,
/// and its old cluster would delete them.
pub(super) async fn stop_other_sweeps(store: &MarkedStore, own_id: u64, census: &Census) -> Result<()> {
    let mut others = BTreeSet::from_iter(census.stubs.iter().map(|(store_id, _)| *store_id));
    others.remove(&own_id);
    for store_id in others {
        store.check_marker(store_id).await?;
        let key = stop_key(store_id);
        if store.inner.length(&key).await?.is_none() {
            store.inner.put(&key, Bytes::from_static(RECOVERED_TEXT)).await?;
        }
    }
    Ok(())
}

impl Round<'_> {
    pub async fn sweep(&self) -> Result<Swept> {
        let own = self.context.token().await?;
        // Before the census, so that each listed object has its upload or its stub there.
        let listed = self.store.inner.list(&ObjectName::key_prefix(self.store_id)).await?;
        let mut listing = Listing::of(self.store_id, listed);
        if !listing.has_marker {
            let is_unused = own == SweepToken::default();
            return if is_unused { Ok(Swept::default()) } else { Err(self.store.no_marker(self.store_id)) };
        }
        // The tokens of another leader's sweeps would look like those of a copy.
        self.check_token(own).await?;
        let token = self.replace_token(own, &mut listing).await?;
        let used = self.names_in_use(token).await?;
        let before = self.read_unused(&listing).await?;
        let unused = plan::unused_since(&listing, &used, &before, self.clock.now_ns());
        if unused != before {
            self.store.inner.put(&unused_key(self.store_id), format::encode(&unused).into()).await?;
        }
        let mut swept = Swept { used: listing.objects.len() - unused.len(), ..Swept::default() };
        let mut keys = Vec::new();
        for (name, parts) in listing.objects {
            match unused.get(&name) {
                Some(since_ns) if self.is_due(*since_ns) => {
                    swept.deleted += 1;
                    swept.deleted_bytes += parts.iter().map(|part| part.bytes).sum::<u64>();
                    keys.extend(parts.into_iter().map(|part| part.key));
                }
                Some(_) => swept.unused += 1,
                None => {}
            }
        }
        self.delete(&keys).await.map(|()| swept)
    }

    /// Writes the marker, unless a node has a stub whose marker is not in this store.
    pub async fn write_marker(&self) -> Result<()> {
        let own = self.context.token().await?;
        if self.store.has_marker(self.store_id).await? {
            return Ok(());
        }
        let is_first = own == SweepToken::default();
        let mut store_ids = BTreeSet::new();
        for census in self.ask(&self.context.dnodes()?, Scope::Names).await {
            match census {
                Ok(census) => store_ids.extend(census.stubs.into_iter().map(|(store_id, _)| store_id)),
                // No store has had the marker, so a silent node has moved no file.
                Err(_) if is_first => {}
                Err(error) => return Err(error),
            }
        }
        for store_id in store_ids {
            self.store.check_marker(store_id).await?;
        }
        self.store.put_marker(self.store_id).await?;
        if !is_first {
            return Ok(());
        }
        match self.context.replace_token(own, plan::next_token(own, self.random)).await {
            // Another upload has asked at the same time.
            Err(error) if error.code() == Code::Conflict => Ok(()),
            outcome => outcome,
        }
    }

    /// Replaces the token in the mnode and then in the store, or stops all sweeps. The store gets each token before the
    /// mnode gets the next, so it is never more than one behind.
    async fn replace_token(&self, own: SweepToken, listing: &mut Listing) -> Result<SweepToken> {
        let last = plan::last_sweeper(own, listing);
        if listing.is_stopped || last == LastSweeper::Other {
            return Err(self.stop(listing).await?);
        }
        if last == LastSweeper::Nobody && listing.unused_bytes.take().is_some() {
            // A copy may have written these times.
            self.store.inner.delete(&unused_key(self.store_id)).await?;
        }
        if last != LastSweeper::This {
            self.put_token(own.current).await?;
            listing.tokens.push(own.current);
        }
        let next = plan::next_token(own, self.random);
        self.context.replace_token(own, next).await?;
        self.put_token(next.current).await?;
        self.delete_tokens(listing).await.map(|()| next)
    }

    /// Writes the stop marker, and returns what to tell the operator. Removes the tokens, so that the first server to sweep
    /// after the operator has deleted the marker may go on.
    async fn stop(&self, listing: &Listing) -> Result<Error> {
        let key = stop_key(self.store_id);
        if !listing.is_stopped {
            self.store.inner.put(&key, Bytes::from_static(STOP_TEXT)).await?;
        }
        self.delete_tokens(listing).await?;
        Ok(Error::text(
            Code::Conflict,
            "a copy of this server also uses or deletes this server's objects in the cold store",
        )
        .hint(format!("stop one of the two for good, and then delete {}/{key}", self.store.url)))
    }

    async fn names_in_use(&self, token: SweepToken) -> Result<BTreeSet<ObjectName>> {
        let dnodes = self.context.dnodes()?;
        let first = self.ask(&dnodes, Scope::Names).await.into_iter().collect::<Result<Vec<_>>>()?;
        let second = self.ask(&dnodes, Scope::Stamp).await.into_iter().collect::<Result<Vec<_>>>()?;
        self.check_token(token).await?;
        if self.context.dnodes()? != dnodes {
            return Err(postponed("a node has joined or left".to_owned()));
        }
        let answers = dnodes.into_iter().zip(first).zip(second);
        plan::names_in_use(&Vec::from_iter(answers.map(|((dnode, first), second)| (dnode, first, second))))
    }

    async fn ask(&self, dnodes: &[DnodeId], scope: Scope) -> Vec<Result<Census>> {
        let mut calls = Vec::new();
        for &dnode in dnodes {
            calls.push(async move {
                let answer = self.context.census(dnode, scope).await;
                answer
                    .map_err(|error| postponed(format!("dnode {dnode} does not answer: {}", error.message())))
            });
        }
        join_all(calls).await
    }

    async fn check_token(&self, expected: SweepToken) -> Result<()> {
        if self.context.token().await? == expected {
            return Ok(());
        }
        Err(postponed("another node has swept meanwhile".to_owned()))
    }

    async fn read_unused(&self, listing: &Listing) -> Result<UnusedSince> {
        let Some(len) = listing.unused_bytes.filter(|len| *len > 0) else { return Ok(UnusedSince::new()) };
        let bytes = self.store.inner.get(&unused_key(self.store_id), 0..len).await?;
        Ok(format::decode(&bytes).unwrap_or_else(|| {
            tracing::warn!(
                "the list of unused objects in the cold store is damaged; their waiting time starts again"
            );
            UnusedSince::new()
        }))
    }

    /// A jump of the clock does not count as waiting.
    fn is_due(&self, since_ns: i64) -> bool {
        let age_ns = self.clock.aging_now_ns(since_ns).saturating_sub(since_ns);
        Duration::from_nanos(age_ns.max(0).cast_unsigned()) >= self.unused
    }

    async fn put_token(&self, token: u64) -> Result<()> {
        self.store.inner.put(&token_key(self.store_id, token), Bytes::from_static(b"\n")).await
    }

    /// The highest goes last, or an earlier one would look like that of a copy.
    async fn delete_tokens(&self, listing: &Listing) -> Result<()> {
        for token in &listing.tokens {
            self.store.inner.delete(&token_key(self.store_id, *token)).await?;
        }
        Ok(())
    }

    async fn delete(&self, keys: &[String]) -> Result<()> {
        for batch in keys.chunks(PARALLEL_DELETES) {
            let deletes = Vec::from_iter(batch.iter().map(|key| self.store.inner.delete(key)));
            try_join_all(deletes).await?;
        }
        Ok(())
    }
}
