/* The rest of a wait whose relative time-out began elsewhere (supervisor/process/blocked_calls/wait_frame.h). A thread is put at one of the two
 * system calls, with a frame below its red zone. It returns to the program with the program's own registers and flags, and
 * needs no tracer for that. */
#include "rest_mark.h"
#include "wait_frame.h"

.macro restore_and_jump distance, depth=OMX_WAIT_DEPTH, restores_rdi=1
    .if \restores_rdi
    mov OMX_WAIT_ARGS(%rsp), %rdi
    .endif
    mov OMX_WAIT_ARGS + 8(%rsp), %rsi
    mov OMX_WAIT_ARGS + 16(%rsp), %rdx
    mov OMX_WAIT_ARGS + 24(%rsp), %r10
    mov OMX_WAIT_RETURN(%rsp), %rcx
    lea \distance(%rcx), %rcx
    lea \depth(%rsp), %rsp
    jmp *%rcx
.endm

__omx_wait:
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
    jmp look_for_error
    .org ready + 9, 0xcc /* keeps what follows in its place */
make_call:
    restore_and_jump -2, restores_rdi=0

/* The rest of a half-done write or receive (supervisor/process/records/rest_frame.h), in one call or two. The program gets the sum of all
 * parts. No instruction here changes the flags. */
__omx_rest:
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

/* A part of __omx_wait: the rest of a transfer is not made after POLLERR (rest_mark.h). It has no unwind information. */
look_for_error:
    mov OMX_WAIT_NR(%rsp), %rax
    mov OMX_WAIT_ARGS(%rsp), %rdi
    mov OMX_WAIT_ARGS + 4(%rsp), %ecx
    lea -OMX_REST_MARK(%rcx), %ecx
    jrcxz is_rest
no_error:
    jmp make_call
is_rest:
    movzbl OMX_WAIT_REVENTS(%rsp), %ecx
    lea (, %rcx, 8), %ecx
    lea (%rcx, %rcx), %ecx /* POLLERR is the sign of cl now */
    movsbl %cl, %ecx
    movzbl %ch, %ecx
    jrcxz no_error
    jmp timed_out
