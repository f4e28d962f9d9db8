//! The allocator of a stateless graph on CUDA, which replaces ONNX Runtime's arena and zeroes every block that it hands out.
//!
//! That covers tensors and the workspaces that ONNX Runtime allocates. It does not cover pinned host memory, what cuBLAS and cuDNN
//! allocate themselves, or on-chip memory. Freed blocks are kept by size, so once every shape has run, no record can run out of memory.
//! Zeroing and kernels share one stream, which keeps them in order.
#![expect(
    unsafe_code,
    reason = "the C interfaces of CUDA and of ONNX Runtime's allocators"
)]

use std::collections::BTreeMap;
use std::ffi::{CStr, c_int, c_void};
use std::ptr::null_mut;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ort::AsPointer as _;
use ort::environment::Environment;
use ort::ep::CUDA;
use ort::memory::{AllocationDevice, AllocatorType, MemoryInfo, MemoryType};
use ort::sys::{ORT_API_VERSION, OrtAllocator, OrtMemoryInfo};

use crate::load::Settings;

/// Sizes are rounded up to this, as in the arena.
const BLOCK_BYTES: usize = 256;

type SetDevice = unsafe extern "C" fn(c_int) -> c_int;
type StreamCreate = unsafe extern "C" fn(*mut *mut c_void) -> c_int;
type Malloc = unsafe extern "C" fn(*mut *mut c_void, usize) -> c_int;
type Memset = unsafe extern "C" fn(*mut c_void, c_int, usize, *mut c_void) -> c_int;

const INTERFACE: OrtAllocator = OrtAllocator {
    version: ORT_API_VERSION,
    Alloc: Some(allocate),
    Free: Some(free),
    Info: Some(info),
    Reserve: None,
    GetStats: None,
    AllocOnStream: None,
};

/// A CUDA stream that is never destroyed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stream(*mut c_void);

impl Stream {
    /// Makes the provider run its kernels and copies on this stream.
    pub(crate) fn attach(self, provider: CUDA) -> CUDA {
        // SAFETY: the stream lives as long as the process.
        unsafe { provider.with_compute_stream(self.0.cast()) }
    }
}

/// An allocator that ONNX Runtime calls through a pointer to its first field.
#[repr(C)]
pub(crate) struct Allocator {
    interface: OrtAllocator,
    info: MemoryInfo<'static>,
    malloc: Malloc,
    memset: Memset,
    pub(crate) stream: Stream,
    bytes_max: u64,
    blocks: Mutex<Blocks>,
}

#[derive(Default)]
struct Blocks {
    sizes: BTreeMap<*mut c_void, usize>,
    free: BTreeMap<usize, Vec<*mut c_void>>,
    bytes: u64,
}

impl Allocator {
    /// Registers one for the device of `settings`. The CUDA runtime's library must be open.
    pub(crate) fn for_cuda(environment: &Environment, settings: &Settings) -> Result<&'static Self, String> {
        let device = c_int::try_from(settings.device.number_seen(settings.is_isolated)).unwrap_or(c_int::MAX);
        let info = MemoryInfo::new(
            AllocationDevice::CUDA,
            device,
            AllocatorType::Device,
            MemoryType::Default,
        );
        let info = info.map_err(|error| error.to_string())?;
        let mut stream = null_mut();
        // SAFETY: the types are those of `cuda_runtime_api.h`, and `stream` is a local place for the result.
        let allocator = unsafe {
            check(function::<SetDevice>(c"cudaSetDevice")?(device))?;
            // A blocking stream, which is ordered with the default stream on which weights are copied.
            check(function::<StreamCreate>(c"cudaStreamCreate")?(&raw mut stream))?;
            Self {
                interface: INTERFACE,
                info,
                malloc: function(c"cudaMalloc")?,
                memset: function(c"cudaMemsetAsync")?,
                stream: Stream(stream),
                bytes_max: settings.gpu_memory_bytes_max.unwrap_or(u64::MAX),
                blocks: Mutex::default(),
            }
        };
        allocator.register(environment)
    }

    /// Whether ONNX Runtime has taken any memory from it.
    pub(crate) fn is_used(&self) -> bool {
        self.blocks().bytes > 0
    }

    fn register(self, environment: &Environment) -> Result<&'static Self, String> {
        let allocator: &'static Self = Box::leak(Box::new(self));
        let interface = std::ptr::from_ref(allocator).cast_mut().cast();
        // SAFETY: the allocator is never freed, and ONNX Runtime only reads it.
        let registered = unsafe {
            ort::Error::result_from_status((ort::api().RegisterAllocator)(
                environment.ptr().cast_mut(),
                interface,
            ))
        };
        registered.map_err(|error| error.to_string())?;
        Ok(allocator)
    }

    fn blocks(&self) -> MutexGuard<'_, Blocks> {
        self.blocks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn zeroed(&self, bytes: usize) -> Result<*mut c_void, String> {
        let bytes = bytes.max(1).div_ceil(BLOCK_BYTES).saturating_mul(BLOCK_BYTES);
        let mut blocks = self.blocks();
        let mut block = blocks
            .free
            .get_mut(&bytes)
            .and_then(Vec::pop)
            .unwrap_or(null_mut());
        if block.is_null() {
            blocks.bytes = blocks.bytes.saturating_add(bytes as u64);
            if blocks.bytes > self.bytes_max {
                return Err(format!("the limit is {} bytes", self.bytes_max));
            }
            // SAFETY: `block` is a local place for the result.
            check(unsafe { (self.malloc)(&raw mut block, bytes) })?;
            blocks.sizes.insert(block, bytes);
        }
        // SAFETY: the block has this size, and its earlier users precede this call on the stream.
        check(unsafe { (self.memset)(block, 0, bytes, self.stream.0) })?;
        Ok(block)
    }
}

