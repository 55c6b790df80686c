// The island's assembler part. A stub (remote/forwarding/island/call_sites.cc) jumps here with the lock and the registers of a system
// call, of which a call may change only rax, rcx and r11. Vector registers are never touched.
#include "loader/island/island.h"

        .section .table, "a"
        .quad   common, stacked, framed, tried, committed, answered, missed, released

// Returns to that offset in the stub. The frame stays intact until the lock is free.
        .macro  leave_to offset, rax, unlocked
        mov     \rax, %rax
        mov     8(%rsp), %r9
        mov     16(%rsp), %r8
        mov     24(%rsp), %r10
        mov     32(%rsp), %rdx
        mov     40(%rsp), %rsi
        mov     48(%rsp), %rdi          // the C part has kept the other six
        imul    $OMX_STUB_BYTES, OMX_ISLAND_SITE, %ecx
        add     $OMX_ISLAND_STUBS + \offset, %ecx
        mov     OMX_ISLAND_SAVED_RSP, %rsp
        movb    $0, OMX_ISLAND_LOCK
\unlocked:
        jmp     *%rcx
        .endm

        .text
common: mov     %rsp, OMX_ISLAND_SAVED_RSP
stacked:
        mov     $OMX_ISLAND_STACK_TOP, %esp
        push    %rbx                    // these six are for a call that is begun anew in the middle of the C part
        push    %rbp
        push    %r12
        push    %r13
        push    %r14
        push    %r15
        push    %rdi
        push    %rsi
        push    %rdx
        push    %r10
        push    %r8
        push    %r9
        push    %rax
framed: mov     %rsp, %rdi
        cld
        call    omx_island_call
        test    %eax, %eax
        jz      missed
        mov     OMX_ISLAND_OLD_STATE, %rax
        mov     OMX_ISLAND_NEW_STATE, %rcx
        lock cmpxchg %rcx, OMX_ISLAND_JOURNAL
tried:  jne     missed
committed:
        leave_to OMX_STUB_DONE, OMX_ISLAND_RESULT, answered
missed: leave_to OMX_STUB_CALL, (%rsp), released
        .section .note.GNU-stack,"",@progbits
