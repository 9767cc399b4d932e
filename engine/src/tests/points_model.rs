//! Points, changes of tags in SQL and restarts, against "Changed tags" in `docs/line-protocol.md`.
//!
//! After each step, the super table must have exactly the rows and tags of the model. Where the manual allows several
//! outcomes of a point, the model checks that it is one of them, and adopts it.
//! `SEEDS=n` runs more seeds, and `SEED=n` runs one. A failed test prints its history.

use std::collections::{BTreeMap, BTreeSet};

use arrow::util::display::array_value_to_string;
use model::Zone;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::{Fixture, seeds};
use crate::Outcome;

const SEEDS: u64 = 3;
const TAG_NAMES: [&str; 4] = ["a", "b", "c", "d"];
/// The `table_name_key`, and its values.
const NAME_KEY: &str = "n";
const TABLE_NAMES: [&str; 2] = ["north", "south"];

type Name = &'static str;
/// The tags that are not NULL.
type Tags = BTreeMap<Name, String>;

#[derive(Clone, Copy, Debug)]
enum Operation {
    Point,
    NamedPoint,
    SetTag,
    AddTag,
    DropTag,
    RenameTag,
    DropTable,
    /// A named table of a cached series is dropped without the engine, and another point creates it again.
    Replace,
    /// One request has two series of a named table that does not exist.
    TwoSeries,
    Restart,
}

/// Each operation, and how often a history has it.
const DECK: [(Operation, usize); 10] = [
    (Operation::Point, 20),
    (Operation::NamedPoint, 12),
    (Operation::SetTag, 6),
    (Operation::AddTag, 1),
    (Operation::DropTag, 3),
    (Operation::RenameTag, 1),
    (Operation::DropTable, 3),
    (Operation::Replace, 2),
    (Operation::TwoSeries, 2),
    (Operation::Restart, 1),
];

/// What a query shows of a child table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Content {
    tags: Tags,
    /// Values by time.
    rows: BTreeMap<i64, i64>,
}

#[derive(Debug)]
struct Child {
    content: Content,
    /// The tags of its first point.
    original: Tags,
    /// The tags that the super table had when one of the child's tags was last set.
    settled: BTreeSet<Name>,
}

#[derive(Debug)]
struct Point {
    table: Option<Name>,
    tags: Tags,
    time: i64,
    /// No other point has it.
    value: i64,
}

#[derive(Debug, Default)]
struct Model {
    tags: BTreeSet<Name>,
    /// The old and new names of renamed tags.
    renamed: BTreeSet<Name>,
    children: BTreeMap<String, Child>,
}

impl Model {
    /// The children that may get `point`. If there is none, it starts a new one.
    fn candidates(&self, point: &Point) -> Vec<&str> {
        let fits = |name: &str, child: &Child| match point.table {
            Some(table) => name == table,
            None => child.content.tags == point.tags || (!is_named(name) && child.original == point.tags),
        };
        let fitting = self.children.iter().filter(|(name, child)| fits(name.as_str(), child));
        fitting.map(|(name, _)| name.as_str()).collect()
    }

    /// Whether `point` sets `tag`, which is NULL in `child`. `None` if the manual leaves that open.
    fn sets(&self, child: &Child, point: &Point, tag: Name) -> Option<bool> {
        // The same value in a tag that the point lacks counts as a renamed tag.
        let has_moved = (child.content.tags.iter())
            .any(|(other, held)| *held == point.tags[tag] && !point.tags.contains_key(other));
        if child.settled.contains(tag) || has_moved {
            Some(false)
        } else {
            (!self.renamed.contains(tag)).then_some(true)
        }
    }

    /// `stored` is the super table after the write.
    fn write(&mut self, point: &Point, stored: &BTreeMap<String, Content>) {
        let found = stored.iter().find(|(_, content)| content.rows.get(&point.time) == Some(&point.value));
        let (name, found) = found.expect("an acknowledged point is stored");
        let candidates = self.candidates(point);
        // Tags that several named tables share identify none of them, unless the series already has one.
        let are_shared = candidates.len() > 1 && candidates.iter().all(|name| is_named(name));
        if candidates.is_empty() || (are_shared && !self.children.contains_key(name)) {
            assert!(!self.children.contains_key(name), "{name} has got a point of another series");
            assert_eq!(point.table, is_named(name).then_some(name.as_str()));
            let content = Content { tags: point.tags.clone(), rows: BTreeMap::new() };
            let child = Child { content, original: point.tags.clone(), settled: BTreeSet::new() };
            self.children.insert(name.clone(), child);
        } else {
            assert!(candidates.contains(&name.as_str()), "the point is in {name}, not in {candidates:?}");
        }

        let (child, mut set) = (&self.children[name], Tags::new());
        for (&tag, value) in &point.tags {
            if !child.content.tags.contains_key(tag)
                && self.sets(child, point, tag).unwrap_or(found.tags.contains_key(tag))
            {
                set.insert(tag, value.clone());
            }
        }
        let child = self.children.get_mut(name).unwrap();
        if !set.is_empty() {
            child.settled.clone_from(&self.tags);
        }
        child.content.tags.extend(set);
        child.content.rows.insert(point.time, point.value);
    }