unsafe extern "system" fn allocate(this: *mut OrtAllocator, bytes: usize) -> *mut c_void {
    // SAFETY: ONNX Runtime passes the pointer that was registered.
    let allocator = unsafe { &*this.cast::<Allocator>() };
    allocator.zeroed(bytes).unwrap_or_else(|cause| {
        // ONNX Runtime expects a C++ exception, and might pass a null pointer on to a kernel.
        fieldmark_sandbox::complain(&format!("cannot allocate GPU memory: {cause}"));
        std::process::abort()
    })
}

unsafe extern "system" fn free(this: *mut OrtAllocator, block: *mut c_void) {
    // SAFETY: ONNX Runtime passes the pointer that was registered.
    let allocator = unsafe { &*this.cast::<Allocator>() };
    let mut blocks = allocator.blocks();
    if let Some(bytes) = blocks.sizes.get(&block).copied() {
        blocks.free.entry(bytes).or_default().push(block);
    }
}

unsafe extern "system" fn info(this: *const OrtAllocator) -> *const OrtMemoryInfo {
    // SAFETY: ONNX Runtime passes the pointer that was registered.
    let allocator = unsafe { &*this.cast::<Allocator>() };
    allocator.info.ptr()
}

/// A function of an open library.
///
/// # Safety
/// `F` is the type of a pointer to that function.
unsafe fn function<F>(name: &CStr) -> Result<F, String> {
    // SAFETY: the string outlives the call.
    let address = unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) };
    if address.is_null() {
        return Err(format!("the CUDA runtime lacks {name:?}"));
    }
    // SAFETY: as the caller says.
    Ok(unsafe { std::mem::transmute_copy(&address) })
}

fn check(code: c_int) -> Result<(), String> {
    match code {
        0 => Ok(()),
        _ => Err(format!("CUDA failure {code}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::tests::environment;
    use crate::warm_up;

    unsafe extern "C" fn malloc(block: *mut *mut c_void, bytes: usize) -> c_int {
        // SAFETY: the allocator passes a place for the result.
        unsafe { libc::posix_memalign(block, BLOCK_BYTES, bytes) }
    }

    unsafe extern "C" fn memset(block: *mut c_void, value: c_int, bytes: usize, _: *mut c_void) -> c_int {
        // SAFETY: the allocator passes a block of this size.
        unsafe { libc::memset(block, value, bytes) };
        0
    }

    /// Main memory stands in for the device's.
    #[test]
    fn onnx_runtime_takes_zeroed_blocks_and_a_second_run_needs_no_new_ones() {
        let environment = environment();
        let allocator = Allocator {
            interface: INTERFACE,
            info: MemoryInfo::default(),
            malloc,
            memset,
            stream: Stream(null_mut()),
            bytes_max: 1 << 20,
            blocks: Mutex::default(),
        };
        let allocator = allocator.register(environment).unwrap();
        let settings = Settings {
            is_stateless: true,
            stream: Some(allocator.stream),
            ..Settings::default()
        };
        assert!(!allocator.is_used());
        warm_up::run(environment, &settings).unwrap();
        assert!(allocator.is_used());
        let bytes = allocator.blocks().bytes;
        warm_up::run(environment, &settings).unwrap();
        let block = *allocator.blocks().free[&BLOCK_BYTES].last().unwrap();
        // SAFETY: blocks are never given back, and this one held the product.
        let read = || unsafe { block.cast::<[f32; 4]>().read() };
        assert_eq!(read(), [7.0, 10.0, 15.0, 22.0]);
        assert_eq!(allocator.zeroed(16), Ok(block));
        assert_eq!(read(), [0.0; 4]);
        assert_eq!(allocator.blocks().bytes, bytes);
        assert!(allocator.zeroed(1 << 20).is_err());
    }
}
