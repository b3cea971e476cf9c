//! The plugin `cart`.

types::export_type!(types::cart::Cart);
