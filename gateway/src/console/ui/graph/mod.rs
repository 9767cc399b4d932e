//! Directed graphs as SVG.
