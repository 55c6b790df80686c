/* The rest of a wait whose relative time-out began elsewhere (supervisor/calls/wait_frame.h). A thread is put at one of the two
 * system calls, with a frame below its red zone. It returns to the program with the program's own registers and flags, and
 * needs no tracer for that. */
#include "wait_frame.h"

.macro restore_and_jump distance, depth=OMX_WAIT_DEPTH
    .cfi_remember_state
    mov OMX_WAIT_ARGS(%rsp), %rdi
    mov OMX_WAIT_ARGS + 8(%rsp), %rsi
    mov OMX_WAIT_ARGS + 16(%rsp), %rdx
    mov OMX_WAIT_ARGS + 24(%rsp), %r10
    mov OMX_WAIT_RETURN(%rsp), %rcx
    lea \distance(%rcx), %rcx
    lea \depth(%rsp), %rsp
    .cfi_def_cfa_offset 0
    .cfi_register %rip, %rcx
    jmp *%rcx
    .cfi_restore_state
.endm

    .text
    .globl __omx_wait
    .type __omx_wait, @function
__omx_wait:
    .cfi_startproc
    .cfi_def_cfa_offset OMX_WAIT_DEPTH
    .cfi_offset %rip, OMX_WAIT_RETURN - OMX_WAIT_DEPTH
    syscall /* the program's call, with the shorter time-out */
    jmp done
    .org __omx_wait + OMX_WAIT_POLL_CALL
    syscall /* ppoll, for a socket that has its time-out in itself */
    lea -1(%rax), %rcx
    jrcxz ready
    mov %rax, %rcx
    jrcxz timed_out
    jmp done
timed_out:
    mov OMX_WAIT_TIMED_OUT(%rsp), %rax
done:
    restore_and_jump 0
ready:
    mov OMX_WAIT_NR(%rsp), %rax
    restore_and_jump -2
    .cfi_endproc
    .size __omx_wait, . - __omx_wait

/* The rest of a half-done write or receive (supervisor/process/rest_frame.h), in one call or two. The program gets the sum of all
 * parts. No instruction here changes the flags. */
    .globl __omx_rest
    .type __omx_rest, @function
__omx_rest:
    .cfi_startproc
    .cfi_def_cfa_offset OMX_REST_DEPTH
    .cfi_offset %rip, OMX_WAIT_RETURN - OMX_REST_DEPTH
call_for_part:
    syscall
    mov %rax, %rcx
    bswap %rcx
    movzbl %cl, %ecx
    jrcxz add_part
    mov $0, %eax /* after an error the kernel, too, reports the bytes that it has moved */
add_part:
    mov OMX_REST_DONE(%rsp), %rcx
    lea (%rcx, %rax), %rax
    mov OMX_REST_MINUS_TAIL_START(%rsp), %rcx
    lea (%rcx, %rax), %rcx
    jrcxz tail
    restore_and_jump 0, OMX_REST_DEPTH
tail:
    mov %rax, OMX_REST_DONE(%rsp)
    mov %rcx, OMX_REST_MINUS_TAIL_START(%rsp)
    mov OMX_REST_TAIL_ARGS(%rsp), %rsi
    mov OMX_REST_TAIL_ARGS + 8(%rsp), %rdx
    mov OMX_WAIT_NR(%rsp), %rax
    jmp call_for_part
    .cfi_endproc
    .size __omx_rest, . - __omx_rest
    .section .note.GNU-stack, "", @progbits
