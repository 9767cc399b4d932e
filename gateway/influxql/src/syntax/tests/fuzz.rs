//! Generated trees are written and read again, and mutations of their text must not panic. `FUZZ_CASES` sets the number
//! of cases, and `FUZZ_SEED` the seed of the first.

use std::panic::catch_unwind;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{PARAMETERS, Parameters, parse};
use crate::syntax::ast::{
    Arithmetic, Cast, Comparison, ContinuousQuery, Dimension, Expr, ExprKind, Field, Fill, Literal,
    Measurement, MeasurementName, Order, Page, Place, Regex, Select, SelectInto, Source, Statement, Target,
};

const OTHER_STATEMENTS: [&str; 7] = [
    "SHOW TAG VALUES ON d FROM p.m, /x/ WITH KEY IN (a, b) WHERE h =~ $r ORDER BY time LIMIT 1 OFFSET 1",
    "SHOW MEASUREMENTS WITH MEASUREMENT =~ /a/; SHOW RETENTION POLICIES ON \"d\"",
    "CREATE DATABASE ä WITH DURATION 1d REPLICATION 1 SHARD DURATION 1h NAME p",
    "ALTER RETENTION POLICY default ON d DURATION INF DEFAULT; DROP MEASUREMENT $i",
    "DROP RETENTION POLICY p ON d; DROP CONTINUOUS QUERY q ON d; SHOW CONTINUOUS QUERIES",
    "DELETE FROM m WHERE time < -$d; DROP SERIES FROM /m/ -- x",
    "EXPLAIN SELECT v / 2 FROM /;/; SELECT DISTINCT v INTO p.:MEASUREMENT FROM m",
];
const INSERTIONS: &str =
    "( ) ' \" \\ / /* */ -- ; , . .. :: $ $s $r $i $n - * =~ µ ä 9 \r \n \0 OR FROM |> 99999999999w";

#[test]
fn fuzz_trees_round_trip_and_mutations_do_not_panic() {
    let setting =
        |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (first, parameters) = (setting("FUZZ_SEED", 0), Parameters::from_json(PARAMETERS).unwrap());
    for seed in first..first + setting("FUZZ_CASES", 500) {
        let outcome = catch_unwind(|| check(&mut Generator(StdRng::seed_from_u64(seed)), &parameters));
        assert!(outcome.is_ok(), "replay with FUZZ_SEED={seed} FUZZ_CASES=1");
    }
}

fn check(generator: &mut Generator, parameters: &Parameters) {
    let (text, statement) = generator.statement();
    assert_eq!(parse(&text, parameters).unwrap(), [statement], "{text}");
    let insertions: Vec<&str> = INSERTIONS.split(' ').collect();
    for mut text in [text, generator.pick(&OTHER_STATEMENTS).to_owned()] {
        for _ in 0..4 {
            let start = text.floor_char_boundary(generator.below(text.len() + 1));
            let end = text.floor_char_boundary(start + generator.below(6));
            text.replace_range(start..end, generator.pick(&insertions));
            if let Err(error) = parse(&text, parameters) {
                assert!(error.message().starts_with("error parsing query: "), "{text}: {error}");
            }
        }
    }
}

struct Generator(StdRng);

impl Generator {
    fn below(&mut self, end: usize) -> usize {
        self.0.random_range(0..end)
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn maybe<T>(&mut self, make: impl Fn(&mut Self) -> T) -> Option<T> {
        (self.below(2) == 0).then(|| make(self))
    }

    fn several<T>(&mut self, min: usize, make: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..min + self.below(3)).map(|_| make(self)).collect()
    }

    fn name(&mut self) -> String {
        self.pick(&["v", "_a1", "Host", "from", "TRUE", "fill", "1m", "a.b", "ä \"'\\\n;--", "$s"]).to_owned()
    }

    fn regex(&mut self) -> Regex {
        let text = self.pick(&["", "^(a|b)$", "/", r"\\/'", "(?i)-- ä;", ".*"]).to_owned();
        Regex { text, place: Place::default() }
    }

    fn literal(&mut self) -> Literal {
        match self.below(6) {
            0 => Literal::Integer(self.pick(&[0, -1, 42, i64::MIN, i64::MAX])),
            1 => Literal::Unsigned(self.pick(&[1 << 63, u64::MAX])),
            2 => Literal::Float(self.pick(&[0.0, -0.1, 3.0, 1e-9, f64::MAX])),
            3 => Literal::Duration(self.pick(&[0, -1, 1_000, 90_000_000_000, i64::MAX])),
            4 => Literal::Boolean(self.below(2) == 0),
            _ => Literal::String(self.name()),
        }
    }

