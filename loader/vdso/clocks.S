/* The functions of omxsup's vDSO. A guest keeps the addresses of home's vDSO for life, and the node's kernel has other
 * functions elsewhere. So this object offers the same names and calls the node's vDSO, which the runner has moved aside.
 * Clocks that no time namespace covers are computed from the worker's clock page (stub/clock_page.h).
 *
 * vdso.S includes this file, and says why no instruction may change. */
#include <asm/unistd.h>

#include "clock_offsets.h"

#define REALTIME 0
#define MONOTONIC 1
#define RAW 4
#define REALTIME_COARSE 5
#define MONOTONIC_COARSE 6
#define BOOTTIME 7
#define TAI 11
#define FROM_PAGE (1 << REALTIME | 1 << REALTIME_COARSE | 1 << TAI | 1 << RAW)
#define WITHOUT_A_CALL (FROM_PAGE | 1 << MONOTONIC | 1 << MONOTONIC_COARSE | 1 << BOOTTIME)
#define SECOND_NS 1000000000

.macro aligned
    .p2align 4,,10
    .p2align 3
.endm

.macro save registers:vararg
.irp register, \registers
    push \register
.endr
.endm

.macro restore registers:vararg
.irp register, \registers
    pop \register
.endr
.endm

/* Undoes a frame of all six saved registers, and leaves the function by the instruction `exit`. */
.macro leave_by exit, bytes, result=
    add $\bytes, %rsp
    \result
    restore %rbx, %rbp, %r12, %r13, %r14, %r15
    \exit
.endm

.macro clear_last_arguments
    xor %r10d, %r10d
    xor %r8d, %r8d
    xor %r9d, %r9d
.endm

/* For a node whose vDSO lacks clock_gettime. */
.macro call_kernel number, clock, result
    clear_last_arguments
    mov \number, %rax
    mov $\clock, %edi
    mov \result, %rsi
    syscall
.endm

/* Adds the offset of the entry `at` bytes behind `page` to the node's time at `now`(%rsp), and loads the entry's floor. */
.macro add_offset page, at, now, seconds, nanoseconds, floor_seconds, floor_nanoseconds
    mov \at + OMX_ENTRY_AHEAD(\page), \seconds
    mov \at + OMX_ENTRY_AHEAD + 8(\page), \nanoseconds
    add \now + 8(%rsp), \nanoseconds
    mov \at + OMX_ENTRY_LEAST(\page), \floor_seconds
    add \now(%rsp), \seconds
    mov \at + OMX_ENTRY_LEAST + 8(\page), \floor_nanoseconds
    cmp $SECOND_NS - 1, \nanoseconds
    jle .Lnormal\@
    sub $SECOND_NS, \nanoseconds
    add $1, \seconds
.Lnormal\@:
.endm

/* Leaves the later of the time and the floor in the floor's registers. `later` copies the nanoseconds and jumps to `back`. */
.macro keep_later seconds, nanoseconds, floor_seconds, floor_nanoseconds, later, back
    cmp \seconds, \floor_seconds
    jg .Lkept\@
    jne \later
    cmp \nanoseconds, \floor_nanoseconds
    jle \later
\back:
    mov \seconds, \floor_seconds
.Lkept\@:
.endm

/* Compares the page's sequence number with the one from before the reading. A time that came from two states of the page
 * could go backwards, so the caller then reads it again. */
.macro compare_sequence page, low_byte, before, scratch, odd
    test $1, \low_byte
    jne \odd
    mov (\page), \scratch
    cmp \scratch, \before
.endm

/* r12 is __omx_clock, rbp is the clock page or null, and r15 points to the result. The seconds are stored first, as the
 * kernel does it, so that a bad pointer faults at the same address. */
