//! Keeps a refused proxy password from being sent again, because company directories lock an account after a few failures.
//!
//! Connections that open at the same moment take turns until the proxy has accepted one, so a wrong password is sent only once.
//! The state is in memory: a new process, which may have a new password, tries again.

use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectionDetails, Connector, DefaultConnector, Transport};
use ureq::{Agent, Error, Proxy};

use crate::client;

/// How long to wait before calling [`Login::attempt`] again.
pub const POLL: Duration = Duration::from_millis(20);
/// What happened, in an error message.
pub const REFUSED: &str = "the proxy refused the password (407), so it is not sent again for an hour";

const REFUSAL_TIME: Duration = Duration::from_hours(1);
/// How long connections open concurrently after a success. It is short, because the password can expire at any time.
const ACCEPTANCE_TIME: Duration = Duration::from_secs(10);
/// A proxy checks the password before it contacts the target, so a longer silence counts as acceptance.
const TRIAL_MAX: Duration = Duration::from_secs(5);
const CHECK_MAX: Duration = Duration::from_secs(15);

/// The proxy's last response to one password. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Login(Arc<Mutex<State>>);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Unknown,
    /// One connection is testing the password, and the others wait.
    Trial(Instant),
    Accepted(Instant),
    Refused(Instant),
}

/// Permission to send the password once. Drop it if the response says nothing about the password.
#[derive(Debug)]
pub struct Attempt {
    login: Login,
    started: Instant,
}

/// The connector of ureq agents that may use a proxy. It sends the password only when its [`Login`] allows that.
#[derive(Debug)]
pub struct LoginConnector {
    login: Login,
    inner: DefaultConnector,
}

/// The password was refused within the last hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refused;

impl Login {
    /// The login for the proxy in this process's environment.
    #[must_use]
    pub fn shared() -> Self {
        static SHARED: LazyLock<Login> = LazyLock::new(Login::default);
        SHARED.clone()
    }

    /// A connector for [`Agent::with_parts`].
    #[must_use]
    pub fn connector(self) -> LoginConnector {
        LoginConnector {
            login: self,
            inner: DefaultConnector::new(),
        }
    }

    /// The time until a refused password is sent again; `None` if it is not being withheld.
    #[must_use]
    pub fn refusal(&self) -> Option<Duration> {
        match *self.state() {
            State::Refused(at) => REFUSAL_TIME.checked_sub(at.elapsed()),
            _ => None,
        }
    }

    /// Asks to send the password. Returns `None` while another connection is testing it.
    ///
    /// # Errors
    /// The password must not be sent.
    pub fn attempt(&self) -> Result<Option<Attempt>, Refused> {
        self.attempt_at(Instant::now())
    }

