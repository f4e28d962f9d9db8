//! The filters, run as the kernel would run them.

use super::*;

const DRIVERS: [Driver; 4] = [Driver::Nvidia, Driver::Dxg, Driver::Drm, Driver::Kfd];
const OUTWARD: [libc::c_long; 17] = [
    libc::SYS_socket,
    libc::SYS_connect,
    libc::SYS_sendto,
    libc::SYS_sendmsg,
    libc::SYS_kill,
    libc::SYS_ptrace,
    libc::SYS_mount,
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_bpf,
    libc::SYS_io_uring_setup,
    libc::SYS_memfd_create,
    libc::SYS_process_vm_readv,
    libc::SYS_pidfd_open,
    libc::SYS_userfaultfd,
    libc::SYS_perf_event_open,
    libc::SYS_keyctl,
];
const BY_NAME: [libc::c_long; 4] = [
    libc::SYS_execve,
    libc::SYS_execveat,
    libc::SYS_openat,
    libc::SYS_statx,
];

#[test]
fn nothing_that_reaches_outside_is_on_the_lists_that_releases_run_behind() {
    for calls in [Calls::Compute, Calls::Interpreter] {
        let rules = allowed(calls, false, &[]).unwrap();
        for call in OUTWARD {
            assert!(!rules.contains_key(&call), "{calls:?}: call {call}");
        }
        assert_eq!(rules[&libc::SYS_clone].len(), 1, "threads only");
    }
    let rules = allowed(Calls::Compute, false, &[]).unwrap();
    for call in BY_NAME {
        assert!(!rules.contains_key(&call), "call {call}");
    }
    for call in [
        libc::SYS_execve,
        libc::SYS_execveat,
        libc::SYS_ptrace,
        libc::SYS_connect,
    ] {
        assert!(
            !allowed(Calls::Compute, false, &DRIVERS)
                .unwrap()
                .contains_key(&call),
            "call {call}"
        );
    }
}

fn lets_through(calls: Calls, number: libc::c_long, arguments: &[u64]) -> bool {
    lets_through_with(calls, &[], number, arguments)
}

fn lets_through_with(calls: Calls, drivers: &[Driver], number: libc::c_long, arguments: &[u64]) -> bool {
    let program = compile(
        allowed(calls, false, drivers).unwrap(),
        denied(),
        SeccompAction::Allow,
    );
    passes(&program.unwrap(), number, arguments)
}

/// Whether a filter lets a call through: runs its program, of the few instructions that the compiler uses.
fn passes(program: &BpfProgram, number: libc::c_long, arguments: &[u64]) -> bool {
    // What the kernel shows it: number, architecture, two words of an address, the arguments. The second
    // instruction asks for the architecture.
    let mut words = vec![u32::try_from(number).unwrap(), program[1].k, 0, 0];
    words.extend(
        arguments
            .iter()
            .flat_map(|value| [value & 0xffff_ffff, value >> 32])
            .map(|half| u32::try_from(half).unwrap()),
    );
    words.resize(16, 0);
    let (mut at, mut word) = (0, 0);
    loop {
        let instruction = &program[at];
        let operand = usize::try_from(instruction.k).unwrap();
        let jump = |holds: bool| usize::from(if holds { instruction.jt } else { instruction.jf });
        at += 1;
        match instruction.code {
            0x20 => word = words[operand / 4],
            0x54 => word &= instruction.k,
            0x05 => at += operand,
            0x15 => at += jump(word == instruction.k),
            0x06 => return instruction.k == libc::SECCOMP_RET_ALLOW,
            other => panic!("instruction {other:#x}"),
        }
    }
}

#[test]
fn memory_that_no_limit_counts_is_refused() {
    let maps = |calls, flags: libc::c_int| {
        let flags = i64::from(flags).unsigned_abs();
        lets_through(calls, libc::SYS_mmap, &[0, 4096, 3, flags, u64::MAX, 0])
    };
    let private = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    for calls in [Calls::Compute, Calls::Interpreter] {
        for flags in [
            private,
            private | libc::MAP_STACK | libc::MAP_NORESERVE,
            libc::MAP_PRIVATE | libc::MAP_FIXED,
            libc::MAP_SHARED,
        ] {
            assert!(maps(calls, flags), "{calls:?} {flags:#x}");
        }
        for flags in [
            libc::MAP_SHARED | libc::MAP_ANONYMOUS,
            libc::MAP_SHARED_VALIDATE | libc::MAP_ANONYMOUS,
            private | libc::MAP_GROWSDOWN,
            private | libc::MAP_HUGETLB,
        ] {
            assert!(!maps(calls, flags), "{calls:?} {flags:#x}");
        }
    }
    let shared = i64::from(libc::MAP_SHARED | libc::MAP_ANONYMOUS).unsigned_abs();
    assert!(lets_through_with(
        Calls::Compute,
        &[Driver::Nvidia],
        libc::SYS_mmap,
        &[0, 4096, 3, shared]
    ));
}

