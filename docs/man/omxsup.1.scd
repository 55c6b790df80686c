omxsup(1)

# NAME

omxsup - run programs on a cluster of Linux machines as if it were one

# SYNOPSIS

*omxsup run* [_OPTION_...] [--] _COMMAND_ [_ARG_...]++
*omxsup* _SUBCOMMAND_ [_OPTION_...] [_ARG_...]

# DESCRIPTION

omxsup moves the processes of a job to the machines that have CPU or memory for
them. Their system calls are made at _home_, where they were started, so they
keep their files, terminal, network and pids. A _node_ is a machine that runs
*omxsup node*, and a _guest_ is a process on another machine than its home.

A node makes system calls in your name. Use only nodes that you trust with your
account.

# EXAMPLES

```
omxsup run --on you@there -- ./simulate

omxsup cluster init
omxsup cluster add you@there you@far
omxsup run --name sweep -- ./sweep.sh &
omxsup jobs
omxsup cancel sweep
omxsup run --wide --summary -- sh -c 'make -j$(nproc)'
omxsup top
omxsup give-up far
```

# COMMANDS

@COMMANDS@

# EXIT STATUS

*run* has the status of its command, or 126 or 127 if that cannot be executed or
found. 125 means that omxsup failed or refused, or that the job has lost a
process with its node and was cancelled (see *--lost*). A line says why. *doctor*
and *policy check* exit with 1 if they find a fault.

# ENVIRONMENT

*OMXSUP_ON*
	The node for *run* and *attach*, unless an option names one.

*OMXSUP_DAEMON*
	The daemon's local socket, where one user runs several on a machine.

*OMXSUP_CPUS*
	Set by *--wide* to the number of CPUs that the job may use. A job that
	inherits it is wide too.

# FILES

_~/.config/omxsup/_, _/etc/omxsup/_
	Keys and policy files.

_~/.cache/omxsup/_
	What jobs have learnt about programs, which nodes hold pieces of big files,
	and the library of *--wide*. It may be
	deleted. If it is on a file server, _/var/tmp/omxsup-UID/_ is used instead.

_~/.local/state/omxsup/jobs/_
	The records of the last 1000 ended jobs. They may be deleted.

_/var/tmp/_
	Checkpoints take room here, as files without a name.

# SEE ALSO

*omxsup-policy*(5), *libomxsup*(3), and the manual in _share/doc/omxsup_.
