//! The module's side of docs/services/modules.md. Only the expansion of `export!` uses this directly.

use std::alloc::{GlobalAlloc, Layout, System};

use crate::{Service, State};

/// The severity of a line in the node's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Level {
    Debug = -4,
    Info = 0,
    Warn = 4,
    Error = 8,
}

/// Writes a line to the node's log, or to standard error in a test.
pub fn log(level: Level, text: &str) {
    #[cfg(target_arch = "wasm32")]
    {
        #[link(wasm_import_module = "drover")]
        extern "C" {
            #[link_name = "log"]
            fn host_log(level: i32, text: *const u8, len: usize);
        }
        // SAFETY: the host only reads the given bytes.
        unsafe { host_log(level as i32, text.as_ptr(), text.len()) }
    }
    #[cfg(not(target_arch = "wasm32"))]
    eprintln!("{:?}: {}", level, text);
}

/// Exports the service that a function returns. Use it once, in a crate of type `cdylib`.
#[macro_export]
macro_rules! export {
    ($service:path) => {
        #[cfg(not(target_arch = "wasm32"))]
        #[allow(dead_code)] // Rust 1.63 counts nothing as used that only an unnamed constant uses
        const _: fn() = || drop($service());

        #[cfg(target_arch = "wasm32")]
        const _: () = {
            #[global_allocator]
            static ALLOCATOR: $crate::guest::Allocator = $crate::guest::Allocator;

            // The node's first call builds the service, which is then part of the image.
    ::std::thread_local!(static GUEST: $crate::guest::Guest = $crate::guest::Guest::new($service));

            #[no_mangle]
            extern "C" fn drover_service_v1() {}

            #[no_mangle]
            extern "C" fn drover_buffer(len: usize) -> *mut u8 {
                ::std::mem::ManuallyDrop::new(::std::vec::Vec::with_capacity(len)).as_mut_ptr()
            }

            #[no_mangle]
            unsafe extern "C" fn drover_call(request: *const u8, len: usize) -> u64 {
                // SAFETY: the host has filled the buffer that drover_buffer returned.
                let request = unsafe { ::std::slice::from_raw_parts(request, len) };
                GUEST.with(|guest| guest.call(request))
            }
        };
    };
}

type Handle = Box<dyn Fn(&str) -> crate::json::Result<String>>;

/// A service of any state type.
pub struct Guest(Handle);

impl Guest {
    /// Builds the service. From now on a panic logs its text, which the node reports with the trap.
    pub fn new<S: State>(service: fn() -> Service<S>) -> Self {
        std::panic::set_hook(Box::new(|panic| log(Level::Error, &panic.to_string())));
        let service = service();
        Self(Box::new(move |request| service.handle(request)))
    }

    /// Returns the address and length of the answer. It is never freed, because the node resets the memory.
    pub fn call(&self, request: &[u8]) -> u64 {
        let request = std::str::from_utf8(request).expect("the request is not UTF-8");
        let answer = self.0(request).unwrap_or_else(|error| panic!("invalid request: {}", error));
        let answer = std::mem::ManuallyDrop::new(answer);
        (answer.as_ptr() as u64) << 32 | answer.len() as u64
    }
}

/// The standard allocator, which also says when the memory limit is reached.
pub struct Allocator;

fn checked(block: *mut u8) -> *mut u8 {
    if block.is_null() {
        log(Level::Error, "out of memory: raise memory under [type.service] in node.toml");
    }
    block
}

// SAFETY: every method passes its arguments to System.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        checked(System.alloc(layout))
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        checked(System.realloc(block, layout, size))
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        System.dealloc(block, layout);
    }
}
