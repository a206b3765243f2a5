// Defines the symbols that Debian 12's C++ library uses and glibc 2.28 lacks. See also glibc_compat.c.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>

#define HIDDEN __attribute__((visibility("hidden")))

// Reference counts are then always atomic.
HIDDEN char __libc_single_threaded = 0;

static __typeof__(pthread_cond_clockwait)* system_clockwait;  // null before glibc 2.30

// It runs before the constructors of static objects.
__attribute__((constructor(101))) static void find_clockwait(void) {
  system_clockwait = dlsym(RTLD_NEXT, "pthread_cond_clockwait");
}

// The constructor of std::condition_variable. An old glibc takes the clock only here. With the
// default one, setting the time back would stall every timeout. So no code may wait on a condition
// variable until a time of std::chrono::system_clock.
HIDDEN void __wrap__ZNSt18condition_variableC1Ev(pthread_cond_t* condition) {
  pthread_condattr_t attributes;
  pthread_condattr_init(&attributes);
  if (system_clockwait == NULL) pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
  pthread_cond_init(condition, &attributes);
  pthread_condattr_destroy(&attributes);
}

HIDDEN int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex,
                                  clockid_t clock, const struct timespec* deadline) {
  if (system_clockwait != NULL) return system_clockwait(condition, mutex, clock, deadline);
  if (clock != CLOCK_MONOTONIC) abort();
  return pthread_cond_timedwait(condition, mutex, deadline);
}
