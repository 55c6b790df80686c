/* A call for the rest of a half-done transfer on a network socket must not take the socket's error, which is the next
 * call's. Such a call has this mark in the upper half of its descriptor argument. The kernel ignores those bits, and
 * they stay with the call wherever it is made. */
#ifndef OMX_REST_MARK_H
#define OMX_REST_MARK_H

#define OMX_REST_MARK 0x52455354

#endif
