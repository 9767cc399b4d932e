//! Compiles the C part of `script::preempt`.

fn main() {
    const SOURCE: &str = "src/script/preempt/timer.c";
    println!("cargo:rerun-if-changed={SOURCE}");
    cc::Build::new().file(SOURCE).opt_level(2).compile("script_timer");
}
