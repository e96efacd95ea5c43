//! Memory that is handed out from front to back and is all free at the next call.

use std::{arch::wasm32, mem, ops, ptr, slice, str};

use crate::{log, Level};

const PAGE: u64 = 65536;

/// The memory that is handed out here: where it begins, how far it is used, where it ends.
static mut FROM: u64 = 0;
static mut USED: u64 = 0;
static mut END: u64 = 0;

fn memory_end() -> u64 {
    wasm32::memory_size(0) as u64 * PAGE
}

/// Frees all. Nothing that was handed out before may be used then.
pub(crate) fn reset() {
    unsafe {
        if FROM == 0 {
            // The first malloc of older releases of wasi-libc claims all memory there is, so it must precede ours.
            #[cfg(target_os = "wasi")]
            ptr::read_volatile(&(&*Box::new(0u8) as *const u8));
            END = memory_end();
            FROM = first(END);
        }
        USED = FROM;
    }
}

/// Where std's allocator takes its memory from behind what is there at the start, that is ours.
#[cfg(not(target_os = "wasi"))]
fn first(_: u64) -> u64 {
    extern "C" {
        static __heap_base: u8;
    }
    unsafe { ptr::addr_of!(__heap_base) as u64 }
}

#[cfg(target_os = "wasi")]
fn first(end: u64) -> u64 {
    end
}

/// Gives size bytes, not cleared. Where there is no more memory it says so in the log and ends the call.
pub(crate) fn bytes(size: u64, align: u64) -> *mut u8 {
    unsafe {
        let mut at = (USED + align - 1) / align * align;
        if at + size > END {
            let have = memory_end();
            if have != END {
                // The allocator has taken memory in the meantime: what is in one piece lies behind that.
                at = have;
                FROM = have;
            }
            if wasm32::memory_grow(0, ((at + size - have + PAGE - 1) / PAGE) as usize) == usize::MAX {
                log(Level::Error, "out of memory: raise the memory limit of the type in node.toml");
                wasm32::unreachable()
            }
            END = memory_end();
        }
        USED = at + size;
        at as *mut u8
    }
}

/// A slice of n times value.
pub fn filled<T: Copy>(n: usize, value: T) -> &'static mut [T] {
    let at = bytes(n as u64 * mem::size_of::<T>() as u64, mem::align_of::<T>() as u64) as *mut T;
    unsafe {
        for i in 0..n {
            at.add(i).write(value);
        }
        slice::from_raw_parts_mut(at, n)
    }
}

/// Puts texts together.
pub fn say(parts: &[&str]) -> &'static str {
    let mut text = List::new();
    for part in parts {
        text.extend(part.as_bytes());
    }
    // Made of whole texts.
    unsafe { str::from_utf8_unchecked(text.into_slice()) }
}

/// A list that grows.
pub struct List<T: Copy> {
    at: *mut T,
    len: usize,
    room: usize,
}

impl<T: Copy> List<T> {
    pub fn new() -> Self {
        List { at: ptr::NonNull::dangling().as_ptr(), len: 0, room: 0 }
    }

    pub(crate) fn reserve(&mut self, more: usize) {
        if self.room - self.len >= more {
            return;
        }
        let room = (self.len + more).max(2 * self.room).max(8);
        let at = bytes(room as u64 * mem::size_of::<T>() as u64, mem::align_of::<T>() as u64) as *mut T;
        unsafe { ptr::copy_nonoverlapping(self.at, at, self.len) }
        self.at = at;
        self.room = room;
    }

    pub fn push(&mut self, value: T) {
        self.reserve(1);
        unsafe { self.at.add(self.len).write(value) }
        self.len += 1;
    }

    /// Makes a value in its place at the end, and returns it.
    pub(crate) fn push_with(&mut self, make: impl FnOnce() -> T) -> &mut T {
        self.reserve(1);
        self.len += 1;
        unsafe {
            let last = self.at.add(self.len - 1);
            last.write(make());
            &mut *last
        }
    }

    pub fn extend(&mut self, values: &[T]) {
        self.reserve(values.len());
        unsafe { ptr::copy_nonoverlapping(values.as_ptr(), self.at.add(self.len), values.len()) }
        self.len += values.len();
    }

    pub fn into_slice<'a>(self) -> &'a [T]
    where
        T: 'a,
    {
        unsafe { slice::from_raw_parts(self.at, self.len) }
    }
}

impl<T: Copy> Default for List<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Copy> ops::Deref for List<T> {
    type Target = [T];
    fn deref(&self) -> &[T] {
        unsafe { slice::from_raw_parts(self.at, self.len) }
    }
}
