/* omxsup's vDSO as a whole file, which is also its image in memory.
 *
 * Every byte is part of the protocol and of the save format. Processes bring pointers into it from other releases, threads
 * migrate in its system calls, and each release finds it in a process by comparing all of it (our_vdso.cc). So neither a
 * compiler nor a linker makes any part of it, and the ELF tables are written out here. */
#include "clock_offsets.h"

.macro segment type, flags, start, end, alignment
    .long \type, \flags
    .quad \start - file, \start - file, \start - file, \end - \start, \end - \start, \alignment
.endm

/* A name is an offset into dynamic_names. `info` holds the binding and the type. */
.macro symbol name, info, section, start, bytes
    .long \name
    .byte \info, 0
    .short \section
    .quad \start - file, \bytes
.endm

/* A name is an offset into section_names. A section without flags has no address. */
.macro section name, type, flags, start, bytes, link, info, alignment, entry_bytes
    .long \name, \type
    .quad \flags, (\start - file) & (\flags <> 0), \start - file, \bytes
    .long \link, \info
    .quad \alignment, \entry_bytes
.endm

    .text
file:
    .ascii "\177ELF\2\1\1"
    .org 16
    .short 3, 62 /* ET_DYN, EM_X86_64 */
    .long 1
    .quad 0, segments - file, sections - file
    .long 0
    .short 64, 56, 4, 64, 14, 13
segments:
    segment 1, 5, file, section_names, 4096 /* PT_LOAD */
    segment 2, 4, dynamic, note, 8 /* PT_DYNAMIC */
    segment 4, 4, note, note_end, 4 /* PT_NOTE */
    segment 0x6474e550, 4, unwind_index, unwind_index_end, 4 /* PT_GNU_EH_FRAME */

hash:
    .long 3, 15, 9, 6, 8, 0, 0, 12, 2, 1, 13, 0, 14, 11, 7, 4, 10, 0, 3, 5
gnu_hash:
    .long 0x3, 0x1, 0x2, 0x7, 0x11b026c1, 0x60841, 0xc4080000, 0x80012406, 0x1
    .long 0xa, 0xc, 0x71dd557e, 0xb01bca00, 0x9e9a10da, 0xfcdcafe2, 0x68308f52, 0xe6854b86, 0x45c13914
    .long 0x45c3e4aa, 0x821e8e0d, 0x7c9e7894, 0x6e43a319, 0x26c62a8a, 0x6562b026, 0xff87586d
    .balign 8, 0
symbols:
    .zero 24
    symbol 8, 0x22, 12, __vdso_clock_gettime, 789 /* clock_gettime */
    symbol 34, 0x12, 12, __vdso_gettimeofday, 345
    symbol 73, 0x22, 12, __vdso_clock_getres, 62 /* clock_getres */
    symbol 22, 0x11, 9, __omx_clock, 48
    symbol 66, 0x12, 12, __vdso_clock_getres, 62
    symbol 41, 0x22, 12, __vdso_gettimeofday, 345 /* gettimeofday */
    symbol 111, 0x12, 12, __omx_rest, 102
    symbol 100, 0x12, 12, __omx_wait, 105
    symbol 54, 0x12, 12, __vdso_time, 323
    symbol 61, 0x22, 12, __vdso_time, 323 /* time */
    symbol 1, 0x12, 12, __vdso_clock_gettime, 789
    symbol 138, 0x11, 0xfff1, file, 0 /* LINUX_2.6 */
    symbol 86, 0x12, 12, __vdso_getcpu, 125
    symbol 93, 0x22, 12, __vdso_getcpu, 125 /* getcpu */
dynamic_names:
    .asciz "", "__vdso_clock_gettime", "__omx_clock", "__vdso_gettimeofday", "__vdso_time", "__vdso_clock_getres"
    .asciz "__vdso_getcpu", "__omx_wait", "__omx_rest", "linux-vdso.so.1", "LINUX_2.6"
symbol_versions:
    .short 0
    .fill 14, 2, 2
    .balign 8, 0
versions:
    .long 0x10001, 0x10001, 0xdeebfa1, 0x14, 0x1c, 0x7a, 0x0
    .long 0x1, 0x10002, 0x3ae75f6, 0x14, 0x0, 0x8a, 0x0
dynamic:
    .quad 14, 122, 16, 0 /* DT_SONAME, DT_SYMBOLIC */
    .quad 4, hash - file, 0x6ffffef5, gnu_hash - file /* DT_HASH, DT_GNU_HASH */
    .quad 5, dynamic_names - file, 6, symbols - file, 10, 148, 11, 24 /* DT_STRTAB, DT_SYMTAB, DT_STRSZ, DT_SYMENT */
    .quad 0x6ffffffc, versions - file, 0x6ffffffd, 2 /* DT_VERDEF, DT_VERDEFNUM */
    .quad 30, 2, 0x6ffffff0, symbol_versions - file /* DT_FLAGS, DT_VERSYM */

