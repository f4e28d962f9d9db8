//! Packages that are built and run by real runners.

mod corrections;
mod environments;
mod exports;
mod heads;
mod language;
mod starting;
mod tables;
