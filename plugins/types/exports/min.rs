//! The plugin `min`.

types::export_type!(types::extreme::Min);
