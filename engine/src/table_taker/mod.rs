//! Gives a new series the one table that SQL or an import has made for its device. [`model::tag_index`] says which tables fit.
//!
//! The table stores the series in the tag [`SERIES_TAG`], so dumps, backups and copies keep the choice. Its vnode sets that tag
//! only while it is absent, so of several concurrent series, one gets the table.

mod live_tables;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::identity::{NamedSeries, is_same_tag};
use ingest::{NeededSchema, Role, Scalar, SchemaRules, Style};
use model::tag_digest::is_absent;
use model::tag_index::{DigestRequest, FITS_MAX, SERIES_TAG, SeriesDigests, TableDigests, TagIndex};
use model::{
    Clock as _, Code, ColumnDef, DatabaseInfo, Error, Feature, Result, Retry, StableInfo, TableInfo,
    TableUid, Value,
};
use vnode::{AbsentTagsOfChild, TableDdl};

pub use self::live_tables::{Templates, mapping_templates};
use self::live_tables::{are_live, tag_of};
use crate::engine::Engine;
use crate::series_search::tags_of;
use crate::session::Session;

/// The most tables that are changed with one round of WAL records.
const PAGE_TABLES: usize = 256;
/// How often the super table is extended. It takes a second time only after another client's change.
const CHANGES_MAX: u32 = 16;

type Child = Arc<TableInfo>;

/// Finds and takes tables of one super table.
#[derive(Clone, Copy)]
pub struct TableTaker<'a> {
    /// The engine.
    pub engine: &'a Engine,
    /// The database.
    pub layout: &'a Arc<DatabaseInfo>,
    /// The super table, in the version to which the positions of the series' tags refer.
    pub stable: &'a StableInfo,
}

/// The tables that come into question for a series.
#[derive(Clone, Debug, Default)]
pub struct Fit {
    /// The one that it has taken earlier.
    own: Option<Child>,
    /// Those that fit it and have no writer.
    free: Vec<Child>,
    /// Whether further ones may fit.
    is_partial: bool,
}

/// For each table that fits a series of a request, the name of that series. `None` if it fits several.
#[derive(Debug, Default)]
pub struct Rivals(BTreeMap<String, Option<String>>);

impl Fit {
    /// Whether the series has a table, or takes one unless it has a rival.
    #[must_use]
    pub fn has_table(&self) -> bool {
        self.own.is_some() || self.only().is_some()
    }

    /// The free table, if exactly one fits.
    pub(crate) fn only(&self) -> Option<&Child> {
        self.free.first().filter(|_| self.free.len() == 1 && !self.is_partial)
    }
}