#[test]
fn a_gpu_runner_makes_the_one_kind_of_socket_that_its_driver_needs() {
    let makes = |family: libc::c_int, kind: libc::c_int| {
        let [family, kind] = [family, kind].map(|value| i64::from(value).unsigned_abs());
        lets_through_with(
            Calls::Interpreter,
            &[Driver::Nvidia],
            libc::SYS_socket,
            &[family, kind, 0],
        )
    };
    assert!(makes(libc::AF_UNIX, libc::SOCK_SEQPACKET | libc::SOCK_CLOEXEC));
    for (family, kind) in [
        (libc::AF_INET, libc::SOCK_STREAM | libc::SOCK_CLOEXEC),
        (libc::AF_UNIX, libc::SOCK_STREAM | libc::SOCK_CLOEXEC),
        (libc::AF_NETLINK, libc::SOCK_RAW),
    ] {
        assert!(!makes(family, kind), "{family} {kind:#x}");
    }
}

#[test]
fn only_a_cuda_runner_makes_memory_files_and_none_with_huge_pages() {
    for calls in [Calls::Compute, Calls::Interpreter, Calls::Server] {
        for driver in DRIVERS {
            let makes = |flags: libc::c_uint| {
                lets_through_with(calls, &[driver], libc::SYS_memfd_create, &[0, flags.into()])
            };
            assert_eq!(
                makes(libc::MFD_CLOEXEC),
                driver.is_for_cuda(),
                "{calls:?} {driver:?}"
            );
            assert!(!makes(libc::MFD_CLOEXEC | libc::MFD_HUGETLB));
        }
        assert!(!lets_through(calls, libc::SYS_memfd_create, &[]));
    }
}

/// aarch64 has only the second call of each pair, and its C library uses that one.
#[test]
#[cfg(target_arch = "x86_64")]
fn a_legacy_call_is_allowed_only_together_with_its_form_on_aarch64() {
    let pairs = [
        (libc::SYS_access, libc::SYS_faccessat),
        (libc::SYS_chmod, libc::SYS_fchmodat),
        (libc::SYS_dup2, libc::SYS_dup3),
        (libc::SYS_epoll_wait, libc::SYS_epoll_pwait),
        (libc::SYS_fork, libc::SYS_clone),
        (libc::SYS_getrlimit, libc::SYS_prlimit64),
        (libc::SYS_link, libc::SYS_linkat),
        (libc::SYS_lstat, libc::SYS_newfstatat),
        (libc::SYS_mkdir, libc::SYS_mkdirat),
        (libc::SYS_open, libc::SYS_openat),
        (libc::SYS_pipe, libc::SYS_pipe2),
        (libc::SYS_poll, libc::SYS_ppoll),
        (libc::SYS_readlink, libc::SYS_readlinkat),
        (libc::SYS_rename, libc::SYS_renameat),
        (libc::SYS_rmdir, libc::SYS_unlinkat),
        (libc::SYS_select, libc::SYS_pselect6),
        (libc::SYS_stat, libc::SYS_newfstatat),
        (libc::SYS_symlink, libc::SYS_symlinkat),
        (libc::SYS_time, libc::SYS_clock_gettime),
        (libc::SYS_unlink, libc::SYS_unlinkat),
        (libc::SYS_utimes, libc::SYS_utimensat),
        (libc::SYS_vfork, libc::SYS_clone),
    ];
    for calls in [Calls::Compute, Calls::Server, Calls::Interpreter, Calls::Install] {
        for drivers in DRIVERS.chunks(1).chain([&[][..]]) {
            let rules = allowed(calls, false, drivers).unwrap();
            for (legacy, generic) in pairs.iter().filter(|(legacy, _)| rules.contains_key(legacy)) {
                assert!(
                    rules.contains_key(generic),
                    "{calls:?} {drivers:?}: call {legacy}"
                );
            }
        }
    }
}

