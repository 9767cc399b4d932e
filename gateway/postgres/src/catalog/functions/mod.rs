//! The scalar functions and operators of catalog queries.

mod general;
mod system;

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use model::cold::ColdCollect as _;

use super::datum::Datum;
use super::patterns::Patterns;
use super::snapshot::{Reads, Snapshot};
use super::types::{Oid, UNKNOWN};
use crate::errors::PgResult;

/// An argument of any type.
pub(super) const ANY: Oid = 0;
/// A result of the first argument's type.
pub(super) const FIRST: Oid = Oid::MAX;
/// A result of the type of the first argument's elements.
pub(super) const ELEMENT: Oid = Oid::MAX - 1;

type Body = fn(&mut Call<'_>) -> PgResult<Datum>;

/// One or more functions that behave alike.
pub(super) struct Function {
    /// Separated by spaces.
    names: &'static str,
    /// Arguments beyond these have any type.
    pub arguments: &'static [Oid],
    pub required: usize,
    pub result: Oid,
    /// Whether a NULL argument makes the result NULL.
    pub is_strict: bool,
    pub reads: Reads,
    pub body: Body,
}

const fn function(names: &'static str, arguments: &'static [Oid], result: Oid, body: Body) -> Function {
    Function { names, arguments, required: arguments.len(), result, is_strict: true, reads: 0, body }
}

impl Function {
    const fn optional(self, count: usize) -> Self {
        Self { required: self.required - count, ..self }
    }

    const fn takes_null(self) -> Self {
        Self { is_strict: false, ..self }
    }

    const fn reading(self, reads: Reads) -> Self {
        Self { reads, ..self }
    }

    pub fn find(name: &str) -> Option<&'static Self> {
        static GENERAL: LazyLock<Index> = LazyLock::new(|| index(general::FUNCTIONS));
        SYSTEM.get(name).or_else(|| GENERAL.get(name)).copied()
    }

    /// Whether a query that calls `name` needs this module, because standard mode has no such function.
    pub fn is_system(name: &str) -> bool {
        SYSTEM.contains_key(name)
    }
}

type Index = BTreeMap<&'static str, &'static Function>;

static SYSTEM: LazyLock<Index> = LazyLock::new(|| index(system::FUNCTIONS));

fn index(functions: &'static [Function]) -> Index {
    functions
        .iter()
        .flat_map(|function| function.names.split(' ').map(move |name| (name, function)))
        .cold_collect()
}

/// What the functions of a query ask its caller to do.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Effects {
    /// The name, the value, and whether it lasts only for the transaction.
    pub settings: Vec<(String, String, bool)>,
    pub sleep: Duration,
}

/// One call. An argument that is missing or NULL reads as empty or zero.
pub(super) struct Call<'a> {
    pub values: &'a [Datum],
    pub types: &'a [Oid],
    pub snapshot: &'a Snapshot,
    pub patterns: &'a mut Patterns,
    pub effects: &'a mut Effects,
}

impl<'a> Call<'a> {
    fn value(&self, index: usize) -> &'a Datum {
        static NULL: Datum = Datum::Null;
        self.values.get(index).unwrap_or(&NULL)
    }

    fn ty(&self, index: usize) -> Oid {
        self.types.get(index).copied().unwrap_or(UNKNOWN)
    }

    fn text(&self, index: usize) -> &'a str {
        self.value(index).as_text().unwrap_or_default()
    }

    fn int(&self, index: usize) -> i64 {
        self.value(index).as_int().unwrap_or_default()
    }

    fn oid(&self, index: usize) -> Oid {
        self.int(index).try_into().unwrap_or_default()
    }

    fn flag(&self, index: usize) -> bool {
        self.value(index).as_bool().unwrap_or_default()
    }

    fn elements(&self, index: usize) -> &'a [Datum] {
        self.value(index).elements()
    }
}
