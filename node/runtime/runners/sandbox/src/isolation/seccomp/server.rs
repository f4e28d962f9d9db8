//! What a server needs beyond files. `connect` is not among it: a granted folder may hold somebody's socket.

use seccompiler::{BackendError, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompRule};

/// Being executed, answering those who connect, and placing its threads, without which OpenMP does not start.
pub(super) const CALLS: &[libc::c_long] = &[
    libc::SYS_execve,
    libc::SYS_bind,
    libc::SYS_listen,
    libc::SYS_accept,
    libc::SYS_accept4,
    libc::SYS_getsockname,
    libc::SYS_getpeername,
    libc::SYS_getsockopt,
    libc::SYS_setsockopt,
    libc::SYS_sendto,
    libc::SYS_recvfrom,
    libc::SYS_shutdown,
    libc::SYS_sched_setaffinity,
    libc::SYS_sched_getparam,
    libc::SYS_sched_getscheduler,
];

/// The bits of a socket's type that are no flags.
const TYPE: u64 = 0xf;

/// Unix sockets with connections; those of datagrams could send without one.
pub(super) fn socket() -> Result<SeccompRule, BackendError> {
    let [family, kind] = [libc::AF_UNIX, libc::SOCK_STREAM].map(|number| i64::from(number).unsigned_abs());
    SeccompRule::new(vec![
        SeccompCondition::new(0, SeccompCmpArgLen::Qword, SeccompCmpOp::Eq, family)?,
        SeccompCondition::new(1, SeccompCmpArgLen::Qword, SeccompCmpOp::MaskedEq(TYPE), kind)?,
    ])
}
