#ifndef CPREEMPTION_H
#define CPREEMPTION_H
#include <stdint.h>

// Has a thread offer its processor to others between the kernel's ticks; `LowPriority` says why.
// It is C because a signal handler does that, and Swift promises nothing about what may run in one.

/// From here to `cairn_preemption_end` a timer interrupts the calling thread with SIGVTALRM. Does nothing if the
/// process has another use for that signal, or may have no more timers. Not to be nested.
void cairn_preemption_begin(void);

void cairn_preemption_end(void);

/// Notes that the process has more urgent work. Slices are short while these calls keep coming.
void cairn_preemption_note_demand(void);

/// How often the calling thread has offered its processor.
uint64_t cairn_preemption_offers(void);

#endif
