//! The plugin `set`.

types::export_queried_type!(types::set::Set);
