//! `tidemark demo --cluster`.

use crate::support::{IS_OPTIMIZED, Turn, tidemark};

#[test]
fn the_demo_loses_no_row_and_cleans_up() {
    let (_turn, scratch) = (Turn::wait(), tempfile::tempdir().unwrap());
    let output = tidemark().args(["demo", "--cluster"]).env("TMPDIR", scratch.path()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    let figure = |name: &str| -> f64 {
        let line = text.lines().find_map(|line| line.trim_start().strip_prefix(name));
        line.unwrap_or_else(|| panic!("no {name}: {text}")).trim_end_matches(" s").trim().parse().unwrap()
    };
    assert!(text.contains("killed dnode") && figure("rows written") >= 4_000.0, "{text}");
    assert_eq!([figure("rows acknowledged"), figure("rows stored")], [figure("rows written"); 2]);
    assert_eq!(figure("matching rows delivered"), figure("rows matching the topic"));
    assert_eq!(figure("lost"), 0.0);
    if IS_OPTIMIZED {
        assert!(figure("delivery resumed after") >= figure("writes resumed after"));
    } else {
        assert!(!text.contains("resumed after"), "{text}");
    }

    assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 0, "the data is removed");
    let addresses = text.lines().filter_map(|line| line.split_once("--grpc ")?.1.split(' ').next());
    assert_eq!(addresses.count(), 3);
    let uses_scratch = |process: &std::fs::DirEntry| {
        let command = std::fs::read(process.path().join("cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&command).contains(scratch.path().to_str().unwrap())
    };
    assert_eq!(
        std::fs::read_dir("/proc").unwrap().flatten().filter(uses_scratch).count(),
        0,
        "no node is left"
    );
}
