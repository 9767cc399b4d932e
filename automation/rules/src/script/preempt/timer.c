// A timer on the thread's CPU clock, whose signal can leave a call. It is C because Rust cannot call sigsetjmp.
// Outside Linux there is no such timer, and every call runs to its end.

#define _GNU_SOURCE
#include <errno.h>
#include <setjmp.h>
#include <signal.h>
#include <stdint.h>
#include <time.h>

// The values of `state` that mod.rs also knows are IN_TIME, EXPIRED and ABANDONED.
enum { IN_TIME, EXPIRED, ABANDONED, OVERDUE, IDLE };

static _Thread_local struct {
    sigjmp_buf start;
    void (*volatile expire)(void *);
    void *volatile runtime;
    volatile int64_t limit_ns;
    // 0 until the first tick of the call, so most calls read no clock.
    volatile int64_t deadline_ns;
    volatile sig_atomic_t state;
    volatile sig_atomic_t is_interruptible;
} call = {.state = IDLE};

#ifdef __linux__
#include <pthread.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid
#endif

enum { TICK_NS = 10 * 1000 * 1000 };

static _Thread_local timer_t timer;
static _Thread_local volatile sig_atomic_t has_timer, is_ticking;

// The timer fires once, so a thread that has stopped running scripts gets no more signals.
static void schedule_tick(void) {
    if (has_timer && !is_ticking) {
        const struct itimerspec once = {.it_value = {.tv_nsec = TICK_NS}};
        is_ticking = 1;
        timer_settime(timer, 0, &once, NULL);
    }
}

static void tick(int signal) {
    (void)signal;
    is_ticking = 0;
    if (call.state == IDLE) return;
    const int saved_errno = errno;
    if (call.state == IN_TIME) {
        struct timespec now;
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
        const int64_t now_ns = (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
        if (call.deadline_ns == 0) call.deadline_ns = now_ns + call.limit_ns;
        if (now_ns >= call.deadline_ns) {
            call.state = EXPIRED;
            call.expire(call.runtime);
        }
    } else {
        call.state = OVERDUE;
        if (call.is_interruptible) siglongjmp(call.start, 1);
    }
    schedule_tick();
    errno = saved_errno;
}

// Returns 0 or an error number.
int tidemark_script_timer_create(void) {
    // With SA_NODEFER, the jump need not restore the signal mask, which would cost each call a system call.
    const struct sigaction action = {.sa_handler = tick, .sa_flags = SA_RESTART | SA_NODEFER};
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = SIGVTALRM};
    event.sigev_notify_thread_id = (pid_t)syscall(SYS_gettid);
    if (sigaction(SIGVTALRM, &action, NULL) != 0) return errno;
    if (timer_create(CLOCK_THREAD_CPUTIME_ID, &event, &timer) != 0) return errno;
    has_timer = 1;
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGVTALRM);
    return pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
}

void tidemark_script_timer_delete(void) {
    if (has_timer) timer_delete(timer);
    has_timer = 0;
}
#else
static void schedule_tick(void) {}
int tidemark_script_timer_create(void) { return 0; }
void tidemark_script_timer_delete(void) {}
#endif

// Calls `body(argument)`. After `limit_ns`, the signal handler calls `expire(runtime)`, and a tick later it gives up.
int tidemark_script_run(int64_t limit_ns, void (*expire)(void *), void *runtime, void (*body)(void *), void *argument) {
    if (sigsetjmp(call.start, 0) != 0) {
        call.state = IDLE;
        return ABANDONED;
    }
    // A jump or a panic leaves it set.
    call.is_interruptible = 0;
    call.expire = expire;
    call.runtime = runtime;
    call.limit_ns = limit_ns;
    call.deadline_ns = 0;
    call.state = IN_TIME;
    schedule_tick();
    body(argument);
    // A tick between the next two lines must not expire a call that is reported as in time.
    call.deadline_ns = INT64_MAX;
    const int ending = call.state == IN_TIME ? IN_TIME : EXPIRED;
    call.state = IDLE;
    return ending;
}

// Says whether the thread may be stopped from now on, and returns the previous setting.
int tidemark_script_set_interruptible(int is_interruptible) {
    // The ticks could miss the interruptible part of a loop for ever.
    if (is_interruptible && call.state == OVERDUE) siglongjmp(call.start, 1);
    const int previous = call.is_interruptible;
    call.is_interruptible = is_interruptible;
    return previous;
}