/* glibc up to 2.36 reads the kernel's version from this note at each start of a program, and would otherwise call uname,
 * which is forwarded. The plan writes home's version into the last word. */
    .org 0x550
note:
    .long 6, 4, 0
    .asciz "Linux"
    .balign 4, 0
    .long 0
note_end:

/* The plan fills in this struct omx_clock. */
    .org 0x580
__omx_clock:
    .zero OMX_NODE_BYTES

/* The unwind tables of the seven functions. `readelf --debug-dump=frames vdso.so` decodes them. */
unwind_index:
    .long 0x3b031b01, 0x44, 0x7, 0x240, 0x60, 0x560, 0xc4, 0x6c0, 0x128, 0x810
    .long 0x174, 0x850, 0x188, 0x8cd, 0x1dc, 0x936, 0x220
unwind_index_end:
    .balign 8, 0
unwind_tables:
    .long 0x14, 0x0, 0x527a01, 0x1107801, 0x8070c1b, 0x190, 0x60, 0x1c, 0x1d8
    .long 0x315, 0x100e4200, 0xe45028f, 0x42038e18, 0x48d200e, 0x8c280e42, 0x300e4105, 0xe410686, 0x44078338
    .long 0x2303500e, 0x380e0a01, 0x41300e41, 0xe42280e, 0x180e4220, 0x42100e42, 0xb42080e, 0x380e0a66, 0x41300e41
    .long 0xe42280e, 0x180e4220, 0x42100e42, 0xb48080e, 0x60, 0x80, 0x494, 0x159, 0x100e4200
    .long 0xe42028f, 0x45038e18, 0x48d200e, 0x8c280e42, 0x300e4105, 0xe410686, 0x44078338, 0xa64500e, 0xe41380e
    .long 0x280e4130, 0x42200e42, 0xe42180e, 0x80e4210, 0xd3020b49, 0x43380e0a, 0xe41300e, 0x200e4228, 0x42180e42
    .long 0xe42100e, 0xb4908, 0x48, 0xe4, 0x590, 0x143, 0x100e4200, 0xe42028f, 0x45038e18
    .long 0x48d200e, 0x8c280e42, 0x300e4105, 0xe410686, 0x44078338, 0xea02600e, 0x44380e0a, 0xe41300e, 0x200e4228
    .long 0x42180e42, 0xe42100e, 0xb4808, 0x10, 0x130, 0x694, 0x3e, 0x0, 0x34
    .long 0x144, 0x6c0, 0x7d, 0x100e4900, 0xe41028c, 0x44038618, 0x483200e, 0xe0a4f02, 0x100e4118
    .long 0x48080e42, 0x180e510b, 0x42100e41, 0x80e, 0x18, 0x0, 0x527a01, 0x1107801, 0x8070c1b
    .long 0xe00e0190, 0x179001, 0x24, 0x20, 0x6e9, 0x69, 0x640a5800, 0x1009000e, 0x490b4202
    .long 0xe600a, 0x42021009, 0xb, 0x18, 0x0, 0x527a01, 0x1107801, 0x8070c1b, 0xd00e0190
    .long 0x259002, 0x18, 0x20, 0x70e, 0x66, 0x640a6600, 0x1009000e, 0xb4202

    .org 0x7f0
code:
#include "clocks.S"
#include "wait.S"

section_names:
    .asciz "", ".shstrtab", ".gnu.hash", ".dynsym", ".dynstr", ".gnu.version", ".gnu.version_d", ".dynamic"
    .asciz ".note", ".omx_clock", ".eh_frame_hdr", ".eh_frame", ".text"
    .org 0x1000
sections:
    .zero 64
    section 15, 5, 2, hash, 80, 3, 0, 8, 4
    section 11, 0x6ffffff6, 2, gnu_hash, 100, 3, 0, 8, 0
    section 21, 11, 2, symbols, 360, 4, 1, 8, 24
    section 29, 3, 2, dynamic_names, 148, 0, 0, 1, 0
    section 37, 0x6fffffff, 2, symbol_versions, 30, 3, 0, 2, 2
    section 50, 0x6ffffffd, 2, versions, 56, 4, 2, 8, 0
    section 65, 6, 3, dynamic, 288, 4, 0, 8, 16
    section 74, 7, 2, note, 24, 0, 0, 4, 0
    section 80, 1, 3, __omx_clock, 48, 0, 0, 32, 0
    section 91, 1, 2, unwind_index, 68, 0, 0, 4, 0
    section 105, 1, 2, unwind_tables, 500, 0, 0, 8, 0
    section 115, 1, 6, code, 1938, 0, 0, 16, 0
    section 1, 3, 0, section_names, 121, 0, 0, 1, 0

    .section .note.GNU-stack, "", @progbits
