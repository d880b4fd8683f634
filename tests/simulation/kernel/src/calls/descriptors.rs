//! Epoll, and the calls that take both files and sockets.

use std::ffi::{c_int, c_uint, c_ulong, c_void};
use std::time::Duration;

use libc::{epoll_event, iovec};

use super::sockets::{gather, send_slices};
use crate::kernel::{wait, with};
use crate::network::is_simulated;
use crate::overrides::{fail, outside};
use crate::scheduler::{Event, Sleep};
use crate::{device, disk};

override_libc! {
    fn epoll_create1(flags: c_int) -> c_int {
        with(|kernel| kernel.network.new_descriptor())
    }

    /// It needs no counter, because tokio only writes to it to end an `epoll_wait`.
    fn eventfd(count: c_uint, flags: c_int) -> c_int {
        with(|kernel| kernel.network.new_descriptor())
    }

    fn epoll_ctl(epoll: c_int, operation: c_int, fd: c_int, event: *mut epoll_event) -> c_int {
        with(|kernel| match operation {
            libc::EPOLL_CTL_DEL => kernel.network.epolls.remove(fd),
            _ => kernel.network.watch(&mut kernel.scheduler, epoll, fd, (*event).u64),
        });
        0
    }

    fn epoll_wait(epoll: c_int, events: *mut epoll_event, capacity: c_int, timeout_ms: c_int) -> c_int {
        // The turn ends even if events are pending, so that a busy host cannot stop the time.
        let timeout_ms = if with(|kernel| kernel.network.epolls.has_events(epoll)) { 0 } else { timeout_ms };
        let timeout = u64::try_from(timeout_ms).ok().map(Duration::from_millis);
        wait(Some(Event::Epoll(epoll)), timeout, Sleep::Interruptible);
        let ready = with(|kernel| kernel.network.epolls.take(&mut kernel.scheduler, epoll, capacity as usize));
        events.copy_from(ready.as_ptr(), ready.len());
        ready.len() as c_int
    }

    fn read(fd: c_int, buffer: *mut c_void, length: usize) -> isize {
        if is_simulated(fd) {
            let message = device::call(fd, |device| device.read(std::slice::from_raw_parts_mut(buffer.cast(), length)));
            return message.unwrap_or_else(|| libc::recv(fd, buffer, length, 0));
        }
        disk::read(fd, || read::real(fd, buffer, length))
    }

    fn write(fd: c_int, buffer: *const c_void, length: usize) -> isize {
        if !is_simulated(fd) {
            return disk::write(fd, length, || write::real(fd, buffer, length));
        }
        if with(|kernel| kernel.network.is_socket(fd)) {
            return libc::send(fd, buffer, length, 0);
        }
        with(|kernel| kernel.network.epolls.notify(&mut kernel.scheduler, fd, libc::EPOLLIN));
        length as isize
    }

    fn writev(fd: c_int, vectors: *const iovec, count: c_int) -> isize {
        let slices = gather(vectors, count as usize);
        if is_simulated(fd) {
            let written = device::call(fd, |device| {
                let message = slices.concat();
                device.write(&message).map(|()| message.len())
            });
            return written.unwrap_or_else(|| send_slices(fd, &slices));
        }
        disk::write(fd, slices.iter().map(|slice| slice.len()).sum(), || writev::real(fd, vectors, count))
    }

    fn sendfile(to: c_int, from: c_int, offset: *mut libc::off_t, length: usize) -> isize {
        if !is_simulated(to) {
            return disk::read(from, || sendfile::real(to, from, offset, length));
        }
        let mut bytes = vec![0_u8; length];
        let read = disk::read(from, || outside(|| libc::pread(from, bytes.as_mut_ptr().cast(), length, *offset)));
        if read <= 0 {
            return read;
        }
        let sent = send_slices(to, &[&bytes[..read as usize]]);
        *offset += sent.max(0) as libc::off_t;
        sent
    }

    fn sendfile64(to: c_int, from: c_int, offset: *mut libc::off_t, length: usize) -> isize {
        sendfile(to, from, offset, length)
    }

    fn close(fd: c_int) -> c_int {
        if is_simulated(fd) {
            with(|kernel| kernel.network.close(&mut kernel.scheduler, fd));
            return 0;
        }
        disk::closed(fd);
        close::real(fd)
    }

    fn fcntl(fd: c_int, command: c_int, argument: usize) -> c_int {
        match command {
            // Only some file systems support direct I/O.
            libc::F_SETFL if argument as c_int & libc::O_DIRECT != 0 => fail(libc::EINVAL),
            _ if !is_simulated(fd) => fcntl::real(fd, command, argument),
            // Closing an epoll or a device has no effect, so it can be its own duplicate.
            libc::F_DUPFD_CLOEXEC if !with(|kernel| kernel.network.is_socket(fd)) => fd,
            libc::F_GETFL => libc::O_RDWR | libc::O_NONBLOCK,
            libc::F_SETFL | libc::F_GETFD | libc::F_SETFD => 0,
            _ => panic!("fcntl command {command} is not simulated"),
        }
    }

    fn ioctl(fd: c_int, request: c_ulong, argument: usize) -> c_int {
        if !is_simulated(fd) {
            return ioctl::real(fd, request, argument);
        }
        assert_eq!(request, libc::FIONBIO as c_ulong, "this ioctl is not simulated");
        0
    }
}
