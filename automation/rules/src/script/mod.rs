//! Runs the JavaScript and TBEL scripts of nodes, within limits and without I/O.
//!
//! The engine runs only in the child processes of `process`.

mod batcher;
mod cache;
mod calendar;
mod heap;
mod json;
mod numbers;
mod prepared;
mod process;
mod program;
mod result;
mod sandbox;
mod tbel;
#[cfg(test)]
mod tests;
mod throttle;
mod trial;

use model::rules::Message;
use model::{Error, Result};

pub(crate) use self::batcher::Batcher;
use self::prepared::Call;
pub(crate) use self::prepared::{Language, Script, Signature};
use self::process::pool;
pub use self::process::serve_if_script_process;
pub(crate) use self::result::{Change, Relations, ScriptResult};
use self::result::{Failure, Returned, Shape, convert};
pub(crate) use self::trial::test_script;
use crate::script_settings::ScriptSettings;

impl Script {
    /// Like [`Self::new`], and blocks until a script process has compiled it.
    pub(crate) fn compile(
        source: &str,
        language: Language,
        signature: Signature,
        limits: &ScriptSettings,
    ) -> Result<Self> {
        let script = Self::new(source, language, signature, limits)?;
        script.run_apart(None)?;
        Ok(script)
    }

    /// Runs the script, and converts its result. It blocks, so nodes use a [`Batcher`].
    fn call<T: ScriptResult>(&self, message: &Message) -> Result<T> {
        self.check_arguments(message)?;
        convert(self.run_apart(Some((T::SHAPE, message.clone())))?)
    }

    fn run_apart(&self, input: Option<(Shape, Message)>) -> Result<Returned> {
        let answer = pool::run_apart(&[Call { script: self.clone(), input }])?.pop();
        let answer = answer.ok_or_else(|| Error::internal("a script process gave no answer"))?;
        answer.map_err(|(Failure::Fault(error) | Failure::Exception(error))| error)
    }
}
