//! The plugin `map`.

types::export_type!(types::map::Map);
