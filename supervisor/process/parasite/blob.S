// What is left of a process while its user half is away: this code, its slots, and the stack's page with argv.
// It uses no stack at all, so that a child of clone may go on in it at once, whatever memory it shares.
// The kernel clobbers only rax, rcx and r11 in a system call; r12-r15, rbx and rbp are ours throughout.
//   r15 slot    r14 current operation    r13 operations left    r12 non-zero: an operation failed    rbx its flags
//   rbp non-zero: the operation is still in the ppoll that the upper half of its flags asks for (guarded_rest.h)
#include "supervisor/process/parasite/slot.h"
#include <asm/unistd.h>

.macro make_memfd
        mov     $__NR_memfd_create, %eax
        lea     memfd_name(%rip), %rdi
        mov     $1, %esi                        // MFD_CLOEXEC
        syscall
        movslq  %eax, %rbx
.endm

// From the descriptor rbx. The results are r12 and r13.
.macro map_slots
        mov     $__NR_munmap, %eax              // after fork: the parent's slots must not stay mapped (S4)
        movabs  $OMX_SLOTS_BASE, %rdi
        movabs  $OMX_SLOTS_SPAN, %rsi
        syscall
        mov     $__NR_munmap, %eax
        movabs  $OMX_BIG_BASE, %rdi
        movabs  $OMX_BIG_SPAN, %rsi
        syscall
        mov     $__NR_mmap, %eax
        movabs  $OMX_SLOTS_BASE, %rdi
        mov     $OMX_SLOT_BYTES, %esi
        mov     $3, %edx                        // PROT_READ|PROT_WRITE
        mov     $0x11, %r10d                    // MAP_SHARED|MAP_FIXED
        mov     %rbx, %r8
        xor     %r9d, %r9d
        syscall
        mov     %rax, %r12
        mov     $__NR_mmap, %eax
        movabs  $OMX_BIG_BASE, %rdi
        mov     $OMX_PAGE, %esi
        movabs  $OMX_BIG_OFFSET, %r9
        syscall
        mov     %rax, %r13
.endm

.macro wait_while value, word
1:      cmpl    \value, \word
        jne     2f
        mov     $__NR_futex, %eax
        lea     \word, %rdi
        xor     %esi, %esi                      // FUTEX_WAIT
        mov     \value, %edx
        xor     %r10d, %r10d
        syscall
        jmp     1b
2:
.endm

.macro store_and_wake value, word
        movl    \value, \word
        mov     $__NR_futex, %eax
        lea     \word, %rdi
        mov     $1, %esi                        // FUTEX_WAKE
        mov     $1, %edx
        syscall
.endm

        .section .rodata
        .balign 16
        .global omx_blob_begin, omx_blob_end, omx_blob_process_start, omx_blob_make_memfd, omx_blob_made_memfd
        .global omx_blob_mapped, omx_blob_wait, omx_blob_run, omx_blob_committed, omx_blob_call, omx_blob_called
        .global omx_blob_skip, omx_blob_reported, omx_blob_next, omx_blob_make_memfd_aside, omx_blob_made_memfd_aside
omx_blob_begin:

// A fresh process: make the memfd, let the supervisor take its copy (int3), map slot 0 and the big area. The child of one
// that has closed itself (PR_SET_DUMPABLE, 0) opens itself for that moment: nobody could take the copy.
omx_blob_process_start:
        mov     $__NR_prctl, %eax
        mov     $3, %edi                        // PR_GET_DUMPABLE
        syscall
        mov     %eax, %ebp
        test    %eax, %eax
        jnz     omx_blob_make_memfd
        mov     $__NR_prctl, %eax
        mov     $4, %edi                        // PR_SET_DUMPABLE
        mov     $1, %esi
        syscall
omx_blob_make_memfd:
        make_memfd
        int3                                    // supervisor: rbx is the descriptor or -errno
omx_blob_made_memfd:
        map_slots
        mov     $__NR_close, %eax
        mov     %ebx, %edi
        syscall
close_again:
        test    %ebp, %ebp
        jnz     say_mapped
        mov     $__NR_prctl, %eax
        mov     $4, %edi
        xor     %esi, %esi
        syscall
say_mapped:
        int3                                    // supervisor: r12 and r13 are the two mappings, or -errno
omx_blob_mapped:
        movabs  $OMX_SLOTS_BASE, %r15