__vdso_clock_gettime:
    save %r15
    mov %rsi, %r15
    save %r14, %r13, %r12, %rbp, %rbx
    sub $24, %rsp
    lea __omx_clock(%rip), %r12
    mov OMX_NODE_PAGE(%r12), %rbp
    cmp $TAI, %edi
    ja .Lother_clock
    mov $WITHOUT_A_CALL, %eax
    bt %edi, %eax
    jnc .Lother_clock
    test %rbp, %rbp
    je .Lnode_clock
    mov $FROM_PAGE, %eax
    bt %edi, %eax
    jnc .Lnode_clock
    test %edi, %edi
    je .Lrealtime
    cmp $REALTIME_COARSE, %edi
    je .Lcoarse

    /* CLOCK_TAI or CLOCK_MONOTONIC_RAW. rbx becomes the page plus the distance of that clock's entry. */
    xor %ebx, %ebx
    cmp $TAI, %edi
    mov (%rbp), %r13d
    mov OMX_NODE_GETTIME(%r12), %rdx
    setne %bl
    mov %rsp, %r14
    add $OMX_ENTRY_OF_TAI, %ebx
    shl $OMX_ENTRY_SHIFT, %rbx
    add %rbp, %rbx
    test %rdx, %rdx
    je .Ltai_by_call
    aligned
.Ltai_read:
    mov %r14, %rsi
    mov $MONOTONIC, %edi
    call *%rdx
.Ltai_add:
    test %eax, %eax
    jne .Lgettime_return
    add_offset %rbx, 0, 0, %rcx, %rdx, %rsi, %rdi
    keep_later %rcx, %rdx, %rsi, %rdi, .Ltai_later, .Ltai_back
    compare_sequence %rbp, %r13b, %r13d, %edx, .Ltai_again
    je .Lgettime_store
.Ltai_again:
    pause
    mov (%rbp), %r13d
    mov OMX_NODE_GETTIME(%r12), %rdx
    test %rdx, %rdx
    jne .Ltai_read
.Ltai_by_call:
    clear_last_arguments
    mov $__NR_clock_gettime, %eax
    mov $MONOTONIC, %edi
    mov %r14, %rsi
    syscall
    jmp .Ltai_add

    /* This call must be made here: a thread that waits in it may have to come home, where the node's vDSO is not. */
    aligned
.Lother_clock:
    movslq %edi, %rdi
    clear_last_arguments
    mov $__NR_clock_gettime, %eax
    xor %edx, %edx
    mov %r15, %rsi
    syscall
.Lgettime_return:
    leave_by ret, 24

    aligned
.Lnode_clock:
    mov OMX_NODE_GETTIME(%r12), %rdx
    mov %rsp, %rsi
    test %rdx, %rdx
    je .Lnode_clock_by_call
    call *%rdx
.Lnode_clock_store:
    test %eax, %eax
    jne .Lgettime_return
    mov (%rsp), %rdx
    mov %rdx, (%r15)
    mov 8(%rsp), %rdx
    mov %rdx, 8(%r15)
    leave_by ret, 24
    aligned
.Lnode_clock_by_call:
    movslq %edi, %rdi
    clear_last_arguments
    mov $__NR_clock_gettime, %eax
    syscall
    jmp .Lnode_clock_store

    aligned
.Lrealtime:
    mov (%rbp), %ebx
    mov OMX_NODE_GETTIME(%r12), %rdx
    mov %rsp, %r14
    mov $__NR_clock_gettime, %r13d
    test %rdx, %rdx
    je .Lrealtime_by_call
    aligned
.Lrealtime_read:
    mov %r14, %rsi
    mov $MONOTONIC, %edi
    call *%rdx
.Lrealtime_add:
    test %eax, %eax
    jne .Lgettime_return
    add_offset %rbp, 0, 0, %rcx, %rdx, %rsi, %rdi
    keep_later %rcx, %rdx, %rsi, %rdi, .Lrealtime_later, .Lrealtime_back
    compare_sequence %rbp, %bl, %ebx, %edx, .Lrealtime_again
    jne .Lrealtime_again
.Lgettime_store:
    mov %rsi, (%r15)
    mov %rdi, 8(%r15)
    jmp .Lgettime_return
    aligned
.Ltai_later:
    mov %rdx, %rdi
    jmp .Ltai_back
    aligned
.Lrealtime_again:
    pause
    mov (%rbp), %ebx
    mov OMX_NODE_GETTIME(%r12), %rdx
    test %rdx, %rdx
    jne .Lrealtime_read
.Lrealtime_by_call:
    call_kernel %r13, MONOTONIC, %r14
    jmp .Lrealtime_add
    aligned
.Lrealtime_later:
    mov %rdx, %rdi
    jmp .Lrealtime_back

    aligned
.Lcoarse:
    mov %rsp, %r14
    mov $__NR_clock_gettime, %r13d
    aligned
