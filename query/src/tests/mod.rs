//! Tests that span several layers and need private items.

mod function_codec;
mod layers;
