//! Prevents the process from crashing when a memory-mapped file is truncated or its disk fails.
//!
//! Reading a page that no longer exists raises SIGBUS, which terminates the process. For registered files, this
//! module's signal handler replaces the page with zeros and sets a flag. The reader must check that flag with
//! `lacks_pages` before trusting the data.

use std::io;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use libc::{c_int, c_void, sigaction, siginfo_t};

/// The maximum number of mapped files (databases and WAL segments) that can be registered at the same time.
const MOST: usize = 4096;

struct Slot {
    start: AtomicUsize,
    end: AtomicUsize,
    lacks_pages: AtomicBool,
}

/// The address ranges of the registered mappings. They are stored in atomics because a signal handler must not take a
/// lock.
static SLOTS: [Slot; MOST] = [const {
    Slot {
        start: AtomicUsize::new(0),
        end: AtomicUsize::new(0),
        lacks_pages: AtomicBool::new(false),
    }
}; MOST];
static REGISTERING: Mutex<()> = Mutex::new(());
static PAGE_SIZE: AtomicUsize = AtomicUsize::new(0);
/// The previous SIGBUS handler, which handles faults outside the registered files, or null for the default action.
static PREVIOUS: AtomicPtr<sigaction> = AtomicPtr::new(ptr::null_mut());

/// A guard that protects a memory-mapped file from SIGBUS. It must be dropped before the file is unmapped.
pub struct Registration(&'static Slot);

impl Registration {
    /// Registers the mapping of `size` bytes at address `start`. Fails if too many files are already registered.
    pub fn new(start: usize, size: usize) -> io::Result<Self> {
        let _registering = REGISTERING.lock().unwrap_or_else(PoisonError::into_inner);
        install()?;
        let free = |slot: &&Slot| slot.start.load(Ordering::Relaxed) == 0;
        let slot = SLOTS.iter().find(free);
        let slot = slot.ok_or_else(|| io::Error::other("too many mapped files"))?;
        slot.lacks_pages.store(false, Ordering::Relaxed);
        slot.end.store(start + size, Ordering::Relaxed);
        slot.start.store(start, Ordering::Release);
        Ok(Self(slot))
    }

    /// Returns `true` if an unreadable page has been replaced with zeros.
    pub fn lacks_pages(&self) -> bool {
        self.0.lacks_pages.load(Ordering::Acquire)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.start.store(0, Ordering::Release);
    }
}

/// Installs `on_bus_error` as the SIGBUS handler, or reinstalls it if another handler has replaced it.
fn install() -> io::Result<()> {
    // SAFETY: Both `sigaction` structs are valid, and all zeros is a valid bit pattern for `sigaction`.
    unsafe {
        PAGE_SIZE.store(
            libc::sysconf(libc::_SC_PAGESIZE) as usize,
            Ordering::Relaxed,
        );
        let own = on_bus_error as extern "C" fn(c_int, *mut siginfo_t, *mut c_void) as usize;
        let mut before: sigaction = std::mem::zeroed();
        if libc::sigaction(libc::SIGBUS, ptr::null(), &mut before) != 0 {
            return Err(io::Error::last_os_error());
        }
        if before.sa_sigaction == own {
            return Ok(());
        }
        let has_handler = !matches!(before.sa_sigaction, libc::SIG_DFL | libc::SIG_IGN);
        let previous = if has_handler {
            Box::into_raw(Box::new(before))
        } else {
            ptr::null_mut()
        };
        // The previously stored `sigaction` is deliberately leaked because a signal handler may still be reading it.
        PREVIOUS.store(previous, Ordering::Release);
        let mut action: sigaction = std::mem::zeroed();
        action.sa_sigaction = own;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        match libc::sigaction(libc::SIGBUS, &action, ptr::null_mut()) {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

extern "C" fn on_bus_error(signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
    // SAFETY: The kernel passes a valid `info` pointer.
    let address = unsafe { (*info).si_addr() } as usize;
    let holds = |slot: &&Slot| {
        let start = slot.start.load(Ordering::Acquire);
        start != 0 && (start..slot.end.load(Ordering::Relaxed)).contains(&address)
    };
    match SLOTS.iter().find(holds) {
        Some(slot) if put_zeros(address) => slot.lacks_pages.store(true, Ordering::Release),
        _ => pass_on(signal, info, context),
    }
}

/// Replaces the page that contains `address` with zeros. The address must be within a registered mapping.
fn put_zeros(address: usize) -> bool {
    let size = PAGE_SIZE.load(Ordering::Relaxed);
    let page = (address & !(size - 1)) as *mut c_void;
    let how = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED;
    // SAFETY: The page belongs to a mapping that is used only by its reader, which is suspended while this handler
    // runs. `mmap` is a plain system call. It may change `errno`, which the interrupted code may be about to read, so
    // `errno` is saved and restored.
    unsafe {
        let errno = libc::__errno_location();
        let before = *errno;
        let made = libc::mmap(page, size, libc::PROT_READ, how, -1, 0);
        *errno = before;
        made != libc::MAP_FAILED
    }
}

/// Forwards the signal to the previous handler, or restores the default action if there is none.
fn pass_on(signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
    // The previous handler may call this handler again. Clear the saved pointer before calling it to avoid infinite
    // recursion.
    let previous = PREVIOUS.swap(ptr::null_mut(), Ordering::AcqRel);
    // SAFETY: `previous` is either null or was filled in by `sigaction`, and its flags determine the handler's
    // signature.
    unsafe {
        if previous.is_null() {
            let mut default: sigaction = std::mem::zeroed();
            default.sa_sigaction = libc::SIG_DFL;
            // Restore the default action. When this handler returns, the faulting instruction runs again, and the
            // second fault terminates the process.
            libc::sigaction(signal, &default, ptr::null_mut());
        } else if (*previous).sa_flags & libc::SA_SIGINFO != 0 {
            type Handler = extern "C" fn(c_int, *mut siginfo_t, *mut c_void);
            std::mem::transmute::<usize, Handler>((*previous).sa_sigaction)(signal, info, context);
        } else {
            std::mem::transmute::<usize, extern "C" fn(c_int)>((*previous).sa_sigaction)(signal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Registration;
    use std::os::fd::AsRawFd;

    #[test]
    fn a_page_that_is_gone_reads_as_zeros_and_is_noted() {
        let path = std::env::temp_dir().join(format!("backstay-mapped-{}", std::process::id()));
        std::fs::write(&path, vec![7; 3 << 16]).unwrap();
        let file = std::fs::File::options()
            .read(true)
            .write(true)
            .open(&path)
            .unwrap();
        std::fs::remove_file(&path).unwrap();
        // SAFETY: The mapping is newly created and covers every byte that is read below.
        let bytes = unsafe {
            let how = (libc::PROT_READ, libc::MAP_SHARED);
            libc::mmap(
                std::ptr::null_mut(),
                3 << 16,
                how.0,
                how.1,
                file.as_raw_fd(),
                0,
            )
            .cast::<u8>()
        };
        let registration = Registration::new(bytes as usize, 3 << 16).unwrap();
        // SAFETY: Every offset that is read lies within the mapping.
        let read = |at: usize| unsafe { bytes.add(at).read_volatile() };
        assert_eq!(
            (read(0), read(2 << 16), registration.lacks_pages()),
            (7, 7, false)
        );
        file.set_len(1 << 16).unwrap();
        assert_eq!(
            (read(0), read(2 << 16), registration.lacks_pages()),
            (7, 0, true)
        );
    }
}