// Where a thread of a process that leaves home comes in, its slot in r15.
omx_blob_wait:
wait:
        mov     OMX_STATE(%r15), %eax
        cmp     $OMX_POSTED_WATCHED, %eax
        je      omx_blob_run
        cmp     $OMX_POSTED_ASYNC, %eax
        je      omx_blob_run
        mov     %eax, %edx
        mov     $1, %eax
        xchg    %eax, OMX_SLEEPING(%r15)        // full barrier: the poster sees it, or we see the post
        mov     $__NR_futex, %eax
        mov     %r15, %rdi                      // &state
        xor     %esi, %esi                      // FUTEX_WAIT, shared
        xor     %r10d, %r10d
        syscall
        movl    $0, OMX_SLEEPING(%r15)
        jmp     wait

omx_blob_run:
        mov     OMX_OP_COUNT(%r15), %r13d
        lea     OMX_OPS(%r15), %r14
        xor     %r12d, %r12d
omx_blob_next:
next:
        test    %r13d, %r13d
        jz      done
        mov     4(%r14), %ebx                   // flags
        mov     %ebx, %ebp
        shr     $16, %ebp
        test    %r12d, %r12d
        jz      load
        test    $OMX_OP_ALWAYS, %ebx
        jz      advance
load:
        test    $OMX_OP_IF_FAILED, %ebx
        jz      first_argument
        mov     -8(%r14), %rax                  // a success counts as this operation's, too
        cmp     $-4096, %rax
        jbe     store
first_argument:
        mov     8(%r14), %rdi
        test    $OMX_OP_RESULT_AS_ARG0, %ebx
        jz      rest
        mov     -8(%r14), %rdi                  // previous result
        cmp     $-4096, %rdi
        ja      advance
rest:
        mov     16(%r14), %rsi
        mov     24(%r14), %rdx
        mov     32(%r14), %r10
        mov     40(%r14), %r8
        mov     48(%r14), %r9
        test    %ebp, %ebp
        jz      loaded
        mov     %edi, 56(%r14)                  // the result's place holds the pollfd
        mov     %ebp, 60(%r14)
        lea     56(%r14), %rdi
        mov     $1, %esi
        xor     %edx, %edx
        xor     %r10d, %r10d
loaded:
        test    $OMX_OP_ATOMIC, %ebx
        jnz     atomic
        test    $OMX_OP_GUEST_CALL, %ebx
        jz      omx_blob_call
        cmpl    $0, OMX_CANCEL(%r15)            // a signal came before the call began: see signals.cc
omx_blob_committed:
        jne     omx_blob_skip
omx_blob_call:
        mov     $__NR_ppoll, %eax
        test    %ebp, %ebp
        cmovz   (%r14), %eax
        syscall
omx_blob_called:
        test    %ebp, %ebp
        jnz     polled
        test    %rax, %rax
        jz      maybe_child
store:
        mov     %rax, 56(%r14)
        cmp     $-4096, %rax
        jbe     advance
        test    $OMX_OP_STOP_ON_ERROR, %ebx
        jz      advance
        mov     $1, %r12d
advance:
        add     $OMX_OP_BYTES, %r14
        dec     %r13d
        jmp     next
omx_blob_skip:
        mov     $-4, %rax                       // EINTR: the signal's handler runs instead
        jmp     store
polled:
        xor     %ebp, %ebp
        test    %rax, %rax
        js      store
        xor     %eax, %eax
        testb   $8, 62(%r14)                    // POLLERR
        jnz     store
        jmp     first_argument
maybe_child:
        test    $OMX_OP_NEW_PROCESS, %ebx
        jnz     omx_blob_process_start
        test    $OMX_OP_NEW_THREAD, %ebx
        jz      store
        mov     %r9, %r15
        jmp     wait

// The bits rsi of the word at rdi become ((old & rdx) ^ r10) + r8; with OMX_OP_IF_EQUAL only if they are r9. The result is
// the old word.
atomic:
        mov     (%rdi), %rax
        test    %rsi, %rsi
        jz      atomic_done
atomic_again:
        test    $OMX_OP_IF_EQUAL, %ebx
        jz      atomic_change
        mov     %rax, %rcx
        xor     %r9, %rcx
        test    %rsi, %rcx
        jnz     atomic_done
