//! Time charts as SVG.