#[test]
fn no_socket_is_asked_about_the_network_and_no_debugger_let_in() {
    for calls in [Calls::Compute, Calls::Interpreter, Calls::Server] {
        let controls = |command| lets_through_with(calls, &DRIVERS, libc::SYS_ioctl, &[3, command]);
        for command in [0x8912, 0x8915, 0x8927, 0x5412] {
            assert!(!controls(command), "{calls:?} {command:#x}");
        }
        assert!(controls(libc::FIOCLEX) && controls(libc::TCGETS));
    }
    let dumpable = |calls, value| lets_through(calls, libc::SYS_prctl, &[4, value]);
    assert!(dumpable(Calls::Interpreter, 0) && !dumpable(Calls::Interpreter, 1));
    assert!(!dumpable(Calls::Compute, 0));
}

#[test]
fn the_vector_length_can_be_read_but_not_set() {
    for calls in [Calls::Compute, Calls::Interpreter, Calls::Server, Calls::Install] {
        for forks in [false, true] {
            let rules = allowed(calls, forks, &[]).unwrap();
            let program = compile(rules, denied(), SeccompAction::Allow).unwrap();
            // `PR_SVE_GET_VL`, `PR_SME_GET_VL`, `PR_SVE_SET_VL` and `PR_SME_SET_VL`.
            let passed = [51, 64, 50, 63].map(|option| passes(&program, libc::SYS_prctl, &[option]));
            assert_eq!(passed, [true, true, false, false], "{calls:?}");
        }
    }
}

#[test]
fn a_drivers_commands_pass_only_with_its_node() {
    let commands = [
        ("/dev/nvidiactl", 0xc020_462a),
        ("/dev/nvidiactl", 0x3000_0001),
        ("/dev/dxg", 0xc010_4714),
        ("/dev/dri/renderD128", 0xc040_6400),
        ("/dev/kfd", 0x8008_4b01),
    ];
    for calls in [Calls::Compute, Calls::Interpreter, Calls::Server] {
        for (owner, command) in commands {
            assert!(!lets_through(calls, libc::SYS_ioctl, &[3, command]));
            for (node, _) in commands {
                let drivers = Driver::behind(&[node.into()]);
                let passes = lets_through_with(calls, &drivers, libc::SYS_ioctl, &[3, command]);
                assert_eq!(passes, node == owner, "{calls:?} {node} {command:#x}");
            }
        }
        assert!(!lets_through(calls, libc::SYS_mbind, &[]));
    }
    let rules = allowed(Calls::Compute, false, &[Driver::Drm, Driver::Kfd]).unwrap();
    assert!(OUTWARD.iter().all(|call| !rules.contains_key(call)));
}

#[test]
fn a_fork_can_neither_fork_nor_wait_nor_tell_the_time() {
    let (forking, fork) = (forking().unwrap(), in_fork().unwrap());
    let in_both =
        |call, arguments: &[u64]| passes(&forking, call, arguments) && passes(&fork, call, arguments);
    let copy = [i64::from(libc::SIGCHLD).unsigned_abs()];
    assert!(passes(&forking, libc::SYS_clone, &copy) && !passes(&fork, libc::SYS_clone, &copy));
    for call in [
        libc::SYS_getpid,
        libc::SYS_getppid,
        libc::SYS_gettid,
        libc::SYS_getrusage,
        libc::SYS_nanosleep,
        libc::SYS_ppoll,
        libc::SYS_recvmsg,
        libc::SYS_seccomp,
        libc::SYS_sysinfo,
        libc::SYS_tgkill,
        libc::SYS_timer_settime,
    ] {
        assert!(!in_both(call, &[]), "call {call}");
    }
    for call in [
        libc::SYS_read,
        libc::SYS_write,
        libc::SYS_mmap,
        libc::SYS_exit_group,
    ] {
        assert!(in_both(call, &[]), "call {call}");
    }
    let futex = |operation: libc::c_int| {
        let operation = operation | libc::FUTEX_PRIVATE_FLAG;
        in_both(libc::SYS_futex, &[0, i64::from(operation).unsigned_abs()])
    };
    assert!(futex(libc::FUTEX_WAKE) && !futex(libc::FUTEX_WAIT));
    let clock = |clock: libc::clockid_t| in_both(libc::SYS_clock_gettime, &[i64::from(clock).unsigned_abs()]);
    assert!(clock(libc::CLOCK_THREAD_CPUTIME_ID) && !clock(libc::CLOCK_MONOTONIC));
}

#[test]
fn all_filters_compile() {
    for calls in [Calls::Compute, Calls::Server, Calls::Interpreter, Calls::Install] {
        compile(
            allowed(calls, false, &[]).unwrap(),
            SeccompAction::Errno(1),
            SeccompAction::Allow,
        )
        .unwrap();
    }
    let program = no_execute_program(false).unwrap();
    assert!(!program.is_empty() && program.len().is_multiple_of(8));
}
