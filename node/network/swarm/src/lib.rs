//! Which part of a blob to request from which provider: a state machine without IO.
//!
//! `fieldmark-blobs` drives a [`Schedule`] for each download over QUIC, and the simulator drives the same code over virtual
//! links. The unit is the group, 64 KiB that are verified on their own. Times are in milliseconds and never go back.
//!
//! ```
//! use fieldmark_swarm::{Action, Capacity, Groups, Offer, Schedule};
//! let mut schedule = Schedule::new(100, Groups::from(0..100), 7, 0);
//! let provider = schedule.add_provider();
//! assert_eq!(schedule.next_to_connect(0), Some(provider));
//! schedule.connected(provider, Capacity { requests: 2, request_groups: 256 });
//! assert_eq!(schedule.poll(provider, 0), Some(Action::Inquire));
//! schedule.offered(provider, Offer::Everything, 20);
//! // The last group proves the size of the blob.
//! assert_eq!(schedule.poll(provider, 20), Some(Action::Request { id: 0, groups: 99..100 }));
//! ```

mod groups;
mod provider;
mod schedule;

pub use groups::Groups;
pub use provider::{Capacity, Offer, REQUESTS_MAX};
pub use schedule::{Action, CONNECTIONS_MAX, ProviderId, RequestId, Schedule};
