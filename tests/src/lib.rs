//! What the end-to-end tests use beside the parts of the demo, which drive Fieldmark from outside.

mod audit;
mod browser;
mod campaign_file;
mod consortium;
mod crowd;
mod hosts;
mod language_models;
mod mock_hub;
mod models;
mod python;
mod server;
mod torchscript;

pub use audit::{audit_log, audited};
pub use browser::{Browser, CHROMIUM, FileServer, Page};
pub use campaign_file::set_keys;
pub use consortium::{COMPANIES, Consortium, OPERATOR};
pub use crowd::{Crowd, two_class_package};
pub use fieldmark_demo::{
    CommandOutput, Digits, LABELS, Node, NodeOptions, Nodes, PAUSE, PIXEL_MAX, Participant, People, Programs,
    Random, Ready, SIDE, SLICES, Spec, answer, together, until,
};
pub use fieldmark_skip::{lacks_root, prepared, skip};
pub use hosts::{Home, Host, Hosts, Line, Pilot, Policy, Proxies, Running, Traffic, or_skip};
pub use language_models::{LANGUAGE_MODELS, LanguageServer, SMOL_Q4, TINY, TINY_Q4, gguf, gguf_package};
pub use mock_hub::MockHub;
pub use models::{MODELS, Packages, packages, user_cache};
pub use python::{python3, tiny_models, transformers_script, with_transformers};
pub use server::{ProcessUsage, Server, descendants};
pub use torchscript::{torchscript, torchscript_with_flag};