.Lcoarse_read:
    mov (%rbp), %ebx
    mov OMX_NODE_GETTIME(%r12), %rdx
    test %rdx, %rdx
    je .Lcoarse_by_call
    mov %r14, %rsi
    mov $MONOTONIC_COARSE, %edi
    call *%rdx
.Lcoarse_add:
    test %eax, %eax
    jne .Lgettime_return
    add_offset %rbp, OMX_COARSE_ENTRY, 0, %rcx, %rdx, %rsi, %rdi
    keep_later %rcx, %rdx, %rsi, %rdi, .Lcoarse_later, .Lcoarse_back
    compare_sequence %rbp, %bl, %ebx, %edx, .Lcoarse_again
    je .Lgettime_store
.Lcoarse_again:
    pause
    jmp .Lcoarse_read
    aligned
.Lcoarse_by_call:
    call_kernel %r13, MONOTONIC_COARSE, %r14
    jmp .Lcoarse_add
    aligned
.Lcoarse_later:
    mov %rdx, %rdi
    jmp .Lcoarse_back
    .nops 11

/* r12 is __omx_clock, rbx is the clock page or null, and r14 points to the result. */
__vdso_gettimeofday:
    save %r15, %r14
    mov %rdi, %r14
    save %r13, %r12, %rbp, %rbx
    sub $24, %rsp
    lea __omx_clock(%rip), %r12
    mov OMX_NODE_PAGE(%r12), %rbx
    mov OMX_NODE_GETTIMEOFDAY(%r12), %rax
    test %rbx, %rbx
    sete %dl
    test %rax, %rax
    je .Lday_here
    test %dl, %dl
    je .Lday_here
    leave_by "jmp *%rax", 24

    /* The page has no time zone, so the kernel answers a call that asks for one. */
    aligned
.Lday_here:
    test %r14, %r14
    sete %al
    or %dl, %al
    jne .Lday_by_kernel
    test %rsi, %rsi
    jne .Lday_by_kernel
    mov (%rbx), %ebp
    mov OMX_NODE_GETTIME(%r12), %rdx
    mov %rsp, %r13
    mov $__NR_clock_gettime, %r15d
    test %rdx, %rdx
    je .Lday_by_call
    aligned
.Lday_read:
    mov %r13, %rsi
    mov $MONOTONIC, %edi
    call *%rdx
    mov %eax, %esi
.Lday_add:
    test %esi, %esi
    jne .Lday_return
    add_offset %rbx, 0, 0, %rdx, %rcx, %rax, %rdi
    cmp %rdx, %rax
    jg .Lday_kept
    cmp %rcx, %rdi
    jle .Lday_later
    cmp %rdx, %rax
    jne .Lday_later
.Lday_back:
    mov %rdx, %rax
.Lday_kept:
    compare_sequence %rbx, %bpl, %ebp, %edx, .Lday_again
    je .Lday_store
.Lday_again:
    pause
    mov (%rbx), %ebp
    mov OMX_NODE_GETTIME(%r12), %rdx
    test %rdx, %rdx
    jne .Lday_read
.Lday_by_call:
    call_kernel %r15, MONOTONIC, %r13
    mov %eax, %esi
    jmp .Lday_add
    aligned
.Lday_by_kernel:
    clear_last_arguments
    mov $__NR_gettimeofday, %eax
    xor %edx, %edx
    mov %r14, %rdi
    syscall
    mov %eax, %esi
.Lday_return:
    leave_by ret, 24, "mov %esi, %eax"
    aligned
.Lday_later:
    mov %rcx, %rdi
    jmp .Lday_back
    aligned
.Lday_store:
    mov %rax, (%r14)
    movabs $0x20c49ba5e353f7cf, %rax /* This is 2^71 / 1000, which divides the nanoseconds by 1000. */
    imul %rdi
    sar $63, %rdi
    sar $7, %rdx
    sub %rdi, %rdx
    mov %rdx, 8(%r14)
    jmp .Lday_return
    .nops 7

/* time(2) reads the coarse clock, and so is never ahead of the fine one. The registers are used as in gettimeofday. */
__vdso_time:
    save %r15, %r14
    mov %rdi, %r14
    save %r13, %r12, %rbp, %rbx
    sub $40, %rsp
    lea __omx_clock(%rip), %r12
    movq $0, (%rsp)
    movq $0, 8(%rsp)
    mov OMX_NODE_PAGE(%r12), %rbx
    test %rbx, %rbx
    je .Ltime_of_node
    mov (%rbx), %ebp
    mov OMX_NODE_GETTIME(%r12), %rdx
    lea 16(%rsp), %r13
    mov $__NR_clock_gettime, %r15d
    test %rdx, %rdx
    je .Ltime_by_call
    aligned
