/* vdso.S lays out the whole file, so the linker only copies its one section. */
OUTPUT_FORMAT(binary)
SECTIONS {
    .text 0 : { *(.text) }
    /DISCARD/ : { *(*) }
}
