/* One read-execute segment from file offset 0, as the kernel's vDSO has it: the file is the memory.
 * The two fixed addresses are the same in all releases (clocks.S). */
SECTIONS {
    . = SIZEOF_HEADERS;
    .hash           : { *(.hash) }             :text
    .gnu.hash       : { *(.gnu.hash) }
    .dynsym         : { *(.dynsym) }
    .dynstr         : { *(.dynstr) }
    .gnu.version    : { *(.gnu.version) }
    .gnu.version_d  : { *(.gnu.version_d) }
    .dynamic        : { *(.dynamic) }          :text :dynamic
    .note           : { *(.note.version) }     :text :note
    .omx_clock 0x580 : { *(.omx_clock) }        :text
    .eh_frame_hdr   : { *(.eh_frame_hdr) }     :text :eh_frame_hdr
    .eh_frame       : { KEEP(*(.eh_frame)) }   :text
    .text 0x7f0     : { *(.text*) }            :text
    .got.plt        : { *(.got.plt) }          /* Nothing uses it, but the linker refuses to discard it. */
    /DISCARD/       : { *(.comment) *(.data*) *(.bss*) *(.got) *(.rela*) *(.note.*) }
}
PHDRS {
    text         PT_LOAD FILEHDR PHDRS FLAGS(5);
    dynamic      PT_DYNAMIC FLAGS(4);
    note         PT_NOTE FLAGS(4);
    eh_frame_hdr PT_GNU_EH_FRAME;
}
VERSION {
    LINUX_2.6 {
        global:
            clock_gettime; __vdso_clock_gettime;
            gettimeofday; __vdso_gettimeofday;
            time; __vdso_time;
            clock_getres; __vdso_clock_getres;
            getcpu; __vdso_getcpu;
            __omx_clock;
            __omx_wait;
            __omx_rest;
        local: *;
    };
}
