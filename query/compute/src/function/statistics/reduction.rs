//! Turns a serializable per-group state into a UDAF with partial aggregation and memory accounting.

use std::fmt::Debug;
use std::hash::Hash;
use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, LargeBinaryArray};
use arrow::compute::filter;
use arrow_schema::{DataType as Arrow, Field, FieldRef};
use datafusion::common::{Result as DfResult, ScalarValue, internal_datafusion_err, internal_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, Expr, GroupsAccumulator, Signature, Volatility,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::error::Invariant as _;
use crate::function::kernel::{Params, to_json};

static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::user_defined(Volatility::Immutable));

/// An aggregate function. The implementing type holds the parameters of a call.
pub(in crate::function) trait Reduction: Params + Clone + Debug + Eq + Hash {
    /// The name under which the UDAF is registered.
    const NAME: &'static str;

    /// Whether standard SQL calls it with WITHIN GROUP.
    const WITHIN_GROUP: bool = false;

    /// What is known of one group. The default is a group without rows.
    type State: Default + Debug + Serialize + DeserializeOwned + Send + Sync + 'static;

    fn result_type(&self, arguments: &[Arrow]) -> DfResult<Arrow>;

    /// Adds each row to the state of its group.
    fn update(&self, arguments: &[ArrayRef], groups: &[usize], states: &mut [Self::State]) -> DfResult<()>;

    fn merge(&self, state: &mut Self::State, other: Self::State) -> DfResult<()>;

    /// One result for each state.
    fn finish(&self, states: &[Self::State], arguments: &[Arrow]) -> DfResult<ArrayRef>;

    /// The memory that `state` owns. Must take constant time.
    fn heap_bytes(state: &Self::State) -> usize;

    /// The memory to reserve for the result of each group, if that is much larger than its state.
    fn result_bytes(&self) -> usize {
        0
    }

    fn call(self, arguments: Vec<Expr>) -> Expr {
        AggregateUDF::new_from_impl(ReductionUdaf::new(self)).call(arguments)
    }
}

/// The UDAF of a [`Reduction`]. It is serialized as its parameters.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(in crate::function) struct ReductionUdaf<R> {
    /// Includes the parameters, because DataFusion identifies some expressions by their display names.
    name: String,
    pub(in crate::function) reduction: R,
}

impl<R: Reduction> ReductionUdaf<R> {
    pub(in crate::function) fn new(reduction: R) -> Self {
        Self { name: format!("{}[{}]", R::NAME, to_json(&reduction)), reduction }
    }

    fn states(&self, args: &AccumulatorArgs<'_>) -> States<R> {
        let types = args.expr_fields.iter().map(|field| field.data_type().clone()).collect();
        States::new(self.reduction.clone(), types)
    }
}

impl<R: Reduction> Serialize for ReductionUdaf<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.reduction.serialize(serializer)
    }
}

impl<'de, R: Reduction> Deserialize<'de> for ReductionUdaf<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::deserialize(deserializer).map(Self::new)
    }
}