    fn attempt_at(&self, now: Instant) -> Result<Option<Attempt>, Refused> {
        let mut state = self.state();
        *state = match *state {
            State::Refused(at) if now < at + REFUSAL_TIME => return Err(Refused),
            State::Trial(at) if now < at + TRIAL_MAX => return Ok(None),
            State::Trial(_) => State::Accepted(now),
            State::Accepted(at) if now < at + ACCEPTANCE_TIME => State::Accepted(at),
            _ => State::Trial(now),
        };
        Ok(Some(Attempt {
            login: self.clone(),
            started: now,
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Attempt {
    /// Records that the proxy opened the tunnel. This does not lift a refusal that came in the meantime.
    pub fn accepted(self) {
        let mut state = self.login.state();
        if !matches!(*state, State::Refused(_)) {
            *state = State::Accepted(Instant::now());
        }
    }

    /// Records that the proxy responded with 407.
    pub fn refused(self) {
        *self.login.state() = State::Refused(Instant::now());
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut state = self.login.state();
        if *state == State::Trial(self.started) {
            *state = State::Unknown;
        }
    }
}

impl Connector for LoginConnector {
    type Out = Box<dyn Transport>;

    fn connect(&self, details: &ConnectionDetails<'_>, _: Option<()>) -> Result<Option<Self::Out>, Error> {
        let connect = || self.inner.connect(details, None);
        let proxy = details.config.proxy();
        if !proxy.is_some_and(|proxy| has_password(proxy) && !proxy.is_no_proxy(details.uri)) {
            return connect();
        }
        let refused = || Error::ConnectProxyFailed(REFUSED.to_owned());
        let attempt = loop {
            match self.login.attempt().map_err(|Refused| refused())? {
                Some(attempt) => break attempt,
                None => std::thread::sleep(POLL),
            }
        };
        match connect() {
            // ureq reports the proxy's status only in this text.
            Err(Error::ConnectProxyFailed(reason)) if reason.contains(" 407/") => {
                attempt.refused();
                Err(refused())
            }
            connected => connected.inspect(|_| attempt.accepted()),
        }
    }
}

/// Tests the password of the environment's proxy with a `HEAD` request, before starting a program that would retry a wrong one.
/// Sends nothing unless `url` is reached through a proxy with a password.
///
/// # Errors
/// The proxy refuses the password. Other failures are left for the program to report.
pub fn check_password(url: &str) -> Result<(), Refused> {
    let applies =
        |proxy: &Proxy| has_password(proxy) && url.parse().is_ok_and(|uri| !proxy.is_no_proxy(&uri));
    let Some(proxy) = from_env().filter(applies) else {
        return Ok(());
    };
    let config = client::config()
        .proxy(Some(proxy))
        .tls_config(client::tls(client::roots(&[])))
        .timeout_global(Some(CHECK_MAX));
    let agent = Agent::with_parts(
        config.build(),
        Login::shared().connector(),
        DefaultResolver::default(),
    );
    drop(agent.head(url).call());
    Login::shared().refusal().map_or(Ok(()), |_| Err(Refused))
}

/// The proxy that the environment names.
#[must_use]
pub fn from_env() -> Option<Proxy> {
    let no_proxy = std::env::var("NO_PROXY").or_else(|_| std::env::var("no_proxy"));
    tunnelling(&Proxy::try_from_env()?, &no_proxy.unwrap_or_default()).ok()
}

/// The proxy at `url`, for every host.
///
/// # Errors
/// The URL is invalid.
pub fn parse(url: &str) -> Result<Proxy, Error> {
    tunnelling(&Proxy::new(url)?, "")
}

/// Makes plain HTTP use a tunnel too, because [`LoginConnector`] does not see the response to a forwarded request.
fn tunnelling(proxy: &Proxy, no_proxy: &str) -> Result<Proxy, Error> {
    let mut builder = Proxy::builder(proxy.protocol())
        .host(proxy.host())
        .port(proxy.port());
    if let Some(username) = proxy.username() {
        builder = builder.username(username);
    }
    if let Some(password) = proxy.password() {
        builder = builder.password(password);
    }
    for host in no_proxy.split(',').map(str::trim).filter(|host| !host.is_empty()) {
        builder = builder.no_proxy(host);
        // Such as `192.168.`
        if host.ends_with('.') {
            builder = builder.no_proxy(&format!("{host}*"));
        }
    }
    builder.force_tunnel(true).build()
}

fn has_password(proxy: &Proxy) -> bool {
    proxy.username().or(proxy.password()).is_some()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn a_refused_password_is_withheld_for_an_hour_and_then_tested_by_one_connection() {
        let login = Login::default();
        login.attempt().unwrap().unwrap().refused();
        let after = |minutes| login.attempt_at(Instant::now() + Duration::from_mins(minutes));
        assert!(login.refusal().is_some() && after(59).is_err());
        let trial = after(61).unwrap().unwrap();
        assert!(after(61).unwrap().is_none());
        trial.accepted();
        let concurrent = [login.attempt().unwrap(), login.attempt().unwrap()];
        assert!(concurrent.iter().all(Option::is_some) && login.refusal().is_none());
    }

    #[test]
    fn a_cancelled_or_silent_trial_does_not_block_other_connections() {
        let (login, now) = (Login::default(), Instant::now());
        drop(login.attempt_at(now));
        let _silent = login.attempt_at(now).unwrap().unwrap();
        assert!(login.attempt_at(now).unwrap().is_none());
        assert!(login.attempt_at(now + TRIAL_MAX).unwrap().is_some());
    }

    #[test]
    fn a_tunnelling_proxy_keeps_its_address_password_and_exceptions() {
        let proxy = Proxy::new("http://me:p%40ss%25@[::1]:3128").unwrap();
        let own = tunnelling(&proxy, "10., .b.test").unwrap();
        assert_eq!(
            (own.host(), own.port(), own.password()),
            (proxy.host(), 3128, Some("p@ss%"))
        );
        let is_direct = |url: &str| own.is_no_proxy(&url.parse().unwrap());
        assert!(is_direct("http://10.1.2.3"));
        assert!(own.force_tunnel() && is_direct("http://x.b.test") && !is_direct("http://c.test"));
    }

    #[test]
    fn concurrent_requests_send_a_refused_password_once() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = parse(&format!("http://me:old@{}", listener.local_addr().unwrap())).unwrap();
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&requests);
        std::thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let mut lines = BufReader::new(&client).lines().map_while(Result::ok);
                assert!(lines.any(|line| line.is_empty()));
                counted.fetch_add(1, Ordering::Relaxed);
                client.write_all(b"HTTP/1.1 407 No\r\n\r\n").unwrap();
            }
        });
        let config = client::config().proxy(Some(proxy)).build();
        let agent = Agent::with_parts(config, Login::default().connector(), DefaultResolver::default());
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    let error = agent.get("http://hub.invalid/").call().unwrap_err();
                    assert!(error.to_string().contains(REFUSED), "{error}");
                });
            }
        });
        assert_eq!(requests.load(Ordering::Relaxed), 1);
    }
}
