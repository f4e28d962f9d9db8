//! Requests and answers of a node's private HTTP API, once for the node and for programs that ask it.
//!
//! Every type here is plain data: it holds what JSON holds, checks nothing, and reaches neither socket nor store. Types of
//! requests refuse fields that they do not know. Types of answers ignore them, so that the answer of a later release can be
//! read. Names of types are unique over all files, because the OpenAPI document has them side by side.
//!
//! Which path takes and gives what is written at the node's handlers, and served as `/api/v1/openapi.json`.

pub mod access;
pub mod admission;
pub mod alerts;
pub mod approvals;
pub mod audit;
pub mod boards;
pub mod budgets;
pub mod campaigns;
pub mod challenges;
pub mod clauses;
pub mod consents;
pub mod contract;
pub mod datasets;
pub mod failure;
pub mod feedback;
pub mod health;
pub mod identities;
pub mod invites;
pub mod issues;
pub mod joins;
pub mod keys;
pub mod marketplace;
pub mod members;
pub mod network;
pub mod node;
pub mod notices;
pub mod per_person;
pub mod persons;
pub mod releases;
pub mod runs;
pub mod series;
pub mod subscriptions;
pub mod traffic;
pub mod traffic_rate;
