//! The plugin `lww-map`.

types::export_queried_type!(types::map::LwwMap);
