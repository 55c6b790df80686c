/* The stub: the empty process that takes in a guest. It asks the worker for its plan, maps it where the plan says and
 * enters the runner in it. Linked at a fixed address that no program's layout uses; nothing here is relocated. */
#include <stddef.h>
#include <asm/unistd.h>
#include <asm/fcntl.h>
#include <linux/auxvec.h>
#include <linux/userfaultfd.h>
#include "plan.h"
#include "calls.h"

enum { prot_read = 1, prot_write = 2, prot_exec = 4, map_private = 2, map_fixed_noreplace = 0x100000 };

/* Operation 0 of every plan stands for what happens here. */
_Noreturn static void give_up(long error) {
    omx_call2(OMX_STUB_READY, (uint64_t)error, 0);
    for (;;) omx_call2(__NR_exit_group, 125, 0);
}

static uint64_t vdso_of(const uint64_t* stack) {
    const uint64_t* p = stack + 1 + stack[0] + 1; /* argc, argv, NULL */
    while (*p++) { /* the environment */
    }
    for (; p[0] != AT_NULL; p += 2)
        if (p[0] == AT_SYSINFO_EHDR) return p[1];
    return 0;
}

/* Not 0 if a call has failed. The list lies where the plan will, so that it is in nobody's way. */
static uint64_t make_rooms(void) {
    long result = omx_call6(__NR_mmap, OMX_PLAN_PLACE, OMX_STUB_CALLS_BYTES, prot_read, map_private | map_fixed_noreplace, OMX_PLAN_FD, 0);
    for (const struct omx_stub_call* c = (const struct omx_stub_call*)OMX_PLAN_PLACE; !omx_failed(result) && c->number; c++)
        result = omx_call6((long)c->number, c->args[0], c->args[1], c->args[2], c->args[3], c->args[4], c->args[5]);
    omx_call2(__NR_munmap, OMX_PLAN_PLACE, OMX_STUB_CALLS_BYTES);
    return (uint64_t)omx_failed(result);
}

/* Returns 0 in this stub, and 1 in each fork of the base. The base never returns: the worker holds it at its next clone. */
static int fork_base(void) {
    enum { as_sibling = 0x8000 | 17 }; /* CLONE_PARENT | SIGCHLD */
    if (omx_call2(__NR_clone, as_sibling, 0) != 0) return 0;
    while (omx_call2(__NR_clone, as_sibling, 0) != 0) {
    }
    return 1;
}

/* Only a thread of this process can make it, and later that may be in a call for long. */
static long new_watch(void) { return omx_call2(__NR_userfaultfd, O_CLOEXEC | UFFD_USER_MODE_ONLY, 0); }

static long await_plan(void) {
    uint64_t has_failed = 0;
    for (long watch = new_watch();;) {
        long answer = omx_call2(OMX_STUB_WANTS_PLAN, has_failed, (uint64_t)watch);
        if (answer <= 0) return answer;
        if (watch >= 0) omx_call2(__NR_close, (uint64_t)watch, 0); /* The worker has a copy, and a base must have none. */
        watch = answer == OMX_FORK_BASE && fork_base() ? new_watch() : -1;
        if (answer == OMX_ROOMS_FIRST) has_failed = make_rooms();
    }
}

_Noreturn static void enter(const struct omx_plan_header* plan, uint64_t vdso) {
    __asm__ volatile(
        "mov %0, %%rsp\n"
        "xor %%ebp, %%ebp\n"
        "jmp *%1\n"
        :
        : "r"(plan->stack_top), "r"(plan->entry), "D"(plan), "S"(vdso)
        : "memory");
    __builtin_unreachable();
}

_Noreturn __attribute__((used)) void omx_stub_main(const uint64_t* stack) {
    while (stack[0] > 1) omx_call2(__NR_pause, 0, 0); /* With an argument it is the idle init of a pid namespace. */
    long error = await_plan();
    if (error) give_up(error);

    long at = omx_call6(__NR_mmap, 0, OMX_PLAN_PAGE, prot_read, map_private, OMX_PLAN_FD, 0);
    if (omx_failed(at)) give_up(at);
    const struct omx_plan_header* seen = (const struct omx_plan_header*)at;
    if (seen->magic != OMX_PLAN_MAGIC) give_up(-8);
    at = omx_call6(__NR_mmap, seen->address, seen->bytes, prot_read | prot_write, map_private | map_fixed_noreplace,
                   OMX_PLAN_FD, 0);
    if (omx_failed(at)) give_up(at);
    if ((uint64_t)at != seen->address) give_up(-17);
    const struct omx_plan_header* plan = (const struct omx_plan_header*)at;
    error = omx_call3(__NR_mprotect, plan->address + plan->code_at, plan->code_bytes, prot_read | prot_exec);
    if (error) give_up(error);
    enter(plan, vdso_of(stack));
}

__asm__(
    ".globl _start\n"
    "_start:\n"
    "mov %rsp, %rdi\n"
    "and $-16, %rsp\n"
    "call omx_stub_main\n");
