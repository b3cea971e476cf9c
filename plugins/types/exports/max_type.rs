//! The plugin `max-type`.

types::export_type!(types::extreme::Max);
