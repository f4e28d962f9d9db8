// A stand-in for NVIDIA's libcuda.so.1. Its cuInit makes the system calls that the real driver is known to make, and returns RESULT
// if the sandbox allowed all of them. It appends the outcome to /dev/nvidia0, which machine.sh backs with a regular file.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { OPERATING_SYSTEM_ERROR = 304, NOT_SUPPORTED = 801, VERSION = 13000 };
#define REQUIRE(condition) do { if (!(condition)) return #condition; } while (0)

static int opens(const char *path, int flags) {
    int file = open(path, flags | O_CLOEXEC, 0666);
    return file >= 0 && close(file) == 0;
}

static void *name_thread(void *is_named) {
    char path[64];
    snprintf(path, sizeof path, "/proc/self/task/%d/comm", gettid());
    *(int *)is_named = opens(path, O_WRONLY | O_CREAT | O_TRUNC);
    return NULL;
}

// Returns the first step that failed, or NULL.
static const char *start(void) {
    REQUIRE(opens("/proc/devices", O_RDONLY));
    REQUIRE(opens("/sys/devices/system/cpu/online", O_RDONLY));
    REQUIRE(opens("/sys/devices/system/node/online", O_RDONLY));
    REQUIRE(opens("/sys/devices/system/memory/block_size_bytes", O_RDONLY));
    REQUIRE(opens("/sys/module/nvidia/initstate", O_RDONLY));
    REQUIRE(opens("/sys/bus/pci/devices/0000:03:00.0/numa_node", O_RDONLY));
    REQUIRE(!opens("/sys/bus/pci/devices/0000:03:00.0/numa_node", O_WRONLY));
    REQUIRE(opens("/dev/nvidia-uvm", O_RDWR));
    int control = open("/dev/nvidiactl", O_RDWR | O_CLOEXEC), is_named = 0;
    // ENOTTY comes from /dev/null, so the sandbox let the call through.
    REQUIRE(ioctl(control, _IOWR('F', 0x2a, char[32]), NULL) < 0 && errno == ENOTTY);
    pthread_t thread;
    REQUIRE(pthread_create(&thread, NULL, name_thread, &is_named) == 0 && pthread_join(thread, NULL) == 0 && is_named);
    int memory = memfd_create("cuda", MFD_CLOEXEC);
    REQUIRE(memory >= 0 && ftruncate(memory, 4096) == 0);
    REQUIRE(mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, memory, 0) != MAP_FAILED);
    REQUIRE(unlink("") < 0 && errno == ENOENT);
    REQUIRE(unlinkat(AT_FDCWD, "", 0) < 0 && errno == ENOENT);
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "cuda-uvmfd-%d", getpid());
    int listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    REQUIRE(bind(listener, (struct sockaddr *)&address, sizeof address) == 0 && listen(listener, 1) == 0);
    return NULL;
}

int cuInit(unsigned flags) {
    static int status = -1;
    if (status < 0) {
        const char *failed = start();
        int log = open("/dev/nvidia0", O_WRONLY | O_APPEND | O_CLOEXEC);
        dprintf(log, "%s: %s\n", program_invocation_short_name, failed ? failed : "started");
        status = failed ? OPERATING_SYSTEM_ERROR : RESULT;
    }
    return status;
}

int cuDriverGetVersion(int *version) { *version = VERSION; return 0; }
int cuDeviceGet(int *device, int ordinal) { *device = ordinal; return 0; }
int cuDevicePrimaryCtxRetain(void **context, int device) { *context = context; return 0; }

int cuGetErrorName(int status, const char **name) { *name = "stub"; return 0; }
int cuGetErrorString(int status, const char **text) { *text = "stub"; return 0; }

// ONNX Runtime's provider is linked against these too.
static int unsupported(void) { return NOT_SUPPORTED; }
#define UNSUPPORTED(name) int name(void) __attribute__((alias("unsupported")));
UNSUPPORTED(cuCtxGetCurrent)
UNSUPPORTED(cuCtxPopCurrent_v2)
UNSUPPORTED(cuCtxPushCurrent_v2)
UNSUPPORTED(cuCtxSetCurrent)
UNSUPPORTED(cuDevicePrimaryCtxRelease_v2)
UNSUPPORTED(cuDeviceTotalMem_v2)
UNSUPPORTED(cuMemGetInfo_v2)
UNSUPPORTED(cuTensorMapEncodeTiled)

// The CUDA runtime finds every function through this one.
int cuGetProcAddress_v2(const char *name, void **function, int version, unsigned long flags, int *found) {
    *function = !strcmp(name, "cuInit") ? (void *)cuInit
        : !strcmp(name, "cuDriverGetVersion") ? (void *)cuDriverGetVersion
        : !strcmp(name, "cuGetProcAddress") ? (void *)cuGetProcAddress_v2
        : (void *)unsupported;
    if (found) *found = 0;
    return 0;
}