.Ltime_read:
    mov %r13, %rsi
    mov $MONOTONIC_COARSE, %edi
    call *%rdx
    test %eax, %eax
    jne .Ltime_failed
.Ltime_add:
    add_offset %rbx, OMX_COARSE_ENTRY, 16, %rdx, %rax, %rcx, %rsi
    keep_later %rdx, %rax, %rcx, %rsi, .Ltime_later, .Ltime_back
    compare_sequence %rbx, %bpl, %ebp, %eax, .Ltime_again
    je .Ltime_keep
.Ltime_again:
    pause
    mov (%rbx), %ebp
    mov OMX_NODE_GETTIME(%r12), %rdx
    test %rdx, %rdx
    jne .Ltime_read
.Ltime_by_call:
    call_kernel %r15, MONOTONIC_COARSE, %r13
    test %eax, %eax
    je .Ltime_add
.Ltime_failed:
    mov (%rsp), %rcx
    jmp .Ltime_store
    aligned
.Ltime_of_node:
    mov OMX_NODE_GETTIME(%r12), %rdx
    mov %rsp, %rsi
    test %rdx, %rdx
    je .Ltime_of_node_by_call
    mov $REALTIME_COARSE, %edi
    call *%rdx
    mov (%rsp), %rcx
.Ltime_store:
    test %r14, %r14
    je .Ltime_return
    mov %rcx, (%r14)
.Ltime_return:
    leave_by ret, 40, "mov %rcx, %rax"
    aligned
.Ltime_later:
    mov %rax, %rsi
    jmp .Ltime_back
    aligned
.Ltime_keep:
    mov %rcx, (%rsp)
    mov %rsi, 8(%rsp)
    jmp .Ltime_store
    aligned
.Ltime_of_node_by_call:
    clear_last_arguments
    mov $__NR_clock_gettime, %eax
    mov $REALTIME_COARSE, %edi
    syscall
    mov (%rsp), %rcx
    jmp .Ltime_store
    .nops 11
    .nops 2

__vdso_clock_getres:
    lea __omx_clock(%rip), %rax
    mov OMX_NODE_GETRES(%rax), %rax
    test %rax, %rax
    je .Lgetres_by_call
    cmp $TAI, %edi
    ja .Lgetres_by_call
    mov $WITHOUT_A_CALL, %edx
    bt %edi, %edx
    jnc .Lgetres_by_call
    jmp *%rax
    aligned
.Lgetres_by_call:
    movslq %edi, %rdi
    clear_last_arguments
    mov $__NR_clock_getres, %eax
    xor %edx, %edx
    syscall
    ret
    .nops 2

/* The node's numbers of the CPU and of its memory node are folded below the counts in the clock page. */
__vdso_getcpu:
    lea __omx_clock(%rip), %rcx
    save %r12, %rbp
    mov %rdi, %rbp
    save %rbx
    mov OMX_NODE_GETCPU(%rcx), %rax
    mov %rsi, %rbx
    test %rax, %rax
    je .Lgetcpu_by_call
    mov OMX_NODE_PAGE(%rcx), %r12
    call *%rax
    cltq
    test %rax, %rax
    jne .Lgetcpu_return
    test %r12, %r12
    je .Lgetcpu_return
    mov OMX_PAGE_CPUS(%r12), %ecx
    test %ecx, %ecx
    je .Lgetcpu_done
    test %rbp, %rbp
    je .Lgetcpu_memory
    mov (%rbp), %eax
    xor %edx, %edx
    div %ecx
    mov %edx, (%rbp)
.Lgetcpu_memory:
    test %rbx, %rbx
    je .Lgetcpu_done
    mov (%rbx), %eax
    xor %edx, %edx
    divl OMX_PAGE_MEMORY_NODES(%r12)
    mov %edx, (%rbx)
.Lgetcpu_done:
    xor %eax, %eax
.Lgetcpu_return:
    restore %rbx, %rbp, %r12
    ret
    aligned
.Lgetcpu_by_call:
    clear_last_arguments
    mov $__NR_getcpu, %eax
    syscall
    restore %rbx, %rbp, %r12
    ret
