// What checks.S and the supervisor agree on. A page of code is followed by a page of switches.
#pragma once

// NOLINTBEGIN(modernize-macro-to-enum): the assembler reads these too.
// Each function has an entry: a head that calls its check, and room for the instructions that the jump has displaced.
#define OMX_TRIPWIRE_HEAD_BYTES 16
#define OMX_TRIPWIRE_ENTRY_BYTES 48
#define OMX_TRIPWIRE_SWITCHES 4096

// It is in r9 while a thread waits for the answer to its announcement, and in si_errno of the signal.
#define OMX_TRIPWIRE_MARK 0x6f6d7854
// How far the stack pointer then is below that at the function's start.
#define OMX_TRIPWIRE_FRAME_BYTES 344
// NOLINTEND(modernize-macro-to-enum)
