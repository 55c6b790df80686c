// Stands in for the system call sched_setaffinity in a static program. If the kernel refuses the set, it tries the real
// CPUs for which the added ones stand. It goes on at %rcx, and changes only the registers that a system call changes.
#include <asm/errno.h>
#include <asm/unistd.h>

#define RED_ZONE 128
#define SET_BYTES 128
// The supervisor appends these 16-bit numbers.
#define CPUS .Lend(%rip)
#define REAL_CPU_OF_EACH (.Lend + 2)(%rip)

        .section .rodata
        .globl  omx_pinning_start, omx_pinning_end
omx_pinning_start:
        lea     -RED_ZONE(%rsp), %rsp
        pushf
        push    %rcx
        push    %rsi
        push    %rdx
        .rept   SET_BYTES / 8
        push    $0
        .endr
        mov     $__NR_sched_setaffinity, %eax
        syscall
        cmp     $-EINVAL, %rax
        jne     .Lleave

        movzwl  CPUS, %ecx
.Lnext_cpu:
        dec     %ecx
        js      .Lretry
        mov     %ecx, %eax
        shr     $3, %eax
        cmp     %esi, %eax
        jae     .Lnext_cpu
        movzbl  (%rdx,%rax), %eax
        mov     %ecx, %r11d
        and     $7, %r11d
        bt      %r11d, %eax
        jnc     .Lnext_cpu
        lea     REAL_CPU_OF_EACH, %rax
        movzwl  (%rax,%rcx,2), %eax
        bts     %eax, (%rsp)
        jmp     .Lnext_cpu

.Lretry:
        mov     $SET_BYTES, %esi
        mov     %rsp, %rdx
        mov     $__NR_sched_setaffinity, %eax
        syscall
.Lleave:
        add     $SET_BYTES, %rsp
        pop     %rdx
        pop     %rsi
        pop     %rcx
        popf
        lea     RED_ZONE(%rsp), %rsp
        notrack jmp *%rcx
.Lend:
omx_pinning_end:

        .section .note.GNU-stack, "", @progbits
