/* Creates the TUN device "delay", and returns each packet to it after the nanoseconds in the first argument. Unlike netem, this
 * needs no optional kernel module. */

#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

enum { CAPACITY = 2048, MTU = 9000, SECOND = 1000000000 };

static struct packet { long long due; ssize_t length; char bytes[MTU]; } queue[CAPACITY];

static long long now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (long long) time.tv_sec * SECOND + time.tv_nsec;
}

int main(int count, char **arguments)
{
    struct ifreq request = { .ifr_name = "delay", .ifr_flags = IFF_TUN | IFF_NO_PI };
    int device = open("/dev/net/tun", O_RDWR);
    if (count != 2 || device < 0 || ioctl(device, TUNSETIFF, &request) < 0)
        err(1, "create the TUN device");
    /* A network does not become slower when the CPUs are busy. */
    if (prctl(PR_SET_TIMERSLACK, 1) < 0 || setpriority(PRIO_PROCESS, 0, -15) < 0)
        warn("the delay may be inexact");
    long long delay = atoll(arguments[1]);
    puts("ready");
    fflush(stdout);

    for (unsigned long sent = 0, received = 0;;) {
        struct packet *oldest = &queue[sent % CAPACITY], *next = &queue[received % CAPACITY];
        long long wait = sent < received ? oldest->due - now() : SECOND;
        struct timespec timeout = { wait / SECOND, wait % SECOND };
        struct pollfd input = { device, received - sent < CAPACITY ? POLLIN : 0 };
        if (wait <= 0) {
            if (write(device, oldest->bytes, oldest->length) < 0)
                err(1, "return a packet");
            sent++;
        } else if (ppoll(&input, 1, &timeout, NULL) > 0) {
            if ((next->length = read(device, next->bytes, MTU)) < 0)
                err(1, "read a packet");
            next->due = now() + delay;
            received++;
        }
    }
}
