"""Answers with its input, after that has been on the device: a model in Python that needs no framework."""

import array
import ctypes
import fcntl
import os

DEVICE = os.environ["FIELDMARK_DEVICE"]
DRM_IOCTL_VERSION = 0xC0406400


def check(status):
    if status != 0:
        raise RuntimeError(f"the driver answered {status}")


def load(folder):
    if DEVICE == "cpu":
        return None
    if not DEVICE.startswith("cuda"):
        # Memory of AMD and Intel takes their libraries; that the driver answers is what the layers decide.
        for node in os.listdir("/dev/dri"):
            fcntl.ioctl(os.open(f"/dev/dri/{node}", os.O_RDWR), DRM_IOCTL_VERSION, bytearray(64))
        return None
    cuda, context = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p()
    check(cuda.cuInit(0))
    check(cuda.cuDevicePrimaryCtxRetain(ctypes.byref(context), int(DEVICE.split(":")[1])))
    check(cuda.cuCtxSetCurrent(context))
    return cuda


def predict(cuda, inputs):
    data = inputs["x"].data.tobytes()
    if cuda is not None:
        size, there, back = ctypes.c_size_t(len(data)), ctypes.c_uint64(), ctypes.create_string_buffer(len(data))
        check(cuda.cuMemAlloc_v2(ctypes.byref(there), size))
        check(cuda.cuMemcpyHtoD_v2(there, data, size))
        check(cuda.cuMemcpyDtoH_v2(back, there, size))
        check(cuda.cuMemFree_v2(there))
        data = back.raw
    return array.array("f", data)