impl<R: Reduction> AggregateUDFImpl for ReductionUdaf<R> {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(arguments.to_vec())
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        self.reduction.result_type(arguments)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let mut states = self.states(&args);
        states.grow(1);
        Ok(Box::new(SingleGroup(states)))
    }

    fn groups_accumulator_supported(&self, _args: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.states(&args)))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format_state_name(args.name, "state"), Arrow::LargeBinary, true))])
    }

    fn supports_within_group_clause(&self) -> bool {
        R::WITHIN_GROUP
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

/// The states of all groups.
#[derive(Debug)]
struct States<R: Reduction> {
    reduction: R,
    types: Vec<Arrow>,
    groups: Vec<R::State>,
    heap_bytes: usize,
}

impl<R: Reduction> States<R> {
    fn new(reduction: R, types: Vec<Arrow>) -> Self {
        Self { reduction, types, groups: Vec::new(), heap_bytes: 0 }
    }

    fn grow(&mut self, total_groups: usize) {
        self.groups.resize_with(total_groups.max(self.groups.len()), R::State::default);
    }

    fn add_rows(&mut self, arguments: &[ArrayRef], groups: &[usize]) -> DfResult<()> {
        // The groups whose size may change.
        let mut touched: Vec<usize>;
        if self.groups.len() <= groups.len() {
            touched = (0..self.groups.len()).collect();
        } else {
            touched = groups.to_vec();
            touched.dedup();
            touched.sort_unstable();
            touched.dedup();
        }
        let bytes = |states: &[R::State]| -> DfResult<usize> {
            touched
                .iter()
                .map(|group| states.get(*group).map(R::heap_bytes).invariant("a group has a state"))
                .sum()
        };
        self.heap_bytes = self.heap_bytes.saturating_sub(bytes(&self.groups)?);
        self.reduction.update(arguments, groups, &mut self.groups)?;
        self.heap_bytes += bytes(&self.groups)?;
        Ok(())
    }

    fn take(&mut self, emit_to: EmitTo) -> Vec<R::State> {
        let states = emit_to.take_needed(&mut self.groups);
        self.heap_bytes = self.heap_bytes.saturating_sub(states.iter().map(R::heap_bytes).sum());
        states
    }
}

fn encode(state: &impl Serialize) -> DfResult<Vec<u8>> {
    postcard::to_vec(state).map_err(|error| internal_datafusion_err!("cannot encode a state: {error}"))
}

impl<R: Reduction> GroupsAccumulator for States<R> {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        selection: Option<&BooleanArray>,
        total_groups: usize,
    ) -> DfResult<()> {
        self.grow(total_groups);
        let Some(selection) = selection else { return self.add_rows(arguments, groups) };
        let arguments = arguments.iter().map(|array| filter(array, selection));
        let groups = groups.iter().zip(selection).filter(|(_, selected)| *selected == Some(true));
        let groups: Vec<usize> = groups.map(|(group, _)| *group).collect();
        self.add_rows(&arguments.collect::<Result<Vec<_>, _>>()?, &groups)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> DfResult<()> {
        self.grow(total_groups);
        let Some(encoded) = states.first().and_then(|array| array.as_binary_opt::<i64>()) else {
            return internal_err!("binary states expected: function={}", R::NAME);
        };
        for (bytes, group) in encoded.iter().zip(groups) {
            let Some(bytes) = bytes else { continue };
            let state = self.groups.get_mut(*group).invariant("a group has a state")?;
            let other = postcard::from_bytes(bytes)
                .map_err(|error| internal_datafusion_err!("cannot decode a state: {error}"))?;
            self.heap_bytes = self.heap_bytes.saturating_sub(R::heap_bytes(state));
            self.reduction.merge(state, other)?;
            self.heap_bytes += R::heap_bytes(state);
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        let states = self.take(emit_to);
        self.reduction.finish(&states, &self.types)
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let encoded = self.take(emit_to).into_iter().map(|state| encode(&state).map(Some));
        Ok(vec![Arc::new(encoded.collect::<DfResult<LargeBinaryArray>>()?)])
    }

    fn convert_to_state(
        &self,
        arguments: &[ArrayRef],
        selection: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        let groups: Vec<usize> = (0..arguments.first().map_or(0, Array::len)).collect();
        let mut states = Self::new(self.reduction.clone(), self.types.clone());
        states.update_batch(arguments, &groups, selection, groups.len())?;
        states.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        let results = self.groups.len() * self.reduction.result_bytes();
        self.groups.capacity() * size_of::<R::State>() + self.heap_bytes + results
    }
}

/// The accumulator for queries without grouping keys.
#[derive(Debug)]
struct SingleGroup<R: Reduction>(States<R>);

impl<R: Reduction> Accumulator for SingleGroup<R> {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        self.0.add_rows(arguments, &vec![0; arguments.first().map_or(0, Array::len)])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.0.merge_batch(states, &vec![0; states.first().map_or(0, Array::len)], 1)
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        ScalarValue::try_from_array(&self.0.reduction.finish(&self.0.groups, &self.0.types)?, 0)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::LargeBinary(self.0.groups.first().map(encode).transpose()?)])
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.0.size()
    }
}
