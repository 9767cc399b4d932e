//! Reads a script from a node's configuration.

use model::Result;

use crate::node::Setup;
use crate::script::{Language, Script, Signature};

impl Script {
    /// Reads `scriptLang` and the script of that language, which is required.
    pub(crate) fn of_config(
        setup: &mut Setup<'_>,
        js_key: &str,
        tbel_key: &str,
        signature: Signature,
    ) -> Result<Self> {
        Self::read(setup, [js_key, tbel_key], signature, None)
    }

    /// Like [`Self::of_config`], but a configuration with neither script gets `default_js`.
    pub(crate) fn of_config_or(
        setup: &mut Setup<'_>,
        js_key: &str,
        tbel_key: &str,
        signature: Signature,
        default_js: &str,
    ) -> Result<Self> {
        Self::read(setup, [js_key, tbel_key], signature, Some(default_js))
    }

    fn read(
        setup: &mut Setup<'_>,
        keys: [&str; 2],
        signature: Signature,
        default_js: Option<&str>,
    ) -> Result<Self> {
        let (limits, checks, level) = (setup.scripts, setup.checks_scripts, setup.info.level);
        let build = |source: &str, language| {
            if checks {
                Self::compile(source, language, signature, limits)
            } else {
                Self::new(source, language, signature, limits)
            }
        };
        let ([js_key, tbel_key], config) = (keys, &mut *setup.config);
        let (js, tbel) = (config.text(js_key)?, config.text(tbel_key)?);
        // Files that are older than TBEL have no `scriptLang`.
        let implied = if js.is_some() { Language::JavaScript } else { Language::Tbel };
        let language = config.choice("scriptLang", Language::CHOICES)?.unwrap_or(implied);
        if let (None, None, Some(source)) = (&js, &tbel, default_js) {
            return build(source, Language::JavaScript);
        }
        // The other language's key often holds a stale script, so it is never a fallback.
        let (key, source) = if language == Language::Tbel { (tbel_key, tbel) } else { (js_key, js) };
        let source = source.ok_or_else(|| config.invalid(key, "is required"))?;
        build(&source, language.at(level))
    }
}
