"""Delays the packets that leave this network namespace, because many kernels lack netem.

Usage: delay.py SUBNET ADDRESS SECONDS

It prints a line when the delay is in place. The device and its routes disappear when the process ends.
"""

import collections
import contextlib
import fcntl
import os
import select
import socket
import struct
import subprocess
import sys
import time

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
subnet, address, delay = sys.argv[1], sys.argv[2], float(sys.argv[3])

# A busy machine must not add to the delay.
with contextlib.suppress(PermissionError):
    os.setpriority(os.PRIO_PROCESS, 0, -20)

device = os.open("/dev/net/tun", os.O_RDWR)
fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"delay", IFF_TUN | IFF_NO_PI))
wire = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
wire.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
# Replies arrive on eth0, although the route to their sender leads through the new device.
for name in "all", "eth0":
    with open(f"/proc/sys/net/ipv4/conf/{name}/rp_filter", "w") as setting:
        setting.write("0")
commands = f"""link set delay txqueuelen 20000 up
route add {subnet}.0/25 dev delay src {address}
route add {subnet}.128/25 dev delay src {address}
route replace {subnet}.1 dev eth0
"""
subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)
print("ready", flush=True)

queue = collections.deque()
while True:
    timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
    if select.select([device], [], [], timeout)[0]:
        packet = os.read(device, 2048)
        if packet[0] >> 4 == 4:
            queue.append((time.monotonic() + delay, packet))
    while queue and queue[0][0] <= time.monotonic():
        packet = queue.popleft()[1]
        # A full buffer loses the packet, as in a switch.
        with contextlib.suppress(OSError):
            wire.sendto(packet, socket.MSG_DONTWAIT, (socket.inet_ntoa(packet[16:20]), 0))
