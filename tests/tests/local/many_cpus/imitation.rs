//! Imitates a machine with more CPUs, for one thread and the processes that it starts.
//!
//! Programs count CPUs in `/sys/devices/system/cpu` and with `sched_getaffinity`. The thread gets a mount namespace with another
//! such directory, and a seccomp filter that passes the system call to a second thread (see `seccomp_unotify(2)`).

#![expect(unsafe_code, reason = "seccomp notifications have no safe wrapper")]

use std::fs::{self, File};
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::os::unix::fs::FileExt as _;
use std::sync::mpsc;
use std::{io, thread};

use anyhow::{Context as _, Result, anyhow, ensure};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change};

const DIRECTORY: &str = "/sys/devices/system/cpu";

/// Calls `work` on a thread that sees `cpus` CPUs, a multiple of 64. Skips it without the privilege to mount, or under a CPU quota.
pub(super) fn with_cpus(cpus: usize, work: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    if fieldmark_tests::lacks_root() {
        return Ok(());
    }
    let imitate = || -> Result<Option<String>> {
        if let Err(error) = list(cpus) {
            return Ok(Some(format!("cannot mount a list of CPUs ({error})")));
        }
        let (sender, receiver) = mpsc::sync_channel(1);
        // It starts before the filter, which it would inherit.
        thread::spawn(move || receiver.recv().map(|listener| serve(&listener, cpus)));
        sender.send(intercept()?)?;
        ensure!(usize::try_from(rustix::thread::sched_getaffinity(None)?.count())? == cpus);
        if thread::available_parallelism()?.get() < cpus {
            return Ok(Some("a control group limits the CPUs".to_owned()));
        }
        work().map(|()| None)
    };
    let ended = thread::scope(|scope| scope.spawn(imitate).join());
    let skipped = ended.map_err(|_| anyhow!("the test panicked"))?;
    if let Some(reason) = skipped.with_context(|| format!("with {cpus} CPUs"))? {
        fieldmark_tests::skip(&reason);
    }
    Ok(())
}

fn list(cpus: usize) -> Result<()> {
    // SAFETY: the call takes no pointer, and leaves the descriptor table shared.
    let result = unsafe { libc::unshare(libc::CLONE_NEWNS) };
    ensure!(result == 0, io::Error::last_os_error());
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    mount("tmpfs", DIRECTORY, "tmpfs", MountFlags::empty(), None)?;
    for name in ["online", "possible", "present"] {
        fs::write(format!("{DIRECTORY}/{name}"), format!("0-{}\n", cpus - 1))?;
    }
    Ok(())
}

/// Installs the filter, and returns the descriptor on which its calls arrive.
fn intercept() -> Result<OwnedFd> {
    let instruction = |code: u32, k: u32, jf: u8| -> Result<libc::sock_filter> {
        let code = code.try_into()?;
        Ok(libc::sock_filter { code, jt: 0, jf, k })
    };
    let mut filter = [
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0)?,
        instruction(
            libc::BPF_JMP | libc::BPF_JEQ,
            libc::SYS_sched_getaffinity.try_into()?,
            1,
        )?,
        instruction(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0)?,
        // OpenMP aborts if it cannot move to a CPU that it was told about, so that call succeeds without an effect.
        instruction(
            libc::BPF_JMP | libc::BPF_JEQ,
            libc::SYS_sched_setaffinity.try_into()?,
            1,
        )?,
        instruction(libc::BPF_RET, libc::SECCOMP_RET_ERRNO, 0)?,
        instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0)?,
    ];
    let program = libc::sock_fprog {
        len: filter.len().try_into()?,
        filter: filter.as_mut_ptr(),
    };
    let (mode, flags) = (
        libc::SECCOMP_SET_MODE_FILTER,
        libc::SECCOMP_FILTER_FLAG_NEW_LISTENER,
    );
    // SAFETY: the program and its instructions outlive the call, which copies them.
    let listener = unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) };
    ensure!(listener >= 0, io::Error::last_os_error());
    // SAFETY: the descriptor is new, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(listener.try_into()?) })
}

/// Answers calls until no thread has the filter any more.
fn serve(listener: &OwnedFd, cpus: usize) {
    loop {
        let mut polled = [PollFd::new(listener, PollFlags::IN)];
        if poll(&mut polled, None).is_err() {
            continue;
        }
        if !polled.iter().any(|found| found.revents().contains(PollFlags::IN)) {
            // `ERR` only reports that a signal interrupted the poll.
            match polled
                .iter()
                .any(|found| found.revents().contains(PollFlags::HUP))
            {
                true => return,
                false => continue,
            }
        }
        // SAFETY: the structure consists of integers, and the kernel requires it to be zeroed.
        let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        // SAFETY: the request writes one `seccomp_notif`.
        if unsafe {
            libc::ioctl(
                listener.as_raw_fd(),
                libc::SECCOMP_IOCTL_NOTIF_RECV,
                &raw mut call,
            )
        } != 0
        {
            continue;
        }
        let written = write_mask(&call, cpus);
        let response = libc::seccomp_notif_resp {
            id: call.id,
            error: if written.is_ok() { 0 } else { -libc::EINVAL },
            val: written.unwrap_or(0),
            flags: 0,
        };
        // SAFETY: the request reads one `seccomp_notif_resp`. It fails only if the caller has been interrupted.
        unsafe {
            libc::ioctl(
                listener.as_raw_fd(),
                libc::SECCOMP_IOCTL_NOTIF_SEND,
                &raw const response,
            )
        };
    }
}

/// Writes the affinity mask into the caller's buffer, and returns its length.
fn write_mask(call: &libc::seccomp_notif, cpus: usize) -> Result<i64> {
    let [_, capacity, address, ..] = call.data.args;
    let mask = vec![0xff; cpus / 8];
    ensure!(capacity >= u64::try_from(mask.len())?, "the buffer is too small");
    let memory = File::options()
        .write(true)
        .open(format!("/proc/{}/mem", call.pid))?;
    memory.write_all_at(&mask, address)?;
    Ok(mask.len().try_into()?)
}
