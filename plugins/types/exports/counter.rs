//! The plugin `counter`.

types::export_type!(types::counter::Counter);