impl Rivals {
    /// Adds series of the request, each with its fit.
    pub fn add(&mut self, series: &[NamedSeries<'_>], fits: &[Fit]) {
        for (series, fit) in series.iter().zip(fits) {
            for table in &fit.free {
                let first = self.0.entry(table.name.clone()).or_insert_with(|| Some(series.name.to_owned()));
                first.take_if(|first| first.as_str() != series.name);
            }
        }
    }

    fn compete_for(&self, table: &TableInfo) -> bool {
        self.0.get(&table.name).is_some_and(Option::is_none)
    }
}

impl<'a> TableTaker<'a> {
    /// The fit of each series. It changes nothing.
    ///
    /// # Errors
    /// A vgroup that may have one of the tables cannot be reached.
    #[inline(never)]
    pub fn fits(self, series: &'a [NamedSeries<'_>]) -> BoxFuture<'a, Result<Vec<Fit>>> {
        Box::pin(async move {
            if !self.engine.metadata().level().has(Feature::TakenTables) {
                return Ok(vec![Fit::default(); series.len()]);
            }
            let needs_all = self.engine.is_retagged(self.layout, self.stable)?;
            let fits = self.search(series, needs_all).await?;
            if needs_all || !fits.iter().any(Fit::has_table) {
                return Ok(fits);
            }
            // A vgroup that was left out may have a second table that fits.
            self.search(series, true).await
        })
    }

    /// The table of each series: the one that it has taken earlier, or now takes because no rival wants it.
    ///
    /// # Errors
    /// The super table or a child cannot be changed now.
    #[inline(never)]
    pub fn take(
        self,
        session: &'a Session,
        series: &'a [NamedSeries<'_>],
        fits: &'a [Fit],
        rivals: &'a Rivals,
    ) -> BoxFuture<'a, Result<Vec<Option<Child>>>> {
        Box::pin(async move {
            let mut wanted = BTreeMap::new();
            for (series, fit) in series.iter().zip(fits) {
                if let Some(table) = fit.only().filter(|table| !rivals.compete_for(table)) {
                    wanted.insert(table.name.as_str(), (*series, table.uid));
                }
            }
            if !wanted.is_empty() || fits.iter().any(|fit| fit.own.is_some()) {
                // The mark only guards against an outage, so a write does not fail for it.
                _ = self.engine.mark_retagged(session, &self.layout.name, self.stable, None).await;
            }
            let (wanted, mut taken) = (Vec::from_iter(wanted), BTreeMap::<String, Child>::new());
            for page in wanted.chunks(PAGE_TABLES) {
                taken.extend(self.mark(session, page).await?);
            }
            let mut tables = Vec::with_capacity(fits.len());
            for (series, fit) in series.iter().zip(fits) {
                tables.push(fit.own.as_ref().or(taken.get(series.name)).cloned());
            }
            Ok(tables)
        })
    }

    /// Whether a series has taken `table`, and a grant reads `tag`. A writer that set it would choose who reads the history.
    #[must_use]
    pub fn withholds(self, table: &TableInfo, tag: &str) -> bool {
        self.current().is_some_and(|stable| tag_of(&stable, table, SERIES_TAG).is_some())
            && self.granted_tags().iter().any(|granted| granted == tag)
    }

    async fn search(self, series: &[NamedSeries<'_>], needs_all: bool) -> Result<Vec<Fit>> {
        // It is read first, so that a concurrent ADD TAG can only give the tables further values at the end.
        let Some(stable) = self.current() else { return Ok(vec![Fit::default(); series.len()]) };
        let mut new_series = Vec::with_capacity(series.len());
        for series in series {
            new_series.push(SeriesDigests::new(series.name, &self.tags(*series)));
        }
        let request =
            DigestRequest { stable: stable.uid, digests: Vec::new(), includes_generated: false, new_series };
        let tables = self.engine.ask_vgroups(self.layout, &request, needs_all).await?;
        self.assign(&stable, series, &request.new_series, &tables)
    }

    /// Divides the `tables` that the vgroups have found among the series.
    fn assign(
        self,
        stable: &StableInfo,
        series: &[NamedSeries<'_>],
        digests: &[SeriesDigests],
        tables: &[Child],
    ) -> Result<Vec<Fit>> {
        if tables.is_empty() {
            return Ok(vec![Fit::default(); series.len()]);
        }
        let tags = &stable.schema.tags;
        if tables.iter().any(|table| tags_of(table).len() < tags.len()) {
            return Err(Error::with(
                Code::Conflict,
                format_args!("a tag is being dropped: stable={}", stable.name),
            ));
        }
        let live =
            are_live(&self.engine.metadata(), &self.layout.name, stable, tables.iter().map(Arc::as_ref));
        let (mut index, mut known) = (TagIndex::default(), BTreeMap::new());
        for (table, is_live) in tables.iter().zip(live) {
            if let Some(digests) = TableDigests::new(&table.name, tags, tags_of(table)) {
                let number = TableUid(known.len() as u64);
                index.insert(number, &digests);
                known.insert(number, (table, is_live, digests));
            }
        }
        let table_of = |number: TableUid| known.get(&number).map(|(_, _, digests)| digests.clone());
        let mut fits = Vec::with_capacity(series.len());
        for (series, digests) in series.iter().zip(digests) {
            let own = index.taken_by(digests, &table_of).and_then(|number| known.get(&number));
            if let Some((table, ..)) = own.filter(|(table, ..)| taker_of(stable, table) == Some(series.name))
            {
                fits.push(Fit { own: Some(Arc::clone(table)), ..Fit::default() });
                continue;
            }
            let (fitting, given) = (index.fitting(digests, &table_of), self.tags(*series));
            let free = fitting.iter().filter_map(|number| known.get(number));
            let free = free.filter(|(table, is_live, _)| !is_live && agrees(stable, table, &given));
            let free = free.map(|(table, ..)| Arc::clone(table)).collect();
            fits.push(Fit { own: None, free, is_partial: fitting.len() == FITS_MAX });
        }
        Ok(fits)
    }

    /// Gives each table the tags of its series. Returns those that now have that series, by its name.
    async fn mark(
        self,
        session: &Session,
        wanted: &[(&str, (NamedSeries<'_>, TableUid))],
    ) -> Result<Vec<(String, Child)>> {
        let (mut takers, mut names) = (Vec::new(), Vec::new());
        for (table, (series, _)) in wanted {
            takers.push(series.name);
            names.push((self.layout.id, *table));
        }
        let Some(stable) = self.make_room(session, &takers).await? else { return Ok(Vec::new()) };
        let (granted, mut children) = (self.granted_tags(), Vec::new());
        for (table, (series, uid)) in wanted {
            let (mut tags, mut values) =
                (vec![SERIES_TAG.to_owned()], vec![Value::Text(series.name.to_owned())]);
            for (tag, value) in self.tags(*series) {
                if tag.name != SERIES_TAG && !granted.contains(&tag.name) {
                    tags.push(tag.name.clone());
                    values.push(value.clone());
                }
            }
            children.push((
                self.layout.id,
                AbsentTagsOfChild { name: (*table).to_owned(), uid: *uid, tags, values },
            ));
        }
        self.engine
            .define_parts(session, children, |child| &child.name, TableDdl::from, Retry::SetTags)
            .await?;
        let mut taken = Vec::new();
        for (taker, table) in takers.iter().zip(self.engine.lookup_tables(&names).await?) {
            if let Some(table) = table.filter(|table| taker_of(&stable, table) == Some(*taker)) {
                taken.push(((*taker).to_owned(), table));
            }
        }
        Ok(taken)
    }

    /// The super table, once its [`SERIES_TAG`] can hold the `names`. `None` if it cannot have such a tag.
    async fn make_room(self, session: &Session, names: &[&str]) -> Result<Option<Arc<StableInfo>>> {
        let rules =
            SchemaRules { style: Style::Points, auto_columns: true, now_ns: self.engine.clock.now_ns() };
        for _ in 0..CHANGES_MAX {
            let stable = self.current().filter(|stable| stable.schema.column(SERIES_TAG).is_none());
            let Some(stable) = stable else { return Ok(None) };
            let cache = Arc::clone(self.engine.schema_cache());
            let mut needed = NeededSchema::new(&stable.name, Some(Arc::clone(&stable)), rules, cache);
            for name in names {
                if needed.admit_scalar(Role::Tag, SERIES_TAG, &mut Scalar::nchar((*name).into()), 0).is_err()
                {
                    return Ok(None);
                }
                needed.commit();
            }
            if !needed.is_changed() {
                return Ok(Some(stable));
            }
            let results = self.engine.extend_schemas(session, &self.layout.name, &[&needed]).await?;
            if results.iter().any(Result::is_err) {
                return Ok(None);
            }
        }
        Err(Error::with(Code::Conflict, "the schema keeps changing during the write"))
    }

    /// The newest version of the super table. `None` if it was dropped.
    fn current(self) -> Option<Arc<StableInfo>> {
        self.engine.cache.catalog().database_by_id(self.layout.id)?.stable_by_uid(self.stable.uid).cloned()
    }

    /// The tags of a series, except for those that are absent or not yet stored.
    fn tags<'s>(self, series: NamedSeries<'s>) -> Vec<(&'s ColumnDef, &'s Value)>
    where
        'a: 's,
    {
        let given = series.tags.iter().filter(|(_, value)| !is_absent(value));
        given.filter_map(|(position, value)| Some((self.stable.schema.tags.get(*position)?, value))).collect()
    }

    /// The tags that the conditions of grants read.
    fn granted_tags(self) -> Vec<String> {
        let metadata = self.engine.metadata();
        let grants = metadata
            .table_grants()
            .filter(|grant| grant.database == self.layout.id && grant.covers_stable(self.stable));
        let conditions = grants.filter_map(|grant| grant.condition.as_ref());
        conditions.flat_map(|condition| condition.tags()).map(str::to_owned).collect()
    }
}

/// The name of the series that has taken `table`.
fn taker_of<'a>(stable: &StableInfo, table: &'a TableInfo) -> Option<&'a str> {
    match tag_of(stable, table, SERIES_TAG) {
        Some(Value::Text(name)) if table.stable() == Some(stable.uid) => Some(name),
        _ => None,
    }
}

/// Whether `table` has no other value for a `given` tag. Digests do not prove that, and leave out the server's tags.
fn agrees(stable: &StableInfo, table: &TableInfo, given: &[(&ColumnDef, &Value)]) -> bool {
    given
        .iter()
        .all(|(tag, value)| tag_of(stable, table, &tag.name).is_none_or(|stored| is_same_tag(stored, value)))
}
