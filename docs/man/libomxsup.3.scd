libomxsup(3)

# NAME

libomxsup - see and steer where processes run under omxsup

# SYNOPSIS

```
#include <omxsup.h>

int omxsup_where(pid_t pid, char *place, size_t size);
int omxsup_nodes(struct omxsup_node *nodes, size_t capacity);
int omxsup_migrate(pid_t pid, const char *place);
int omxsup_lock(pid_t pid);
int omxsup_unlock(pid_t pid);
int omxsup_hint(pid_t pid, enum omxsup_use use);
int omxsup_expect_memory(pid_t pid, uint64_t bytes);
const char *omxsup_error(void);
```

Compile and link with *pkg-config --cflags --libs omxsup*.

# DESCRIPTION

The caller has to be in a job of *omxsup*(1), at home or on a node. It has the
permissions of the commands. A _pid_ of 0 is the caller. All functions are
thread-safe.

*omxsup_where* stores "home" or a node's name, in at most OMXSUP_NAME_SIZE bytes.

*omxsup_nodes* stores up to _capacity_ nodes, home first, and returns how many
there are. The header describes their fields.

*omxsup_migrate* moves a process to "home" or a node, pins it there, and returns
when it has arrived. The place "balance" unpins it.

*omxsup_lock* keeps the balancer from moving a process and its later children.
*omxsup_unlock* undoes that for one process.

*omxsup_hint* says that a process is OMXSUP_CPU_BOUND or OMXSUP_IO_BOUND from now
on. OMXSUP_MEASURED withdraws that.

*omxsup_expect_memory* says how much memory a process will have in all, so that
the balancer finds room first. 0 withdraws that.

# ERRORS

A function that fails returns -1 and sets _errno_. *omxsup_error* then gives one
line that says why.

*ENOTCONN*
	The caller is in no job.

*ESRCH*, *EPERM*
	There is no such process, or the caller may not steer it.

*ENETDOWN*
	This machine is in no cluster.

*EINVAL*, *ERANGE*
	An argument is invalid, or the buffer is too small.

*EIO*
	Any other failure, such as a node that refuses the process.

# SEE ALSO

*omxsup*(1), *omxsup-policy*(5)
