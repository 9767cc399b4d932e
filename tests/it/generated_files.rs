//! `tidemark completions` and `tidemark man`.

use std::process::Command;

use crate::support::tidemark;

fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn every_shell_gets_a_script() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = stdout(tidemark().args(["completions", shell]));
        assert!(script.contains("test-script") && script.contains("data-dir"), "{shell}");
    }
}

#[test]
#[ignore = "real clients: needs Bash; run tests/clients/run"]
fn bash_completes_commands_flags_and_values() {
    let complete = |words: &str| {
        let script = format!(
            "eval \"$(\"$0\" completions bash)\"; COMP_WORDS=(tidemark {words}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
             _tidemark tidemark \"${{COMP_WORDS[COMP_CWORD]}}\" \"${{COMP_WORDS[COMP_CWORD-1]}}\"; echo \"${{COMPREPLY[@]}}\""
        );
        stdout(Command::new("bash").args(["-c", &script]).arg(tidemark().get_program()))
    };
    assert_eq!(complete("subs"), "subscribe\n");
    assert_eq!(complete("chain test-script --msg-"), "--msg-type\n");
    assert_eq!(complete("sql -o js"), "json\n");
}

#[test]
fn every_command_in_the_help_has_a_man_page() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("man/man1");
    assert_eq!(stdout(tidemark().arg("man").arg(&dir).env("TIDEMARK_PASSWORD", "hunter2")), "");
    let page = |name: &str| std::fs::read_to_string(dir.join(format!("{name}.1"))).expect(name);

    let help = stdout(tidemark().arg("--help"));
    let commands = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let commands: Vec<_> = commands.map_while(|line| line.split_whitespace().next()).collect();
    assert!(commands.contains(&"serve"), "{help}");
    for command in commands {
        let text = page(&format!("tidemark-{command}"));
        assert!(text.contains(".SH SYNOPSIS") && !text.contains("hunter2"), "{text}");
    }
    assert!(page("tidemark-chain-import").contains("TIDEMARK_HOST"), "inherited flags are listed");
    let serve = page("tidemark-serve");
    assert!(serve.contains(".SH NOTES") && serve.contains("\n    tidemark serve"), "{serve}");
    assert!(!serve.contains("held"), "hidden flags stay hidden: {serve}");
}

#[test]
fn man_names_the_directory_that_it_cannot_create() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let output = tidemark().arg("man").arg(file.path()).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(error.contains(&format!("cannot write {}", file.path().display())), "{error}");
}
