# It is a guest like those of guests/, but it reads the table of system calls.
call_table = executable('call_table', 'main.cc', 'attempt.cc', dependencies: [protocol_dep, threads_dep],
  override_options: ['optimization=0'])
