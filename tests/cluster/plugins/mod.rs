//! Writing, uploading, checking and upgrading plugins.

pub mod authors;
pub mod compiled_rules;
pub mod faulty_rules;
pub mod guests;
pub mod hostile;
pub mod large_values;
pub mod laws;
pub mod loading_plugins;
pub mod mistakes;
pub mod plugin_upgrades;
pub mod removed_plugins;
pub mod script_loop;
pub mod script_slips;
pub mod scripts;
pub mod stored_plugins;
pub mod uploading;
pub mod versions;
