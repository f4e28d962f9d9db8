//! Tests of restored nodes.
