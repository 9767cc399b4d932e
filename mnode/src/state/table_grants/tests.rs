//! Grants on tables against a model.
