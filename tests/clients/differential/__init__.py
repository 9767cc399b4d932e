"""Seeded differential tests: standard SQL against DuckDB, and the dialect against plain loops."""
