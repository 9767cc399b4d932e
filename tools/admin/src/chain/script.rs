//! `tidemark chain test-script`.

use std::process::ExitCode;

use clap::Args;
use executor::Settings;
use model::rules::{ChainCompiler as _, POST_TELEMETRY};
use model::{Code, Error, Result};
use serde_json::{Map, Value, json};
use tool_common::print::print_line;
use tool_common::{note, text_file};

#[derive(Debug, Args)]
pub(super) struct ScriptArgs {
    /// File with the script; `-` is stdin
    #[arg(value_name = "FILE")]
    path: String,
    /// Kind of script, which decides what it must return:
    /// filter, switch, update, generate, json or string
    #[arg(long = "type", value_name = "TYPE", default_value = "filter", hide_possible_values = true)]
    #[arg(verbatim_doc_comment)]
    #[arg(value_parser = ["filter", "switch", "update", "generate", "json", "string"])]
    kind: String,
    /// Language of the script
    #[arg(long, value_name = "LANG", value_parser = ["JS", "TBEL"], ignore_case = true, default_value = "JS")]
    lang: String,
    /// The message's data
    #[arg(long, value_name = "JSON", default_value = "{}")]
    msg: String,
    /// The message's metadata
    #[arg(long, value_name = "JSON", default_value = "{}", value_parser = parse_object)]
    metadata: Map<String, Value>,
    /// The message's type
    #[arg(long, value_name = "TYPE", default_value = POST_TELEMETRY)]
    msg_type: String,
}

fn parse_object(text: &str) -> Result<Map<String, Value>, String> {
    serde_json::from_str(text).map_err(|error| format!("expected a JSON object: {error}"))
}

pub(super) fn run(args: &ScriptArgs) -> Result<ExitCode> {
    let request = json!({
        "script": text_file::read(&args.path, Code::ScriptSyntax, "check the path")?,
        "scriptType": args.kind,
        "scriptLang": args.lang,
        "msg": args.msg,
        "metadata": args.metadata,
        "msgType": args.msg_type,
    });
    let answer = executor::compiler(&Settings::default()).test_script(&request.to_string())?;
    let answer: Value = serde_json::from_str(&answer).map_err(Error::internal)?;
    let text = |key| answer.get(key).and_then(Value::as_str).unwrap_or_default();
    if text("error").is_empty() {
        return print_line(text("output")).map(|()| ExitCode::SUCCESS);
    }
    note(text("error"));
    Ok(ExitCode::FAILURE)
}
