//! The previous release restores these documents.

use format_testing::frozen::Types;

use super::{Header, Manifest};

#[test]
fn the_documents_of_a_repository_are_frozen() {
    // The name of an object.
    Types::with_text("0000000000000001-2-00000003-4-0000000000000005")
        .json::<Header>("header")
        .json::<Manifest>("manifest")
        .assert_frozen("backup");
}
