/* Creates the TUN device that the first argument names, and returns each packet to it after the nanoseconds in the second one. Each
 * 64-bit integer on standard input sets the bandwidth in bytes per second. Unlike netem, this needs no optional kernel module. */

#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

enum { CAPACITY = 2048, MTU = 9000, SECOND = 1000000000, BACKLOG_MAX = SECOND / 2 };

static struct packet { long long due; ssize_t length; char bytes[MTU]; } queue[CAPACITY];

static long long now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (long long) time.tv_sec * SECOND + time.tv_nsec;
}

int main(int count, char **arguments)
{
    struct ifreq request = { .ifr_flags = IFF_TUN | IFF_NO_PI };
    if (count != 3)
        errx(1, "name a device and a delay");
    strncpy(request.ifr_name, arguments[1], IFNAMSIZ - 1);
    int device = open("/dev/net/tun", O_RDWR);
    if (device < 0 || ioctl(device, TUNSETIFF, &request) < 0)
        err(1, "create the TUN device");
    /* A network does not become slower when the CPUs are busy. */
    if (prctl(PR_SET_TIMERSLACK, 1) < 0 || setpriority(PRIO_PROCESS, 0, -15) < 0)
        warn("the delay may be inexact");
    long long delay = atoll(arguments[2]), busy_until = 0;
    uint64_t rate = UINT64_MAX;
    int control = STDIN_FILENO;
    puts("ready");
    fflush(stdout);

    for (unsigned long sent = 0, received = 0;;) {
        struct packet *oldest = &queue[sent % CAPACITY], *next = &queue[received % CAPACITY];
        long long wait = sent < received ? oldest->due - now() : SECOND;
        struct timespec timeout = { wait / SECOND, wait % SECOND };
        struct pollfd inputs[] = { { control, POLLIN }, { device, received - sent < CAPACITY ? POLLIN : 0 } };
        if (wait <= 0) {
            if (write(device, oldest->bytes, oldest->length) < 0)
                err(1, "return a packet");
            sent++;
        } else if (ppoll(inputs, 2, &timeout, NULL) <= 0) {
            continue;
        } else if (inputs[0].revents) {
            /* A scenario that has closed the input may still need the link. */
            if (read(control, &rate, sizeof rate) != sizeof rate)
                control = -1;
        } else {
            if ((next->length = read(device, next->bytes, MTU)) < 0)
                err(1, "read a packet");
            long long arrival = now();
            if (rate == 0 || BACKLOG_MAX < busy_until - arrival)
                continue;
            busy_until = (arrival < busy_until ? busy_until : arrival) + (uint64_t) next->length * SECOND / rate;
            next->due = busy_until + delay;
            received++;
        }
    }
}
