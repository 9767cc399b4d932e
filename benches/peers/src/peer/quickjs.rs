//! A script call with nothing around it, on rquickjs, the library of Tidemark's script nodes.

use rquickjs::{Context, Function, Object, Runtime};

use crate::error::{Error, Result};
use crate::figures::{Cost, Meter};

/// Calls the filter `body` once for each JSON payload, with the metadata that a device's message has.
pub fn filter(body: &str, payloads: &[String]) -> Result<Cost> {
    let runtime = Runtime::new().map_err(Error::peer("QuickJS"))?;
    let context = Context::full(&runtime).map_err(Error::peer("QuickJS"))?;
    let meter = Meter::start_all([])?;
    let called = context.with(|js| {
        let function: Function<'_> = js.eval(format!("(function (msg, metadata, msgType) {{ {body} }})"))?;
        payloads.iter().try_fold(true, |all, payload| {
            let metadata = Object::new(js.clone())?;
            for (key, value) in [("deviceName", "d0"), ("deviceType", "meters"), ("ts", "1700000000000")] {
                metadata.set(key, value)?;
            }
            let arguments = (js.json_parse(payload.as_str())?, metadata, "POST_TELEMETRY_REQUEST");
            Ok::<_, rquickjs::Error>(function.call::<_, bool>(arguments)? && all)
        })
    });
    if !called.map_err(Error::peer("QuickJS"))? {
        return Err(Error::Odd("the filter rejected a message".into()));
    }
    meter.stop()
}
