//! Keeps the process alive when a memory-mapped file is truncated or its disk fails.
//!
//! If a program reads a page that no longer exists, the kernel sends SIGBUS, which ends the process. For registered files, the
//! signal handler of this module replaces the page by zeros and records that. The reader must call `lacks_pages` before it
//! relies on the data.

use std::io;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use libc::{c_int, c_void, sigaction, siginfo_t};

/// How many files can be registered at the same time. Databases and the segments of logs are registered.
const MOST: usize = 4096;

struct Slot {
    start: AtomicUsize,
    end: AtomicUsize,
    lacks_pages: AtomicBool,
}

/// The registered ranges, as atomic numbers: a signal handler must not take a lock.
static SLOTS: [Slot; MOST] = [const {
    Slot {
        start: AtomicUsize::new(0),
        end: AtomicUsize::new(0),
        lacks_pages: AtomicBool::new(false),
    }
}; MOST];
static REGISTERING: Mutex<()> = Mutex::new(());
static PAGE_SIZE: AtomicUsize = AtomicUsize::new(0);
/// The previous handler, for faults outside the registered files; null for the default.
static PREVIOUS: AtomicPtr<sigaction> = AtomicPtr::new(ptr::null_mut());

/// The registration of a mapped file. Drop it before the file is unmapped.
pub struct Registration(&'static Slot);

impl Registration {
    /// Registers the `size` bytes that are mapped at `start`. Fails if too many files are registered.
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

    /// Whether a page could not be read and was replaced by zeros.
    pub fn lacks_pages(&self) -> bool {
        self.0.lacks_pages.load(Ordering::Acquire)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.start.store(0, Ordering::Release);
    }
}

/// Installs `on_bus_error` as the handler, again if another handler has replaced it.
fn install() -> io::Result<()> {
    // SAFETY: both structures are valid; zeros are a valid `sigaction`.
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
        // An older `sigaction` is never freed, because a signal handler may be reading it.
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
    // SAFETY: the kernel gives a valid `info`.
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

/// Replaces the page around `address`, which belongs to a registered mapping, by zeros.
fn put_zeros(address: usize) -> bool {
    let size = PAGE_SIZE.load(Ordering::Relaxed);
    let page = (address & !(size - 1)) as *mut c_void;
    let how = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED;
    // SAFETY: the page is in a mapping that only its reader uses, and that reader waits for this handler. `mmap` is a plain
    // system call; it may change `errno`, which the interrupted code may be about to read.
    unsafe {
        let errno = libc::__errno_location();
        let before = *errno;
        let made = libc::mmap(page, size, libc::PROT_READ, how, -1, 0);
        *errno = before;
        made != libc::MAP_FAILED
    }
}

/// Handles the signal as if this module did not exist.
fn pass_on(signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
    // Take the previous handler only once, because it may call this handler again.
    let previous = PREVIOUS.swap(ptr::null_mut(), Ordering::AcqRel);
    // SAFETY: `previous` is null or was filled by `sigaction`, whose flags define the handler's arguments.
    unsafe {
        if previous.is_null() {
            let mut default: sigaction = std::mem::zeroed();
            default.sa_sigaction = libc::SIG_DFL;
            libc::sigaction(signal, &default, ptr::null_mut()); // the instruction runs again, and now ends the process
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
        // SAFETY: the mapping is new, and contains every byte that is read below.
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
        // SAFETY: as above.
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
