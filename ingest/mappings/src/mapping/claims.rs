//! Keeps different values from sharing a table through its name.
//!
//! `m_${a}_${b}` gives `m_x_y_z` both for `x_y`, `z` and for `x`, `y_z`. The first of them creates that table, with a hash
//! of its values as the comment. Creation is atomic, so all nodes agree. Any other gets the name with its own hash appended.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher as _;

use engine::Engine;
use engine::service::{Fit, TableTaker};
use futures::future::BoxFuture;
use ingest::identity::Choice;
use ingest::messages::Rejections;
use model::{Result, TableInfo, TableKind, Value};
use parking_lot::Mutex;
use ring::digest::{Context, SHA256};
use row_writer::Bound;
use vnode::{CreateTable, CreateTableKind, TableDdl};

use super::Mapping;
use super::template::{Missing, Piece, Scope};

const COMMENT_PREFIX: &str = "MQTT mapping ";
/// After this, a name is looked up again, because its table may have been dropped.
const SETTLED_NS: u64 = 60_000_000_000;
const SETTLED_MAX: usize = 100_000;

/// The ambiguous names of a message that this node has not settled, by the name with the hash. Their series have that one.
#[derive(Default)]
pub struct Claims(BTreeMap<String, Claim>);

struct Claim {
    name: String,
    /// The offset behind each piece of the template.
    ends: Vec<usize>,
    hash: String,
    time_ns: i64,
}

/// The ambiguous names that were looked up, by a keyed hash of the name and its ends.
#[derive(Default)]
pub(super) struct SettledNames(Mutex<HashMap<u64, Settled>>);

#[derive(Clone, Copy)]
struct Settled {
    has_plain_name: bool,
    time_ns: i64,
}

impl Claims {
    /// Whether no name needs to be settled.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The name that the table of a series gets unless other values have taken it.
    #[must_use]
    pub fn plain_name<'a>(&'a self, table: &'a str) -> &'a str {
        self.0.get(table).map_or(table, |claim| &claim.name)
    }
}

impl SettledNames {
    fn has_plain_name(&self, name: &str, ends: &[usize], now_ns: i64) -> Option<bool> {
        let names = self.0.lock();
        let settled = names.get(&names.hasher().hash_one((name, ends)))?;
        (settled.time_ns.abs_diff(now_ns) < SETTLED_NS).then_some(settled.has_plain_name)
    }

    fn insert(&self, claim: &Claim, has_plain_name: bool) {
        let mut names = self.0.lock();
        if names.len() >= SETTLED_MAX {
            names.clear();
        }
        let key = names.hasher().hash_one((claim.name.as_str(), claim.ends.as_slice()));
        names.insert(key, Settled { has_plain_name, time_ns: claim.time_ns });
    }
}