    fn value(&mut self, depth: usize) -> Expr {
        use Arithmetic::{Add, BitAnd, BitOr, BitXor, Divide, Multiply, Remainder, Subtract};
        node(match self.below(if depth == 0 { 3 } else { 6 }) {
            0 => ExprKind::Literal(self.literal()),
            1 => ExprKind::Name {
                name: self.name(),
                cast: self.pick(&[None, Some(Cast::Float), Some(Cast::Tag)]),
            },
            2 => ExprKind::Wildcard(self.pick(&[None, Some(Cast::Field)])),
            3 => ExprKind::Call {
                name: self.pick(&["max", "distinct", "from"]).to_owned(),
                arguments: self.several(0, |this| this.item(depth - 1)),
            },
            _ => ExprKind::Arithmetic {
                operator: self.pick(&[Add, Subtract, Multiply, Divide, Remainder, BitAnd, BitOr, BitXor]),
                left: Box::new(self.value(depth - 1)),
                right: Box::new(self.value(depth - 1)),
            },
        })
    }

    fn item(&mut self, depth: usize) -> Expr {
        if self.below(5) == 0 { node(ExprKind::Regex(self.regex())) } else { self.value(depth) }
    }

    /// Chains of AND and of OR alternate by depth, because the parser joins nested chains of one kind.
    fn condition(&mut self, depth: usize) -> Expr {
        use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, NotEqual};
        if depth == 0 {
            return self.value(1);
        }
        node(match self.below(4) {
            0 => ExprKind::Comparison {
                operator: self.pick(&[Equal, NotEqual, Less, LessOrEqual, Greater, GreaterOrEqual]),
                left: Box::new(self.condition(depth - 1)),
                right: Box::new(self.condition(depth - 1)),
            },
            1 => ExprKind::Matches {
                operand: Box::new(self.condition(depth - 1)),
                regex: self.regex(),
                negated: self.below(2) == 0,
            },
            _ if depth == 2 => ExprKind::And(self.several(2, |this| this.condition(depth - 1))),
            _ => ExprKind::Or(self.several(2, |this| this.condition(depth - 1))),
        })
    }

    fn source(&mut self, depth: usize) -> Source {
        let name = match self.below(4) {
            0 if depth > 0 => return Source::Subquery(Box::new(self.select(depth - 1))),
            1 => MeasurementName::Regex(self.regex()),
            _ => MeasurementName::Exact(self.name()),
        };
        let (database, policy) = (self.maybe(Self::name), self.maybe(Self::name));
        Source::Measurement(Measurement { database, policy, name, place: Place::default() })
    }

    fn dimension(&mut self) -> Dimension {
        match self.below(4) {
            0 => {
                Dimension::Time { arguments: self.several(0, |this| this.value(0)), place: Place::default() }
            }
            1 => Dimension::Tag(self.name()),
            2 => Dimension::Regex(self.regex()),
            _ => Dimension::All,
        }
    }

    fn page(&mut self) -> Page {
        Page { limit: self.pick(&[None, Some(1)]), offset: self.pick(&[0, 7]) }
    }

    fn statement(&mut self) -> (String, Statement) {
        let select = Box::new(self.select(2));
        if self.below(2) == 0 {
            return (select.to_string(), Statement::Select(select));
        }
        let [database, policy, name] = [(); 3].map(|()| self.maybe(Self::name));
        let target = Target { database, policy, name, place: Place::default() };
        let mut into = SelectInto { target, select: Box::new(Select { has_target: true, ..*select }) };
        if self.below(2) == 0 {
            return (into.to_string(), Statement::SelectInto(Box::new(into)));
        }
        let arguments = vec![node(ExprKind::Literal(Literal::Duration(1_000)))];
        into.select.dimensions.insert(0, Dimension::Time { arguments, place: Place::default() });
        let query = ContinuousQuery {
            name: self.name(),
            database: self.name(),
            every_ns: self.pick(&[None, Some(1), Some(2_000)]),
            for_ns: self.pick(&[None, Some(2_000), Some(i64::MAX)]),
            into,
        };
        (query.to_string(), Statement::CreateContinuousQuery(Box::new(query)))
    }

    fn select(&mut self, depth: usize) -> Select {
        Select {
            fields: self.several(1, |this| Field { expr: this.item(3), alias: this.maybe(Self::name) }),
            has_target: false,
            sources: self.several(1, |this| this.source(depth)),
            condition: self.maybe(|this| this.condition(3)),
            dimensions: self.several(0, Self::dimension),
            fill: self.pick(&[Fill::Null, Fill::None, Fill::Linear, Fill::Integer(-1), Fill::Float(2.0)]),
            order: self.pick(&[None, Some(Order::Ascending), Some(Order::Descending)]),
            rows: self.page(),
            series: self.page(),
            zone: self.maybe(|_| "UTC".to_owned()),
            place: Place::default(),
        }
    }
}

fn node(kind: ExprKind) -> Expr {
    Expr { kind, place: Place::default() }
}
