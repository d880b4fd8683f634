//! Sockets. They are never real and never block, and their addresses are IPv4 numbers or `localhost`.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::net::SocketAddrV4;
use std::slice;
use std::time::Duration;

use libc::{addrinfo, iovec, sockaddr_in, socklen_t};

use crate::kernel::{obey_signals, with};
use crate::network::{Errno, Network, is_simulated};
use crate::overrides::fail;
use crate::scheduler::Scheduler;

/// Runs `work` for a process that is neither dead nor hung, and returns the result in the manner of C.
fn call<T: From<i8>>(work: impl FnOnce(&mut Network, &mut Scheduler) -> Result<T, Errno>) -> T {
    obey_signals();
    with(|kernel| work(&mut kernel.network, &mut kernel.scheduler)).unwrap_or_else(fail)
}

fn parse(address: sockaddr_in) -> SocketAddrV4 {
    SocketAddrV4::new(
        u32::from_be(address.sin_addr.s_addr).into(),
        u16::from_be(address.sin_port),
    )
}

/// # Safety
/// Both pointers must be valid for writing.
unsafe fn store(address: SocketAddrV4, target: *mut sockaddr_in, length: *mut socklen_t) {
    let address = sockaddr_in {
        sin_family: libc::AF_INET as _,
        sin_port: address.port().to_be(),
        sin_addr: libc::in_addr {
            s_addr: address.ip().to_bits().to_be(),
        },
        sin_zero: [0; 8],
    };
    // SAFETY: The caller guarantees it.
    unsafe {
        target.write(address);
        length.write(size_of::<sockaddr_in>() as _);
    }
}

/// # Safety
/// The arguments must be valid for `writev(2)` while the result is in use.
pub(crate) unsafe fn gather<'a>(vectors: *const iovec, count: usize) -> Vec<&'a [u8]> {
    // SAFETY: The caller guarantees it.
    unsafe {
        let filled = slice::from_raw_parts(vectors, count)
            .iter()
            .filter(|vector| vector.iov_len > 0);
        filled
            .map(|vector| slice::from_raw_parts(vector.iov_base.cast(), vector.iov_len))
            .collect()
    }
}

pub(super) fn send_slices(fd: c_int, slices: &[&[u8]]) -> isize {
    tracing::trace!(target: "sockets", fd, bytes = %slices.concat().escape_ascii(), "sending");
    call(|network, scheduler| Ok(network.send(scheduler, fd, slices)? as isize))
}

override_libc! {
    fn getaddrinfo(
        name: *const c_char,
        service: *const c_char,
        hints: *const addrinfo,
        found: *mut *mut addrinfo,
    ) -> c_int {
        if name.is_null() || CStr::from_ptr(name) != c"localhost" {
            return libc::EAI_NONAME;
        }
        getaddrinfo::real(c"127.0.0.1".as_ptr(), service, hints, found)
    }

    fn socket(family: c_int, kind: c_int, protocol: c_int) -> c_int {
        call(|network, scheduler| match family {
            libc::AF_INET => Ok(network.open(scheduler.current_host())),
            libc::AF_NETLINK => Ok(network.open_diagnostics()),
            _ => Err(libc::EAFNOSUPPORT),
        })
    }

    fn bind(fd: c_int, address: *const sockaddr_in, length: socklen_t) -> c_int {
        call(|network, _| network.bind(fd, parse(*address)).map(|()| 0))
    }

    fn listen(fd: c_int, backlog: c_int) -> c_int {
        call(|network, _| network.listen(fd).map(|()| 0))
    }

    fn accept4(fd: c_int, address: *mut sockaddr_in, length: *mut socklen_t, flags: c_int) -> c_int {
        call(|network, _| {
            let accepted = network.socket(fd).backlog.pop_front().ok_or(libc::EAGAIN)?;
            store(network.socket(accepted).remote, address, length);
            Ok(accepted)
        })
    }

    fn connect(fd: c_int, address: *const sockaddr_in, length: socklen_t) -> c_int {
        call(|network, scheduler| network.connect(scheduler, fd, parse(*address)).and(Err(libc::EINPROGRESS)))
    }

    fn getsockname(fd: c_int, address: *mut sockaddr_in, length: *mut socklen_t) -> c_int {
        call(|network, _| {
            store(network.socket(fd).local, address, length);
            Ok(0)
        })
    }

    fn getpeername(fd: c_int, address: *mut sockaddr_in, length: *mut socklen_t) -> c_int {
        call(|network, _| {
            store(network.connected(fd)?.remote, address, length);
            Ok(0)
        })
    }

    fn setsockopt(fd: c_int, level: c_int, option: c_int, value: *const c_int, length: socklen_t) -> c_int {
        call(|network, scheduler| {
            let socket = network.socket(fd);
            match (level, option) {
                (libc::SOL_SOCKET, libc::SO_KEEPALIVE) if *value != 0 => network.keep_alive(scheduler, fd),
                (libc::SOL_SOCKET, libc::SO_LINGER) => socket.resets_on_close = *value != 0,
                (libc::SOL_TCP, libc::TCP_MAXSEG) => socket.segment_bytes = *value as usize,
                (libc::SOL_TCP, libc::TCP_USER_TIMEOUT) => socket.timeout = Duration::from_millis(*value as u64),
                _ => {}
            }
            Ok(0)
        })
    }

    fn getsockopt(fd: c_int, level: c_int, option: c_int, value: *mut c_int, length: *mut socklen_t) -> c_int {
        call(|network, _| {
            value.write(match (level, option) {
                (libc::SOL_SOCKET, libc::SO_ERROR) => network.socket(fd).error.take().unwrap_or(0),
                (libc::SOL_TCP, libc::TCP_MAXSEG) => network.socket(fd).segment_bytes as c_int,
                _ => return Err(libc::ENOPROTOOPT),
            });
            Ok(0)
        })
    }

    fn shutdown(fd: c_int, how: c_int) -> c_int {
        call(|network, scheduler| network.finish(scheduler, fd).map(|()| 0))
    }

    fn send(fd: c_int, buffer: *const u8, length: usize, flags: c_int) -> isize {
        send_slices(fd, &[slice::from_raw_parts(buffer, length)])
    }

    fn sendmsg(fd: c_int, message: *const libc::msghdr, flags: c_int) -> isize {
        send_slices(fd, &gather((*message).msg_iov, (*message).msg_iovlen as _))
    }

    fn recv(fd: c_int, buffer: *mut c_void, length: usize, flags: c_int) -> isize {
        if !is_simulated(fd) {
            return recv::real(fd, buffer, length, flags);
        }
        call(|network, scheduler| {
            let mut filled = 0;
            for piece in network.socket(fd).peek(length)? {
                buffer.add(filled).copy_from(piece.as_ptr().cast(), piece.len());
                filled += piece.len();
            }
            if flags & libc::MSG_PEEK == 0 {
                network.consume(scheduler, fd, filled);
            }
            Ok(filled as isize)
        })
    }
}