impl Mapping {
    pub(super) fn table_name<'a>(
        &'a self,
        scope: &mut Scope<'a, '_>,
        claims: &mut Claims,
    ) -> Result<Cow<'a, str>, Missing<'a>> {
        let pieces = self.table.0.as_slice();
        if pieces.iter().filter(|piece| !piece.is_literal()).count() < 2 {
            return self.table.text(scope);
        }
        let mut ends = Vec::with_capacity(pieces.len());
        let name = self.table.join(scope, &mut |end| ends.push(end))?;
        if !is_ambiguous(pieces, &name, &ends) {
            return Ok(name.into());
        }
        let time_ns = scope.message.received_ns;
        let settled = self.settled.has_plain_name(&name, &ends, time_ns);
        if settled == Some(true) {
            return Ok(name.into());
        }
        let hash = hash(pieces, &name, &ends);
        let own_name = format!("{name}~{hash}");
        if settled.is_none() {
            claims.0.insert(own_name.clone(), Claim { name, ends, hash, time_ns });
        }
        Ok(own_name.into())
    }

    /// Gives the plain name to the rows of each claim that is the first to use it.
    ///
    /// # Errors
    /// A table cannot be looked up or created now.
    #[inline(never)]
    pub fn settle_names<'a>(
        &'a self,
        engine: &'a Engine,
        claims: &'a Claims,
        all: &'a mut [Bound],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for bound in all {
                let Some(claim) = claims.0.get(&bound.child.name) else { continue };
                let mut has_plain_name = self.settled.has_plain_name(&claim.name, &claim.ends, claim.time_ns);
                if has_plain_name.is_none() {
                    self.settled
                        .insert(claim, *has_plain_name.insert(self.claim(engine, claim, bound).await?));
                }
                if has_plain_name == Some(true) {
                    bound.child.name.clone_from(&claim.name);
                }
            }
            Ok(())
        })
    }

    /// Gives the rejected values the names that [`Self::settle_names`] has chosen for their tables.
    pub fn rename_tables(&self, claims: &Claims, rejected: &mut Rejections) {
        rejected.rename_tables(&|table| {
            let claim = claims.0.get(table)?;
            let has_plain_name = self.settled.has_plain_name(&claim.name, &claim.ends, claim.time_ns);
            (has_plain_name != Some(false)).then(|| claim.name.clone())
        });
    }

    /// Whether the table with the plain name is that of `claim`. Creates it if it is missing, unless another table has the series.
    async fn claim(&self, engine: &Engine, claim: &Claim, bound: &Bound) -> Result<bool> {
        let names = [claim.name.as_str(), &bound.child.name].map(|name| (bound.database.id, name));
        let mut found = engine.lookup_tables(&names).await?;
        if found.pop().flatten().is_some() {
            return Ok(false);
        }
        let mut table = found.pop().flatten();
        if table.is_none() {
            let has_rival = self.naming().has_rival(&engine.metadata(), &bound.database.name);
            let wanted = [self.naming().wanted(bound, has_rival)];
            let choices = engine.choose_tables(&bound.database, &bound.stable, &wanted).await?;
            let (taker, series) =
                (TableTaker { engine, layout: &bound.database, stable: &bound.stable }, [bound.series()]);
            if matches!(choices[..], [Choice::Existing(_)])
                || taker.fits(&series).await?.iter().any(Fit::has_table)
            {
                // The name with the hash has no table either, so the writer makes the same choice.
                return Ok(false);
            }
            create(engine, claim, bound).await?;
            table = engine.lookup_tables(&names).await?.into_iter().next().flatten();
        }
        Ok(table.is_none_or(|table| {
            match table.comment.as_deref().and_then(|comment| comment.strip_prefix(COMMENT_PREFIX)) {
                Some(hash) => hash == claim.hash,
                None => !self.has_other_tags(&table, claim, bound),
            }
        }))
    }

    /// Whether the tags of a table without the comment show that other values have created it.
    fn has_other_tags(&self, table: &TableInfo, claim: &Claim, bound: &Bound) -> bool {
        let TableKind::Child { stable, tags: values } = &table.kind else { return false };
        let pieces = self.table.0.as_slice();
        let literal = |at: Option<usize>| pieces.get(at?).filter(|piece| piece.is_literal()).map(Piece::text);
        let differs = |name: &str, placeholder: &Piece| {
            let at = pieces.iter().position(|piece| !piece.is_literal() && piece.is_same_as(placeholder))?;
            let stored = match values.get(bound.stable.schema.tag(name)?.0)? {
                Value::Text(text) => text.clone(),
                Value::Int(number) => number.to_string(),
                Value::UInt(number) => number.to_string(),
                _ => return None,
            };
            // A tag that a user has changed is not a part of the name.
            let [before, after] = [at.checked_sub(1), Some(at + 1)].map(|at| literal(at).unwrap_or_default());
            let is_in_name = claim.name.contains(&format!("{before}{stored}{after}"));
            Some(is_in_name && stored != part(&claim.name, &claim.ends, at, at))
        };
        *stable == bound.stable.uid
            && self.tags.iter().any(|(name, template)| {
                matches!(template.0.as_slice(), [only] if differs(name, only) == Some(true))
            })
    }
}

/// Creates the table of `claim` unless it exists. If that is refused for good, the write reports the cause.
async fn create(engine: &Engine, claim: &Claim, bound: &Bound) -> Result<()> {
    let metadata = engine.metadata();
    let database = metadata.catalog().database(&bound.database.name)?;
    if database.stables.contains_key(&claim.name) || database.check_no_view(&claim.name).is_err() {
        return Ok(());
    }
    let table = CreateTable {
        name: claim.name.clone(),
        if_not_exists: true,
        kind: CreateTableKind::Child { stable: bound.stable.uid, tags: bound.tag_values() },
        ttl_days: 0,
        comment: Some(format!("{COMMENT_PREFIX}{}", claim.hash)),
    };
    let (session, ddl) = (engine.executor_session(), TableDdl::Create(vec![table]));
    match engine.define_table(&session, bound.database.clone(), &claim.name, ddl).await {
        Err(error) if error.may_retry() => Err(error),
        _ => Ok(()),
    }
}

/// The text of the pieces `first` to `last`.
fn part<'a>(name: &'a str, ends: &[usize], first: usize, last: usize) -> &'a str {
    let start = first.checked_sub(1).and_then(|before| ends.get(before)).copied().unwrap_or(0);
    ends.get(last).and_then(|end| name.get(start..*end)).unwrap_or_default()
}

/// Whether other values could give the same name. They cannot if each separator occurs only once from the start of the
/// value before it to the end of the value behind it.
fn is_ambiguous(pieces: &[Piece], name: &str, ends: &[usize]) -> bool {
    let mut placeholders =
        pieces.iter().enumerate().filter(|(_, piece)| !piece.is_literal()).map(|(at, _)| at);
    let Some(mut previous) = placeholders.next() else { return false };
    placeholders.any(|at| {
        let first = std::mem::replace(&mut previous, at);
        let (both, separator) = (part(name, ends, first, at), part(name, ends, first + 1, at - 1));
        both.find(separator) != both.rfind(separator)
    })
}

/// Of the placeholders' values. It is stored, so it must never change.
fn hash(pieces: &[Piece], name: &str, ends: &[usize]) -> String {
    let mut context = Context::new(&SHA256);
    for (at, _) in pieces.iter().enumerate().filter(|(_, piece)| !piece.is_literal()) {
        context.update(part(name, ends, at, at).as_bytes());
        // Text has no such byte.
        context.update(&[0xff]);
    }
    format!("{:08x}", context.finish().as_ref().first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes)))
}
