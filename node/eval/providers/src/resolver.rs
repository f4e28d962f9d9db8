//! The addresses of a server's name, remembered for a while.
//!
//! The client asks for them before each request, also where a connection stands, and would start a thread each time.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use ureq::config::Config;
use ureq::http::Uri;
use ureq::http::uri::Authority;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;

/// A name may move to another machine.
const KNOWN_MAX: Duration = Duration::from_secs(60);

/// Looks names up as usual, and remembers the last.
#[derive(Debug, Default)]
pub(crate) struct Remembering {
    system: DefaultResolver,
    last: Mutex<Option<Known>>,
}

#[derive(Debug)]
struct Known {
    name: Authority,
    since: Instant,
    addresses: ResolvedSocketAddrs,
}

impl Resolver for Remembering {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let Some(name) = uri.authority() else {
            return self.system.resolve(uri, config, timeout);
        };
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = &*last
            && known.name == *name
            && known.since.elapsed() < KNOWN_MAX
        {
            return Ok(known.addresses.clone());
        }
        let addresses = self.system.resolve(uri, config, timeout)?;
        *last = Some(Known {
            name: name.clone(),
            since: Instant::now(),
            addresses: addresses.clone(),
        });
        Ok(addresses)
    }
}