    /// Renames `tag`, or drops it.
    fn replace_tag(&mut self, tag: Name, new: Option<Name>) {
        self.tags.remove(tag);
        self.tags.extend(new);
        for child in self.children.values_mut() {
            let value = child.content.tags.remove(tag);
            child.content.tags.extend(new.zip(value));
            if child.settled.remove(tag) {
                child.settled.extend(new);
            }
        }
    }

    fn contents(&self) -> BTreeMap<String, Content> {
        self.children.iter().map(|(name, child)| (name.clone(), child.content.clone())).collect()
    }
}

fn is_named(child: &str) -> bool {
    TABLE_NAMES.contains(&child)
}

struct Run {
    db: Fixture,
    model: Model,
    rng: StdRng,
    points: i64,
}

impl Run {
    fn pick<T>(&mut self, mut items: Vec<T>) -> Option<T> {
        (!items.is_empty()).then(|| items.swap_remove(self.rng.random_range(0..items.len())))
    }

    /// Different tags sometimes have the same value.
    fn tag_value(&mut self, tag: Name) -> String {
        let prefix = if self.rng.random_bool(0.2) { "x" } else { tag };
        format!("{prefix}{}", self.rng.random_range(0..2_u8))
    }

    /// Mostly the original or the current tags of a child.
    fn point_tags(&mut self, table: Option<Name>) -> Tags {
        let mut known = Vec::new();
        for (name, child) in &self.model.children {
            if table.is_none_or(|table| name == table) {
                known.extend([child.original.clone(), child.content.tags.clone()]);
            }
        }
        let reuses = self.rng.random_bool(if table.is_some() { 0.4 } else { 0.8 });
        let mut tags = self.pick(known).filter(|_| reuses).unwrap_or_default();
        while tags.is_empty() {
            // The last name is left to ADD TAG and RENAME TAG.
            for tag in TAG_NAMES.into_iter().take(3) {
                if self.rng.random_bool(0.6) {
                    let value = self.tag_value(tag);
                    tags.insert(tag, value);
                }
            }
        }
        tags
    }

    async fn write(&mut self, table: Option<Name>) {
        let (tags, shuffles) = (self.point_tags(table), self.rng.random_bool(0.5));
        self.write_tags(table, tags, shuffles).await;
    }

    async fn replace(&mut self, table: Name) {
        let tags = self.point_tags(Some(table));
        // The first point may create the table, and a series is cached only if its table exists.
        for _ in 0..2 {
            self.write_tags(Some(table), tags.clone(), false).await;
        }
        println!("the vnode drops {table}");
        self.db.drop_in_vnode(table).await;
        self.model.children.remove(table);
        self.write(Some(table)).await;
        self.write_tags(Some(table), tags, false).await;
    }

    /// The model takes the points one by one, as if each were a request.
    async fn write_two_series(&mut self, table: Name) {
        if self.model.children.remove(table).is_some() {
            println!("DROP TABLE {table}");
            self.db.sql(&format!("DROP TABLE {table}")).await;
        }
        let mut points = Vec::new();
        for time in 1..=2 {
            self.points += 1;
            let tags = self.point_tags(Some(table));
            points.push(Point { table: Some(table), tags, time, value: self.points });
        }
        self.send(&points, false).await;
    }

    async fn write_tags(&mut self, table: Option<Name>, tags: Tags, shuffles: bool) {
        self.points += 1;
        let time = self.rng.random_range(1..4_i64);
        let point = Point { table, tags, time, value: self.points };
        self.send(&[point], shuffles).await;
    }

    /// Writes one request. No point of it replaces another, and either all name their table or none does.
    async fn send(&mut self, points: &[Point], shuffles: bool) {
        let mut lines = Vec::new();
        for point in points {
            let mut parts = Vec::from_iter(point.tags.iter().map(|(tag, value)| format!("{tag}={value}")));
            parts.extend(point.table.map(|table| format!("{NAME_KEY}={table}")));
            // The cache of series has an entry for each order.
            if shuffles {
                parts.shuffle(&mut self.rng);
            }
            lines.push(format!("m,{} v={}i {}", parts.join(","), point.value, point.time));
            self.model.tags.extend(point.tags.keys().copied());
        }
        let text = lines.join("\n");
        println!("{text}");
        let outcome = Box::pin(self.db.named_lines(text, points[0].table.map(|_| NAME_KEY))).await;
        assert_eq!((outcome.written, outcome.rejected), (points.len() as u64, 0), "{outcome:?}");

        let stored = self.stored().await;
        for point in points {
            self.model.write(point, &stored);
        }
        assert_eq!(stored, self.model.contents());
    }

