//! Tests of the ledger of a population.
