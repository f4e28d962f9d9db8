//! The analysis against its references.
