//! Functions that describe the session and the server.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::lit;
use model::{DataType, Zone};

use super::call::Call;
use super::registry::Registry;
use crate::expr::{Ty, Typed};

pub(super) fn register(registry: &mut Registry) {
    registry.rewrite("database", 0..=0, |call| {
        let name = ScalarValue::Utf8(call.cx.session.database.clone());
        Ok(Typed::literal(name, Ty::plain(DataType::Varchar(65))))
    });
    registry.rewrite("server_version", 0..=0, |_| Ok(text(model::DIALECT_VERSION)));
    registry.rewrite("client_version", 0..=0, |_| Ok(text(model::DIALECT_VERSION)));
    registry.rewrite("server_status", 0..=0, |_| Ok(Typed::new(lit(1_i32), Ty::plain(DataType::Int))));
    registry.rewrite("current_user", 0..=0, |call| Ok(text(call.cx.user())));
    registry.rewrite("user", 0..=0, |call| Ok(text(call.cx.user())));
    registry.rewrite("timezone", 0..=0, |call| Ok(timezone(call)));
}

fn text(text: &str) -> Typed {
    Typed::new(lit(text), Ty::plain(DataType::Varchar(256)))
}

fn timezone(call: &Call<'_>) -> Typed {
    let seconds = call.zone().offset_at(call.cx.now_ns().div_euclid(1_000_000_000));
    let sign = if seconds < 0 { '-' } else { '+' };
    let minutes = seconds.abs() / 60;
    let offset = format!("{sign}{:02}{:02}", minutes / 60, minutes % 60);
    match call.zone() {
        Zone::Named(tz) => text(&format!("{} ({offset})", tz.name())),
        Zone::Fixed(0) => text("UTC (UTC, +0000)"),
        Zone::Fixed(_) => text(&format!("UTC{offset} ({offset})")),
    }
}
