/* What wait.S, supervisor/process/blocked_calls/wait_frame.cc and rest_frame.cc agree on. Offsets are in bytes. */
#ifndef OMX_WAIT_FRAME_H
#define OMX_WAIT_FRAME_H

#define OMX_WAIT_POLL_CALL 4 /* within the code; the other system call is its first instruction */

#define OMX_WAIT_NR 0
#define OMX_WAIT_ARGS 8
#define OMX_WAIT_RETURN 40
#define OMX_WAIT_TIMED_OUT 48
#define OMX_WAIT_REVENTS 78
#define OMX_WAIT_DEPTH 224 /* the frame and the red zone above it */

/* The frame of a half-done transfer begins like that of a wait, up to OMX_WAIT_RETURN. */
#define OMX_REST_DONE 48
#define OMX_REST_MINUS_TAIL_START 56
#define OMX_REST_TAIL_ARGS 64
#define OMX_REST_DEPTH 336

#endif
