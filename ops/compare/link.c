// A network link with a delay, for kernels without netem.
//
//     link MICROSECONDS
//
// It creates the device `near` in the caller's network namespace, moves to a new namespace, and creates `far` there. Then it prints
// "ready". Each packet takes half of the given round trip to pass from one device to the other.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { QUEUE = 1024, MTU = 65535, SECOND = 1000000000 };

static struct packet {
    long due;
    int to, size;
    char bytes[MTU];
} queue[QUEUE];
static unsigned head, tail;

static long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}

static void fail(const char *what) {
    perror(what);
    exit(1);
}

static int create_device(const char *name) {
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
    strcpy(request.ifr_name, name);
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &request) < 0) fail(name);
    return device;
}

// Sends the packets that are due, and returns the nanoseconds until the next one is.
static long deliver(void) {
    for (; head != tail; head++) {
        struct packet *packet = &queue[head % QUEUE];
        long wait = packet->due - now();
        if (wait > 0) return wait;
        // A device that is down refuses the packet. It is then lost, as on a wire.
        if (write(packet->to, packet->bytes, packet->size) < 0) continue;
    }
    return SECOND;
}

static void receive(int from, int to, long delay) {
    for (; tail - head < QUEUE; tail++) {
        struct packet *packet = &queue[tail % QUEUE];
        packet->size = read(from, packet->bytes, MTU);
        if (packet->size <= 0) return;
        packet->due = now() + delay;
        packet->to = to;
    }
}

int main(int argc, char **argv) {
    if (argc != 2) {
        fputs("usage: link MICROSECONDS\n", stderr);
        return 2;
    }
    long one_way = atol(argv[1]) * 500;
    struct pollfd ends[2] = {{.fd = create_device("near")}};
    if (unshare(CLONE_NEWNET) < 0) fail("unshare");
    ends[1].fd = create_device("far");
    prctl(PR_SET_TIMERSLACK, 1);
    puts("ready");
    fflush(stdout);

    for (;;) {
        long wait = deliver();
        ends[0].events = ends[1].events = tail - head < QUEUE ? POLLIN : 0;
        ppoll(ends, 2, &(struct timespec){wait / SECOND, wait % SECOND}, NULL);
        for (int end = 0; end < 2; end++)
            if (ends[end].revents & POLLIN) receive(ends[end].fd, ends[1 - end].fd, one_way);
    }
}
