//! Local time in a named zone, for both languages.

use model::Zone;
use rquickjs::{Ctx, Function, Object, Value};

/// No zone has a longer name.
const NAME_BYTES_MAX: usize = 64;

/// The object that `calendar.js` describes.
pub(super) fn load<'js>(ctx: &Ctx<'js>) -> rquickjs::Result<Object<'js>> {
    let create: Function<'js> = ctx.eval(include_str!("calendar.js"))?;
    create.call((Function::new(ctx.clone(), zone_offset)?,))
}

/// Seconds east of UTC at an instant, or with `is_local` at a wall-clock time. `None` for an unknown zone.
fn zone_offset(name: Value<'_>, seconds: Value<'_>, is_local: Value<'_>) -> Option<i32> {
    let name = name.get::<String>().ok().filter(|name| name.len() <= NAME_BYTES_MAX)?;
    let (seconds, is_local) = (seconds.get::<i64>().ok()?, is_local.as_bool()?);
    Some(match Zone::parse(&name)? {
        Zone::Named(zone) if is_local => zone.offset_at_local(seconds),
        zone => zone.offset_at(seconds),
    })
}
