/* Preloaded into isolationtester, which knows a session by the pid of its first backend. A session that moves keeps its port. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>

#define ASKS_FOR_LOCKS "SELECT pg_catalog.pg_isolation_test_session_is_blocked($1, "

int PQbackendPID(const void *connection)
{
    int (*socket_of)(const void *) = dlsym(RTLD_NEXT, "PQsocket");
    struct sockaddr_in own;
    socklen_t length = sizeof own;
    return getsockname(socket_of(connection), (struct sockaddr *) &own, &length) == 0 ? ntohs(own.sin_port) : 0;
}

void *PQprepare(void *connection, const char *name, const char *text, int count, const void *types)
{
    void *(*prepare)(void *, const char *, const char *, int, const void *) = dlsym(RTLD_NEXT, "PQprepare");
    char by_port[1024];
    if (strncmp(text, ASKS_FOR_LOCKS, strlen(ASKS_FOR_LOCKS)) == 0) {
        /* What follows is the list of all sessions, and the closing bracket. */
        snprintf(by_port, sizeof by_port,
                 "SELECT count(*) > 0 FROM pg_stat_activity WHERE client_port = $1::int AND pg_isolation_test_session_is_blocked("
                 "pid, ARRAY(SELECT pid FROM pg_stat_activity WHERE client_port = ANY (%s))",
                 text + strlen(ASKS_FOR_LOCKS));
        text = by_port;
    }
    return prepare(connection, name, text, count, types);
}
