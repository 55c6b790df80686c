// The code that a process at home runs at the start of the functions in which it can ask for usage. A check decides
// whether this call needs the supervisor, and if so announces it. It changes no register but the flags.
#include "supervisor/process/tripwires/layout.h"
#include <asm/unistd.h>

#define OWNER (.Lstart + OMX_TRIPWIRE_SWITCHES)(%rip)
#define HAS_OWN_FIGURES (.Lstart + OMX_TRIPWIRE_SWITCHES + 4)(%rip)
#define SIGURG 23
#define SCRATCH_BYTES (OMX_TRIPWIRE_FRAME_BYTES - 10 * 8)
#define OLD_MASK 128(%rsp)
#define TRIES 136(%rsp)

.macro entry check
0:      cmpl    $0, OWNER
        je      1f
        call    \check
1:      .org    0b + OMX_TRIPWIRE_HEAD_BYTES, 0x90
        .org    0b + OMX_TRIPWIRE_ENTRY_BYTES, 0xcc
.endm

.macro save
        .irp    register, rax, rcx, rdx, rsi, rdi, r8, r9, r10, r11
        push    %\register
        .endr
        sub     $SCRATCH_BYTES, %rsp
.endm

// The old mask goes to the address in rdx.
.macro set_mask mask
        mov     $__NR_rt_sigprocmask, %eax
        mov     $2, %edi                        // SIG_SETMASK
        lea     \mask, %rsi
        mov     $8, %r10d
        syscall
.endm

.macro if_equal value, register, target
        cmp     $\value, \register
        je      \target
.endm

        .section .rodata
        .globl  omx_tripwire_start, omx_tripwire_checks, omx_tripwire_asked, omx_tripwire_done, omx_tripwire_end
omx_tripwire_start:
.Lstart:                                        // In the order of kFunctions in libc_patch.cc.
        .rept   6
        entry   check_read
        .endr
        entry   check_getrusage
        entry   announce                        // times
        entry   check_wait4
        entry   check_clock
        entry   check_prctl
        entry   check_syscall

// Each system call from here on is made behind `save`, so that the supervisor can skip to omx_tripwire_done.
omx_tripwire_checks:
check_getrusage:
        if_equal -1, %edi, announce             // RUSAGE_CHILDREN
check_own_figures:
        cmpl    $0, HAS_OWN_FIGURES
        jne     announce
        ret

check_wait4:
        test    %rcx, %rcx
        jnz     announce
        ret

.macro check_clock_in register
        if_equal 2, \register, check_own_figures        // CLOCK_PROCESS_CPUTIME_ID
        if_equal 3, \register, check_own_figures        // CLOCK_THREAD_CPUTIME_ID
        test    \register, \register
        js      check_own_figures
        ret
.endm
check_clock:
        check_clock_in %edi
check_raw_clock:
        check_clock_in %esi

// A filter might forbid the calls that are made here.
.macro check_prctl_in register
        if_equal 22, \register, announce_filter // PR_SET_SECCOMP
        if_equal 59, \register, announce_filter // PR_SET_SYSCALL_USER_DISPATCH
        ret
.endm
check_prctl:
        check_prctl_in %edi
check_raw_prctl:
        check_prctl_in %esi

// The supervisor cannot reach the switches of a non-dumpable process. Otherwise they are left to it, because it stops
// the other threads first.
announce_filter:
        save
        mov     $__NR_prctl, %eax
        mov     $3, %edi                        // PR_GET_DUMPABLE
        syscall
        if_equal 1, %eax, announce_saved
        movl    $0, OWNER
        jmp     announce_saved

check_syscall:
        .irp    number, __NR_getrusage, __NR_times, __NR_wait4, __NR_waitid
        if_equal \number, %edi, announce
        .endr
        if_equal __NR_seccomp, %edi, announce_filter
        if_equal __NR_prctl, %edi, check_raw_prctl
        if_equal __NR_clock_gettime, %edi, check_raw_clock
        .irp    number, __NR_read, __NR_pread64, __NR_readv, __NR_preadv, __NR_preadv2
        if_equal \number, %edi, check_raw_read
        .endr
        ret

check_raw_read:
        save
        mov     %esi, %edi
        jmp     1f
// A file of /proc is regular and empty, and has blocks of 1 KiB. Unlike fstatfs, this statx asks no file server.
check_read:
        save
1:      mov     $__NR_statx, %eax
        lea     no_path(%rip), %rsi
        mov     $0x5000, %edx                   // AT_EMPTY_PATH | AT_STATX_DONT_SYNC
        mov     $0x201, %r10d                   // STATX_TYPE | STATX_SIZE
        mov     %rsp, %r8
        syscall
        test    %eax, %eax
        jnz     announce_saved
        cmpl    $1024, 4(%rsp)                  // stx_blksize
        jne     .Ldone
        testw   $0x7000, 28(%rsp)               // stx_mode: S_IFMT & ~S_IFREG
        jnz     .Ldone
        cmpq    $0, 40(%rsp)                    // stx_size
        jne     .Ldone
        jmp     announce_saved

// The thread sends itself SIGURG, which stops it for a tracer and is ignored without one. A trap would kill a process
// that has outlived its supervisor. All other signals are blocked, so the stop comes at a known instruction.
announce:
        save
announce_saved:
        lea     OLD_MASK, %rdx
        set_mask all_signals(%rip)
        mov     OLD_MASK, %r8
        mov     %rsp, %rdi
        mov     $16, %ecx
        xor     %eax, %eax
        rep stosq
        movl    $OMX_TRIPWIRE_MARK, 4(%rsp)     // si_errno. With SI_USER, RLIMIT_SIGPENDING does not apply.
        movl    $3, TRIES                       // Another thread's sigaction can discard the signal.
2:      mov     $__NR_getpid, %eax
        syscall
        mov     %eax, %edi
        mov     $__NR_gettid, %eax
        syscall
        mov     %eax, %esi
        mov     $SIGURG, %edx
        mov     %rsp, %r10
        mov     $__NR_rt_tgsigqueueinfo, %eax
        syscall
        mov     $OMX_TRIPWIRE_MARK, %r9d
        xor     %edx, %edx
        set_mask all_but_sigurg(%rip)
// The supervisor clears r9. It usually also sets the mask in r8 and skips the rest, which saves two stops.
omx_tripwire_asked:
        test    %r9, %r9
        jz      3f
        xor     %r9d, %r9d
        set_mask all_signals(%rip)
        decl    TRIES
        jnz     2b
        mov     $__NR_getpid, %eax              // Nobody listens. A child of vfork cannot say that for its parent.
        syscall
        cmp     %eax, OWNER
        jne     3f
        movl    $0, OWNER
3:      set_mask OLD_MASK
omx_tripwire_done:
.Ldone:
        add     $SCRATCH_BYTES, %rsp
        .irp    register, r11, r10, r9, r8, rdi, rsi, rdx, rcx, rax
        pop     %\register
        .endr
        ret

all_signals:
        .quad   -1
all_but_sigurg:
        .quad   ~(1 << (SIGURG - 1))
no_path:
        .byte   0
omx_tripwire_end:
        .section .note.GNU-stack,"",@progbits
