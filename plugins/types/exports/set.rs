//! The plugin `set`.

types::export_type!(types::set::Set);
