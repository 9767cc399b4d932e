//! Oversized input is refused early, and messages stay short.

use std::io::{Read as _, repeat};

use super::{Fixture, values};

#[test]
fn a_long_line_is_refused_before_it_is_read() {
    let f = Fixture::new();
    for start in ["ts,v\n2026-01-25,", "{\"ts\":1}\n{\"v\":\""] {
        let mut rest = repeat(b'x').take(64 << 20);
        f.pipe("-", start.as_bytes().chain(&mut rest)).is_refused(&["line=2", "bytes_max=4194304"]);
        assert!(rest.limit() > 54 << 20, "the pipe was read far past the limit");
    }
    let open = format!("ts,v\n2026-01-25,\"{}", ("x".repeat(999) + "\n").repeat(4_300));
    f.load(open, &[]).is_refused(&["line=2", "quote", "4194304"]);
}

#[test]
fn the_widest_table_loads_and_more_columns_are_refused() {
    let f = Fixture::new();
    let file = |columns: usize| {
        let names: String = (1..columns).map(|n| format!(";c{n}")).collect();
        format!("ts{names}\n2026-01-25{}\n", ";a".repeat(columns - 1))
    };
    f.load(file(4_096), &[]).has("c4095", &["a"]);
    f.load(file(4_097), &[]).is_refused(&["columns_max=4096"]);
    f.load(file(50_000), &[]).is_refused(&["line=1 columns_max=5121"]);
    f.load((0..6_000).map(|n| format!("{{\"k{n}\":1}}\n")).collect::<String>(), &[])
        .is_refused(&["columns_max=5121"]);
}

#[test]
fn messages_quote_only_the_start_of_the_input() {
    let f = Fixture::new();
    let long = format!("\u{1b}{}", "ä".repeat(5_000));
    let names: String = (0..2_000).map(|n| format!(",c{n}")).collect();
    for (file, args) in [
        (values(',', &["1", "2", &long]), &[][..]),
        (format!("ts,v\n{long},1\n"), &[]),
        (format!("ts,{long}\n2026-01-25,1\n"), &[]),
        (format!("ts,{long},{long}\n2026-01-25,1,2\n"), &[]),
        (format!("ts,id,v\n2026-01-25,{long},1\n"), &["--tags", "id"]),
        (format!("{long}{names}\n"), &[]),
        (format!("{long}{names}\n"), &["--ts", "x"]),
    ] {
        let failed = f.load(file, args);
        assert!(
            failed.stderr.len() < 1_000 && !failed.stderr.contains('\u{1b}'),
            "{} bytes",
            failed.stderr.len()
        );
        failed.fails(&["ää..."]);
    }
}
