// The island's assembler part. A stub (remote/fastpath/call_sites.cc) comes here on the island's stack with the registers of a
// system call; of those a call may change only rax, rcx and r11. Vector registers are never touched.
#include "loader/island/island.h"

        .section .table, "a"
        .quad   omx_island_common, omx_island_framed

        .text
omx_island_common:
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
        mov     %rsp, OMX_ISLAND_FRAME
omx_island_framed:
        mov     %rsp, %rdi
        cld
        call    omx_island_call
        mov     %eax, %ecx
        pop     %rax
        pop     %r9
        pop     %r8
        pop     %r10
        pop     %rdx
        pop     %rsi
        pop     %rdi
        lea     48(%rsp), %rsp          // the C part has kept the other six
        test    %ecx, %ecx              // this clears the carry flag, by which the stub knows that there is an answer
        jz      1f
        mov     OMX_ISLAND_RESULT, %rax
        stc
1:      ret
        .section .note.GNU-stack,"",@progbits
