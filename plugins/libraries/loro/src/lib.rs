//! The data type `loro`.
