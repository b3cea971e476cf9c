//! The plugin `map`.

types::export_queried_type!(types::map::Map);
