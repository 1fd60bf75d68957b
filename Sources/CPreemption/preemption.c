#define _GNU_SOURCE
#include "CPreemption.h"

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Older releases of glibc have the field and not its documented name.
#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid
#endif

enum {
    // Most jobs end within their first slice, and meet no signal.
    FIRST_NANOSECONDS = 1000000,
    SHORT_NANOSECONDS = 250000,
    // Without demand, and for a thread that waits: each signal costs microseconds.
    LONG_NANOSECONDS = 2000000,
    // For so many short slices after a demand the next one is expected.
    SLICES_OF_DEMAND = 12,
    // A thread that has hardly run in so many slices in a row waits for something.
    IDLE_SLICES_MAX = 4,
};

static atomic_uint demands;
static bool has_signal;
static pthread_key_t timer_owner;

// While `is_on`, the fields behind it belong to the handler.
static _Thread_local struct {
    bool has_timer;
    timer_t timer;
    atomic_bool is_on;
    unsigned demands_seen;
    int short_slices_left;
    int idle_slices;
    int64_t worked;
    _Atomic uint64_t offers;
} this_thread;

// One shot, so that signals cannot come faster than a slow machine handles them. 0 disarms.
static void arm(long nanoseconds) {
    timer_settime(this_thread.timer, 0, &(struct itimerspec){.it_value.tv_nsec = nanoseconds}, NULL);
}

// Whether the thread has had a good part of its slice. If not, it has only just got the processor back.
static bool has_worked(void) {
    struct timespec time;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
    int64_t before = this_thread.worked;
    this_thread.worked = (int64_t)time.tv_sec * 1000000000 + time.tv_nsec;
    return this_thread.worked - before > SHORT_NANOSECONDS / 4;
}

static bool is_in_demand(void) {
    unsigned count = atomic_load_explicit(&demands, memory_order_relaxed);
    if (count != this_thread.demands_seen) this_thread.short_slices_left = SLICES_OF_DEMAND;
    this_thread.demands_seen = count;
    if (this_thread.short_slices_left == 0) return false;
    this_thread.short_slices_left--;
    return true;
}

static void end_slice(int signal) {
    (void)signal;
    if (!this_thread.is_on) return;
    int interrupted_errno = errno;
    if (has_worked()) {
        this_thread.idle_slices = 0;
        this_thread.offers++;
        sched_yield();
    } else if (this_thread.idle_slices < IDLE_SLICES_MAX) {
        this_thread.idle_slices++;
    }
    arm(is_in_demand() && this_thread.idle_slices < IDLE_SLICES_MAX ? SHORT_NANOSECONDS : LONG_NANOSECONDS);
    errno = interrupted_errno;
}

static void delete_timer(void *timer) { timer_delete(*(timer_t *)timer); }

static void take_signal(void) {
    struct sigaction former, action = {.sa_handler = end_slice, .sa_flags = SA_RESTART};
    has_signal = sigaction(SIGVTALRM, NULL, &former) == 0 && former.sa_handler == SIG_DFL &&
                 pthread_key_create(&timer_owner, delete_timer) == 0 && sigaction(SIGVTALRM, &action, NULL) == 0;
}

// A thread that yields may be charged for the rest of the kernel's slice, so that should be no longer than ours.
// Linux takes the length from `runtime` since 6.12, and ignored it before. The layout is that of sched_setattr(2).
static void shorten_kernel_slice(void) {
    struct {
        uint32_t size, policy;
        uint64_t flags;
        int32_t nice;
        uint32_t priority;
        uint64_t runtime, deadline, period;
    } attributes = {0};
    if (syscall(SYS_sched_getattr, 0, &attributes, sizeof attributes, 0) != 0) return;
    if (attributes.policy != SCHED_OTHER) return;
    attributes.runtime = SHORT_NANOSECONDS;
    syscall(SYS_sched_setattr, 0, &attributes, 0);
}

static bool make_timer(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, take_signal);
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = SIGVTALRM};
    event.sigev_notify_thread_id = (pid_t)syscall(SYS_gettid);
    // A timer of the thread's processor time would be looked at with the kernel's ticks only.
    if (!has_signal || timer_create(CLOCK_MONOTONIC, &event, &this_thread.timer) != 0) return false;
    pthread_setspecific(timer_owner, &this_thread.timer);
    // Dispatch blocks signals on its threads, and those that they start inherit that.
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGVTALRM);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    shorten_kernel_slice();
    return true;
}

void cairn_preemption_begin(void) {
    if (!this_thread.has_timer) this_thread.has_timer = make_timer();
    if (!this_thread.has_timer) return;
    this_thread.demands_seen = atomic_load_explicit(&demands, memory_order_relaxed);
    this_thread.is_on = true;
    arm(FIRST_NANOSECONDS);
}

void cairn_preemption_end(void) {
    if (atomic_exchange(&this_thread.is_on, false)) arm(0);
}

void cairn_preemption_note_demand(void) { atomic_fetch_add_explicit(&demands, 1, memory_order_relaxed); }

uint64_t cairn_preemption_offers(void) { return this_thread.offers; }
