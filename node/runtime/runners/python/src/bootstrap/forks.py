# A process for each private record: a fork of the one that has loaded the release and seen its public sample alone.
#
# As the other runners do it (`fork.rs` of the sandbox), but that the package's code runs in the process that forks, and that
# clocks go on: a release in Python answers private records only where its author is trusted. A Transformers release has no
# code that could read a clock.

import ctypes
import os
import resource
import signal
import struct

ORDER_BYTES = 16
SOL_SOCKET, SCM_RIGHTS = 1, 1
# Clocks of the kernel: processor time of this process, and time in all.
PROCESSOR, WHOLE = 2, 1


class Part(ctypes.Structure):
    _fields_ = [("start", ctypes.c_void_p), ("length", ctypes.c_size_t)]


class Message(ctypes.Structure):
    _fields_ = [
        ("name", ctypes.c_void_p),
        ("name_length", ctypes.c_uint32),
        ("parts", ctypes.POINTER(Part)),
        ("parts_length", ctypes.c_size_t),
        ("control", ctypes.c_void_p),
        ("control_length", ctypes.c_size_t),
        ("flags", ctypes.c_int),
    ]


def orders(supervisor, calls):
    """Yields (microseconds of the processor, microseconds in all, socket) until the other end is closed."""
    order, control = ctypes.create_string_buffer(ORDER_BYTES), ctypes.create_string_buffer(24)
    part = Part(ctypes.addressof(order), ORDER_BYTES)
    while True:
        message = Message(None, 0, ctypes.pointer(part), 1, ctypes.addressof(control), len(control), 0)
        received = call(calls["recvmsg"], supervisor, ctypes.addressof(message), 0)
        if received == 0:
            return
        _, level, kind, descriptor = struct.unpack_from("@Niii", control)
        if received != ORDER_BYTES or message.control_length < 20 or (level, kind) != (SOL_SOCKET, SCM_RIGHTS):
            raise Broken("received a fork request without a socket")
        yield *struct.unpack("<QQ", order.raw), descriptor


def forked(supervisor, settings):
    """The socket of a record, in a fork that may take so much for it and can neither fork nor change that; None in this
    process once the supervisor has gone."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    calls = settings["calls"]
    for processor, whole, descriptor in orders(supervisor, calls):
        if os.fork() == 0:
            os.close(supervisor)
            _end_after(calls, PROCESSOR, processor)
            _end_after(calls, WHOLE, whole)
            if settings["isolated"]:
                confine(bytes.fromhex(settings["fork_filter"]), calls, ["fork"])
            return descriptor
        os.close(descriptor)
    return None


def spent():
    """Seconds of the processor that this process has taken, all threads together."""
    used = resource.getrusage(resource.RUSAGE_SELF)
    return used.ru_utime + used.ru_stime


def _end_after(calls, clock, micros):
    """Has the kernel kill this process once a clock has gone on by so much."""
    event = ctypes.create_string_buffer(struct.pack("@qii48x", 0, signal.SIGKILL, 0))
    timer = ctypes.c_int()
    call(calls["timer_create"], clock, ctypes.addressof(event), ctypes.addressof(timer))
    seconds, micros = divmod(max(micros, 1), 1_000_000)
    expiry = ctypes.create_string_buffer(struct.pack("@qqqq", 0, 0, seconds, micros * 1000))
    call(calls["timer_settime"], timer.value, 0, ctypes.addressof(expiry), 0)
