/* A flat blob for a fixed address: a table of places, then code. No data: that is struct omx_island_data. */
OUTPUT_FORMAT(binary)
SECTIONS {
    . = 0x228000;
    .text : { *(.table) *(.text .text.* .rodata .rodata.*) }
    /DISCARD/ : { *(.comment) *(.note.*) *(.eh_frame*) *(.debug*) }
    .refused : { *(*) }
    ASSERT(SIZEOF(.text) <= 0x3800, "the island's code has outgrown its pages")
    ASSERT(SIZEOF(.refused) == 0, "the island must not have data")
}