atomic_change:
        mov     %rax, %rcx
        and     %rdx, %rcx
        xor     %r10, %rcx
        add     %r8, %rcx
        xor     %rax, %rcx
        and     %rsi, %rcx
        xor     %rax, %rcx
        lock cmpxchg %rcx, (%rdi)
        jne     atomic_again
atomic_done:
        mov     %rax, 56(%r14)
        jmp     advance

done:
        mov     $OMX_DONE, %eax
        xchg    %eax, OMX_STATE(%r15)
        cmp     $OMX_POSTED_ASYNC, %eax
        je      report
        cmpl    $0, OMX_WATCHER(%r15)
        je      wait
        mov     $__NR_futex, %eax
        mov     %r15, %rdi
        mov     $1, %esi                        // FUTEX_WAKE, shared
        mov     $1, %edx
        syscall
        jmp     wait
report:
        int3                                    // supervisor: the call is done
omx_blob_reported:
        cmpl    $OMX_DONE, OMX_STATE(%r15)      // If another thread sets SIGTRAP to SIG_IGN, the report is discarded.
        je      report
        jmp     wait

// Where no descriptor number is free, a thread with a table of its own makes the memfd, maps it and exits. It is not traced, so it
// blocks all signals. The two threads share a page at r15.
#define HELPER_TID 0
#define HELPER_STEP 4                           /* 1: it has the memfd; 2: so has the supervisor */
#define OLD_MASK 8
#define HELPER_RESULTS 16
omx_blob_make_memfd_aside:
        mov     $__NR_mmap, %eax
        xor     %edi, %edi
        mov     $OMX_PAGE, %esi
        mov     $3, %edx                        // PROT_READ|PROT_WRITE
        mov     $0x22, %r10d                    // MAP_PRIVATE|MAP_ANONYMOUS
        mov     $-1, %r8
        xor     %r9d, %r9d
        syscall
        mov     %rax, %r15
        mov     %rax, %rbx
        test    %rax, %rax
        js      say_made_aside
        mov     $__NR_rt_sigprocmask, %eax
        mov     $2, %edi                        // SIG_SETMASK
        lea     all_signals(%rip), %rsi
        lea     OLD_MASK(%r15), %rdx
        mov     $8, %r10d
        syscall
        mov     $__NR_clone, %eax
        mov     $0xb50b00, %edi                 // VM|FS|SIGHAND|THREAD|SYSVSEM|PARENT_SETTID|CHILD_CLEARTID|UNTRACED
        xor     %esi, %esi
        lea     HELPER_TID(%r15), %rdx
        mov     %rdx, %r10
        syscall
        test    %rax, %rax
        jz      helper
        mov     %rax, %r14
        mov     %rax, %rbx
        mov     $__NR_rt_sigprocmask, %eax
        mov     $2, %edi
        lea     OLD_MASK(%r15), %rsi
        xor     %edx, %edx
        mov     $8, %r10d
        syscall
        test    %rbx, %rbx
        js      say_made_aside
        wait_while $0, HELPER_STEP(%r15)
        mov     HELPER_RESULTS(%r15), %rbx
say_made_aside:
        int3
omx_blob_made_memfd_aside:
        store_and_wake $2, HELPER_STEP(%r15)
        wait_while %r14d, HELPER_TID(%r15)
        mov     HELPER_RESULTS + 8(%r15), %r12
        mov     HELPER_RESULTS + 16(%r15), %r13
        mov     $__NR_munmap, %eax
        mov     %r15, %rdi
        mov     $OMX_PAGE, %esi
        syscall
        jmp     close_again
helper:
        mov     $__NR_close_range, %eax
        xor     %edi, %edi
        mov     $-1, %esi
        xor     %edx, %edx
        syscall
        make_memfd
        map_slots
        mov     %rbx, HELPER_RESULTS(%r15)
        mov     %r12, HELPER_RESULTS + 8(%r15)
        mov     %r13, HELPER_RESULTS + 16(%r15)
        store_and_wake $1, HELPER_STEP(%r15)
        wait_while $1, HELPER_STEP(%r15)
        mov     $__NR_exit, %eax
        xor     %edi, %edi
        syscall

all_signals:
        .quad   -1
memfd_name:
        .asciz  "omxsup"
omx_blob_end:
        .section .note.GNU-stack,"",@progbits
