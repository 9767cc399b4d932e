//! The tables that map SQL names to functions and UDF names to their decoders.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::logical_expr::{AggregateUDF, AggregateUDFImpl, Expr, ScalarUDF};
use model::Result;

use super::call::{Aggregation, Call, count_error};
use super::kernel::{Eval, Kernel, Params, to_json};
use super::selector::RowOrder;
use crate::expr::Typed;

/// The allowed numbers of arguments.
type Arity = RangeInclusive<usize>;
type BindScalar = dyn Fn(&Call<'_>) -> Result<Typed> + Send + Sync;
/// Adds UDAF calls to the aggregation and returns the result as an expression over their columns.
pub(super) type BindAggregate = fn(&Call<'_>, &mut Aggregation<'_>) -> Result<Typed>;
/// Returns the key that ranks rows, given the primary timestamp in ticks if the input has one.
pub(super) type BindKey = fn(&Call<'_>, Option<&Expr>) -> Result<Expr>;
type Decode<T> = dyn Fn(&[u8]) -> serde_json::Result<Arc<T>> + Send + Sync;
type EncodeUdaf = dyn Fn(&AggregateUDF) -> Option<String> + Send + Sync;

/// A function that SQL can call.
pub struct Function {
    /// The name in lower case.
    pub name: &'static str,
    /// How its calls are bound.
    pub kind: Kind,
    /// The index of an argument that is a time unit rather than a value.
    pub unit_argument: Option<usize>,
    pub(super) is_count: bool,
    arity: Arity,
}

/// How calls of a function are bound.
pub enum Kind {
    /// Returns one value for each row.
    Scalar(Box<BindScalar>),
    /// Returns one value for each group.
    Aggregate(BindAggregate),
    /// An aggregate that returns a value of one row.
    Selector {
        /// The order in which keys rank.
        order: RowOrder,
        /// Binds the key of each row.
        key: BindKey,
        /// A cheaper aggregate for queries that use no other column of the row.
        value_only: Option<BindAggregate>,
    },
    /// Evaluated by a step of the planner, such as a window or sequence operator.
    Planned(Category),
    /// Part of the dialect, but not implemented.
    Unsupported(Category),
}

/// How many rows a function returns, which determines where a query may use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Category {
    /// One row for each input row.
    Scalar,
    /// One row per group.
    Aggregate,
    /// Several rows per group.
    MultiRow,
    /// Works on a sequence of rows. Not allowed with windows or GROUP BY.
    Sequence,
    /// INTERP, which returns one row per point of its RANGE.
    Interp,
    /// Allowed only with OVER.
    Window,
}

impl Function {
    /// Fails unless the function takes this number of arguments.
    pub fn check_arity(&self, arguments: usize) -> Result<()> {
        if self.arity.contains(&arguments) { Ok(()) } else { Err(count_error(self.name)) }
    }

    /// Declares that the argument at `index` is a time unit. Read it with [`Call::unit`].
    pub(super) fn unit_at(&mut self, index: usize) {
        self.unit_argument = Some(index);
    }

    /// Declares that the aggregate returns 0 for empty input, where others return no row.
    pub(super) fn counts(&mut self) {
        self.is_count = true;
    }
}

pub(super) struct UdafCodec {
    pub(super) encode: Box<EncodeUdaf>,
    pub(super) decode: Box<Decode<AggregateUDF>>,
}

#[derive(Default)]
pub(super) struct Registry {
    pub(super) functions: BTreeMap<&'static str, Function>,
    pub(super) udfs: BTreeMap<&'static str, Box<Decode<ScalarUDF>>>,
    pub(super) udafs: BTreeMap<String, UdafCodec>,
}

impl Registry {
    /// Adds a scalar function with a kernel of the same name. `bind` checks and casts the arguments and calls the kernel.
    pub(super) fn scalar<P: Params>(
        &mut self,
        name: &'static str,
        arity: Arity,
        bind: fn(&Call<'_>, &Kernel<P>) -> Result<Typed>,
        eval: Eval<P>,
    ) -> &mut Function {
        self.kernel(Kernel::new(name, eval));
        self.function(name, arity, Kind::Scalar(Box::new(move |call| bind(call, &Kernel::new(name, eval)))))
    }

    /// Adds a scalar function that expands to a constant or to other expressions.
    pub(super) fn rewrite(
        &mut self,
        name: &'static str,
        arity: Arity,
        bind: fn(&Call<'_>) -> Result<Typed>,
    ) -> &mut Function {
        self.function(name, arity, Kind::Scalar(Box::new(bind)))
    }

    pub(super) fn aggregate(
        &mut self,
        name: &'static str,
        arity: Arity,
        bind: BindAggregate,
    ) -> &mut Function {
        self.function(name, arity, Kind::Aggregate(bind))
    }

    pub(super) fn selector(
        &mut self,
        name: &'static str,
        order: RowOrder,
        key: BindKey,
        value_only: Option<BindAggregate>,
    ) {
        self.function(name, 1..=1, Kind::Selector { order, key, value_only });
    }

    /// Adds a function that a step of the planner evaluates itself.
    pub(super) fn planned(&mut self, name: &'static str, arity: Arity, category: Category) -> &mut Function {
        self.function(name, arity, Kind::Planned(category))
    }

    pub(super) fn unsupported(&mut self, category: Category, names: &[&'static str]) {
        for name in names {
            self.function(name, 0..=usize::MAX, Kind::Unsupported(category));
        }
    }

    /// Adds a kernel that plans can contain but SQL cannot call by name.
    pub(super) fn kernel<P: Params>(&mut self, kernel: Kernel<P>) {
        debug_assert!(!self.udfs.contains_key(kernel.name), "registered twice: {}", kernel.name);
        self.udfs.insert(kernel.name, Box::new(move |bytes| kernel.decode(bytes).map(Arc::new)));
    }

    /// Adds a UDAF of ours, which is encoded by serializing it.
    pub(super) fn udaf<U: AggregateUDFImpl + Params>(&mut self, name: &str) {
        let codec = UdafCodec {
            encode: Box::new(|udaf| udaf.inner().downcast_ref::<U>().map(to_json)),
            decode: Box::new(|bytes| serde_json::from_slice::<U>(bytes).map(|udaf| Arc::new(udaf.into()))),
        };
        self.udafs.insert(name.to_owned(), codec);
    }

    /// Adds a UDAF of DataFusion. These have no parameters.
    pub(super) fn builtin_udaf(&mut self, udaf: fn() -> Arc<AggregateUDF>) {
        let codec = UdafCodec {
            encode: Box::new(move |other| (*other == *udaf()).then(|| to_json(&()))),
            decode: Box::new(move |bytes| serde_json::from_slice(bytes).map(|()| udaf())),
        };
        self.udafs.insert(udaf().name().to_owned(), codec);
    }

    fn function(&mut self, name: &'static str, arity: Arity, kind: Kind) -> &mut Function {
        debug_assert!(!self.functions.contains_key(name), "registered twice: {name}");
        self.functions.entry(name).or_insert(Function {
            name,
            kind,
            unit_argument: None,
            is_count: false,
            arity,
        })
    }
}
