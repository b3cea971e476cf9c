//! The plugin `lww-map`.

types::export_type!(types::map::LwwMap);