    /// Changes the model, and returns the statement that does the same. `None` if the operation is impossible now.
    fn statement(&mut self, operation: Operation) -> Option<String> {
        let (used, unused): (Vec<Name>, Vec<Name>) =
            TAG_NAMES.into_iter().partition(|tag| self.model.tags.contains(tag));
        let (tag, new) = (self.pick(used)?, self.pick(unused));
        let children = Vec::from_iter(self.model.children.keys().cloned());
        match operation {
            Operation::SetTag => {
                let name = self.pick(children)?;
                Some(self.set_tag(&name, tag))
            }
            Operation::AddTag => {
                let new = new?;
                self.model.tags.insert(new);
                Some(format!("ALTER STABLE m ADD TAG {new} NCHAR(8)"))
            }
            Operation::DropTag if self.model.tags.len() > 1 => {
                self.model.replace_tag(tag, None);
                Some(format!("ALTER STABLE m DROP TAG {tag}"))
            }
            Operation::RenameTag => {
                let new = new?;
                self.model.replace_tag(tag, Some(new));
                self.model.renamed.extend([tag, new]);
                Some(format!("ALTER STABLE m RENAME TAG {tag} {new}"))
            }
            Operation::DropTable => {
                let name = self.pick(children)?;
                self.model.children.remove(&name);
                Some(format!("DROP TABLE {name}"))
            }
            Operation::DropTag
            | Operation::Point
            | Operation::NamedPoint
            | Operation::Replace
            | Operation::TwoSeries
            | Operation::Restart => None,
        }
    }

    /// Sets the tag to NULL if it already has the value that is drawn.
    fn set_tag(&mut self, name: &str, tag: Name) -> String {
        let value = self.tag_value(tag);
        let child = self.model.children.get_mut(name).unwrap();
        child.settled.clone_from(&self.model.tags);
        let literal = if child.content.tags.remove(tag).as_ref() == Some(&value) {
            "NULL".to_owned()
        } else {
            child.content.tags.insert(tag, value.clone());
            format!("'{value}'")
        };
        if self.rng.random_bool(0.7) {
            format!("ALTER TABLE {name} SET TAG {tag} = {literal}")
        } else {
            format!("ALTER TABLE USING m SET TAG {tag} = {literal} WHERE tbname IN ('{name}')")
        }
    }

    /// By the name of the child.
    async fn stored(&self) -> BTreeMap<String, Content> {
        let tags = Vec::from_iter(self.model.tags.iter().copied());
        let sql = format!("SELECT tbname, CAST(_ts AS BIGINT), v, {} FROM m", tags.join(", "));
        let cx = self.db.engine.context(Some("d".into()), Zone::UTC);
        let outcome = self.db.engine.execute(&self.db.root, &cx, &sql).await.unwrap();
        let Outcome::Rows(rows) = outcome else { panic!("no result: {sql}") };
        let mut stored = BTreeMap::<String, Content>::new();
        for batch in rows.query.collect().await.unwrap() {
            for row in 0..batch.num_rows() {
                let cell = |column: usize| array_value_to_string(batch.column(column), row).unwrap();
                let content = stored.entry(cell(0)).or_default();
                let earlier = content.rows.insert(cell(1).parse().unwrap(), cell(2).parse().unwrap());
                assert_eq!(earlier, None, "{} has two rows at {}", cell(0), cell(1));
                let values = tags.iter().enumerate().map(|(index, tag)| (*tag, cell(3 + index)));
                content.tags = values.filter(|(_, value)| !value.is_empty()).collect();
            }
        }
        stored
    }

    async fn step(mut self, operation: Operation) -> Self {
        match operation {
            Operation::Point => Box::pin(self.write(None)).await,
            Operation::NamedPoint => {
                let table = self.pick(TABLE_NAMES.to_vec());
                Box::pin(self.write(table)).await;
            }
            Operation::Replace => {
                let table = self.pick(TABLE_NAMES.to_vec()).unwrap();
                Box::pin(self.replace(table)).await;
            }
            Operation::TwoSeries => {
                let table = self.pick(TABLE_NAMES.to_vec()).unwrap();
                Box::pin(self.write_two_series(table)).await;
            }
            Operation::Restart => {
                println!("restart");
                self.db = Box::pin(self.db.restart()).await;
                assert_eq!(self.stored().await, self.model.contents());
            }
            _ => {
                if let Some(sql) = self.statement(operation) {
                    println!("{sql}");
                    self.db.sql(&sql).await;
                    assert_eq!(self.stored().await, self.model.contents());
                }
            }
        }
        self
    }
}

async fn run(seed: u64) {
    println!("SEED={seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut operations =
        Vec::from_iter(DECK.into_iter().flat_map(|(operation, count)| vec![operation; count]));
    operations.shuffle(&mut rng);
    let mut run = Run { db: Box::pin(Fixture::new()).await, model: Model::default(), rng, points: 0 };
    // The first point creates the super table.
    for operation in [Operation::Point].into_iter().chain(operations) {
        run = Box::pin(run.step(operation)).await;
    }
    let children = run.db.sql("SELECT TAGS tbname FROM m ORDER BY tbname").await;
    assert_eq!(children, Vec::from_iter(run.model.children.keys().cloned()), "a child has no row");
}

#[tokio::test]
async fn each_point_is_stored_once_in_its_child_and_changes_no_tag_that_was_set() {
    for seed in seeds(SEEDS) {
        Box::pin(run(seed)).await;
    }
}
