//! GEOMETRY functions: conversion from and to well-known text (WKT), and the OGC predicates.

mod shape;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use arrow::array::{BinaryArray, BooleanArray, StringArray};
use datafusion::logical_expr::Expr;
use geo::relate::IntersectionMatrix;
use geo::{Geometry, Relate as _};
use model::{DataType, Result, Zone};
use sql::literal::{Raw, parse_binary};

use super::call::{Call, type_error, value_error};
use super::cast::cast;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::string;
use crate::error::to_datafusion;
use crate::expr::{Ty, Typed};

const GEOMETRY: DataType = DataType::Geometry(u16::MAX);

pub(super) fn register(registry: &mut Registry) {
    use IntersectionMatrix as Matrix;
    registry.scalar(
        "st_geomfromtext",
        1..=1,
        |c, k| string::bind(c, k, 1, GEOMETRY),
        |(), args| from_text(args),
    );
    registry.scalar(
        "st_astext",
        1..=1,
        |c, k| bind(c, k, DataType::Varchar(u16::MAX)),
        |(), args| as_text(args),
    );
    registry.scalar("st_intersects", 2..=2, bind_predicate, |(), args| relate(args, Matrix::is_intersects));
    registry.scalar("st_equals", 2..=2, bind_predicate, |(), args| relate(args, Matrix::is_equal_topo));
    registry.scalar("st_touches", 2..=2, bind_predicate, |(), args| relate(args, Matrix::is_touches));
    registry.scalar("st_covers", 2..=2, bind_predicate, |(), args| relate(args, Matrix::is_covers));
    registry.scalar("st_contains", 2..=2, bind_predicate, |(), args| relate(args, Matrix::is_contains));
    registry.scalar("st_containsproperly", 2..=2, bind_predicate, |(), args| {
        relate(args, Matrix::is_contains_properly)
    });
}

/// Binds a function whose arguments are all geometries.
fn bind(call: &Call<'_>, kernel: &Kernel, result: DataType) -> Result<Typed> {
    let geometry = |arg: &Typed| -> Result<Expr> {
        match arg.ty.data {
            Some(DataType::Geometry(_)) => Ok(arg.expr.clone()),
            None => Ok(cast(arg.clone(), Ty::plain(GEOMETRY), Zone::UTC)?.expr),
            Some(_) => {
                Err(type_error(call.name).hint("pass a GEOMETRY; ST_GeomFromText makes one from text"))
            }
        }
    };
    Ok(kernel.call((), Ty::plain(result), call.args.iter().map(geometry).collect::<Result<_>>()?))
}

fn bind_predicate(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    bind(call, kernel, DataType::Bool)
}

fn from_text(args: &Args<'_>) -> Output {
    let parse = |text| {
        // Empty bytes stand for the text 'null'.
        parse_binary(GEOMETRY, Raw::Quoted(text))
            .ok()
            .filter(|bytes| !bytes.is_empty())
            .ok_or_else(|| value_error("st_geomfromtext").hint("write well-known text, such as 'POINT(1 2)'"))
    };
    let values = args.strings(0)?.iter().map(|text| text.map(parse).transpose());
    Ok(Arc::new(values.collect::<Result<BinaryArray>>().map_err(to_datafusion)?))
}

fn as_text(args: &Args<'_>) -> Output {
    let mut budget = super::text_rows::TextBudget::default();
    let texts = args.binaries(0)?.iter().map(|bytes| budget.spend(|| shape::text(bytes?)));
    let texts: StringArray = texts.collect();
    budget.check(args)?;
    Ok(Arc::new(texts))
}

/// The result is NULL if a geometry is invalid, because the predicates are not defined for it.
fn relate(args: &Args<'_>, predicate: fn(&IntersectionMatrix) -> bool) -> Output {
    let (mut left, mut right) = (LastShape::default(), LastShape::default());
    let mut results = BooleanArray::builder(args.rows);
    for (a, b) in args.binaries(0)?.iter().zip(args.binaries(1)?) {
        let pair = left.decode(a).map_err(to_datafusion)?.zip(right.decode(b).map_err(to_datafusion)?);
        results.append_option(pair.and_then(|(a, b)| guarded(|| predicate(&a.relate(b)))));
    }
    Ok(Arc::new(results.finish()))
}

/// `geo` asserts that its topology graph is consistent, which rounding can break for nearly degenerate shapes.
fn guarded<T>(compute: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(compute)).ok()
}

/// The most recent value of an argument. One side of a predicate is usually a constant or a tag.
#[derive(Default)]
struct LastShape<'a> {
    bytes: Option<&'a [u8]>,
    shape: Option<Geometry>,
}

impl<'a> LastShape<'a> {
    fn decode(&mut self, bytes: Option<&'a [u8]>) -> Result<Option<&Geometry>> {
        if self.bytes != bytes {
            self.shape = bytes.map(shape::valid).transpose()?.flatten();
            self.bytes = bytes;
        }
        Ok(self.shape.as_ref())
    }
}
