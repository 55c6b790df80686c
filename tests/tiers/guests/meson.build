# Which guests run in which modes, in ./dev test and in the soak. tests/README.md describes the modes.

# At home a thread that is woken in vain isn't seen (docs/reference/limits-reference.md).
only_away = ['waits_while_others_take_signals']
delegating = ['large_shared_mappings', 'pipes_between_guests', 'shares_an_offset', 'uses_delegated_files_at_random']

# Asked to come home in the middle, and to leave again, of those that have a middle. What the others notice stands in
# docs/reference/limits-reference.md: CPU time used away, /proc of oneself and of who is away, ignored signals where one
# is traced (time_outs), signals that merged on their way (timer_overruns), policies of mappings (memory_policies), a
# terabyte of shared memory that is looked through page by page (reserves_memory), a program that has just been written
# through a shared mapping (shared_file_and_programs: one in some hundred runs), who attached a segment last
# (system_v_memory), the lock of a file that only a mapping keeps open (mapping_keeps_its_file_open), which of several
# signals comes first (uses_signals_at_random), and in clocks_here_and_there who of two is away: it may be some
# microseconds ahead.
notice_moves = only_away + ['clocks', 'clocks_agree', 'clocks_here_and_there', 'comes_home_with_its_time',
  'cpu_clocks', 'cpu_time_never_decreases',
  'cpu_timers', 'interval_timers', 'keeps_its_protection_keys', 'limits_of_memory', 'mapping_keeps_its_file_open', 'memory_of_others',
  'memory_policies', 'proc_command_line', 'proc_maps',
  'proc_of_others', 'proc_status', 'reserves_memory', 'shared_file_and_programs',
  'sleeps_on_cpu_clocks', 'system_v_memory', 'time_outs', 'timer_overruns', 'traces_a_child', 'traces_beside_who_waits',
  'traces_its_family', 'traces_two_children', 'uses_signals_at_random']
# A move can make a timer on an absolute CPU time end late (docs/reference/limits-reference.md).
notice_moves += 'timers_until'

list_guests = '''cd "$0" && grep -lE 'gete?uid' *.c'''
ask_for_the_user = run_command('sh', '-c', list_guests, here / 'guests', check: true).stdout().split()

# A guest's modes depend on its own name and source alone. Of a/b, tests/run picks one by that name.
movable = []
foreach name, guest : guests
  if name in needs_outsiders
    continue
  endif
  is_slow = name in busy_guests + waiting_guests
  if name in notice_moves
    modes = is_slow or name in only_away ? 'held-at-start' : 'lanes,held-at-start'
    # Even a move before main changes where its map shows the vDSO.
    modes = name == 'proc_maps' ? 'remote,lanes' : modes
    moves = ''
  else
    modes = is_slow ? 'held/held-onward/held-no-room' : 'lanes,held/held-onward/held-no-room'
    moves = 'recalled,moved,onward,disturbed,held,held-onward,held-no-room'
    movable += name
  endif
  title = 'guest ' + name.replace('_', ' ')
  # The time-out only finds hangs, and a busy guest shares its CPU with two other tests.
  arguments = [runner, 'guest', name] + (name in busy_guests ? ['--timeout=120'] : []) + run_arguments
  users = name + '.c' in ask_for_the_user and not is_slow ? [] : ['--users=nobody']
  test(title, python, args: arguments + ['--modes=' + modes] + users, depends: [programs, guest], suite: 'guests', timeout: 300)
  if name not in notice_moves and not is_slow
    test(title + ' in each held mode', python, args: arguments + ['--modes=held,held-onward,held-no-room', '--users=nobody'],
      depends: [programs, guest], suite: ['soak', 'guests'], timeout: 600)
  endif
  test(title + ' in every way', python, args: arguments + ['--moves=' + moves] + (name in only_away ? ['--modes=remote,far'] : []),
    depends: [programs, guest], suite: ['soak', 'guests'], timeout: 600)
endforeach

# The quick guests for threads, signals, fork and exec, with one move at each of their hold points in turn.
foreach name : movable
  is_swept = false
  foreach word : ['thread', 'signal', 'mask', 'handler', 'fork', 'clone', 'exec', 'child', 'wait', 'kill']
    is_swept = is_swept or name.contains(word)
  endforeach
  if is_swept and name not in busy_guests + waiting_guests
    test('sweep of ' + name.replace('_', ' '), python, args: [runner, 'guest', name, '--modes=held/held-onward/held-no-room',
      '--hold=sweep', '--users=nobody'] + run_arguments, depends: [programs, guests[name]], suite: ['soak', 'sweep'], timeout: 900)
  endif
endforeach

# Title: the guests, the modes of ./dev test, the modes of the soak, and more options for the soak.
groups = {}

# A handful of them in each degraded way (docs/admin/kernels.md).
some_guests = ['bad_pointers', 'buffers_at_guard_pages', 'exec_keeps', 'files', 'forks',
  'goes_on_without_its_main_thread', 'mapped_files', 'maps_a_library_file', 'pipes', 'signal_handlers', 'threads']
foreach way : ['epoll', 'lazy', 'without-procmap-query', 'without-sync-wake-up', 'without-waitid', 'without-cache',
  'without-userfaultfd', 'without-lent-memory']
  groups += {'guests ' + way: [some_guests, way, way, []]}
endforeach

moving_guests = {'without-precopy': ['changes_all_its_memory', 'changes_little_of_its_memory', 'much_memory_of_all_kinds'],
  'without-rooms': ['changes_all_its_memory', 'much_memory_of_all_kinds'],
  'without-write-tracking': ['changes_all_its_memory', 'changes_little_of_its_memory'],
  'without-quiet-clones': ['executes_while_its_main_thread_forks', 'many_threads', 'threads_and_fork', 'threads_and_masks']}
foreach way, names : moving_guests
  groups += {'guests ' + way: [names, 'held-and-' + way, way, []]}
endforeach

# With trapped calls in ptrace stops, as on a kernel before 5.19.
with_signals = ['shares_hot_call_sites',
  'comes_home_with_signals', 'executes_by_its_threads', 'goes_on_without_its_main_thread', 'hot_calls',
  'mapped_files', 'masks_of_handlers', 'signal_handlers', 'signals_come_before_news', 'signals_interrupt', 'threads',
  'threads_and_masks', 'unblocked_signals_come_at_once', 'waits_for_its_own_threads']
old_kernel = 'without-killable-recv'
groups += {'guests ' + old_kernel: [with_signals, 'lanes-and-@0@,held-and-@0@'.format(old_kernel),
  '@0@,moved-and-@0@'.format(old_kernel), []]}

# On a node whose CPU differs from home's.
unlike = ['comes_home_with_signals', 'comes_home_with_threads', 'exec_keeps', 'forks', 'keeps_its_vectors', 'many_threads',
  'masks_of_handlers', 'signal_handlers', 'signals_interrupt', 'threads_and_fork', 'vforks']
groups += {'guests unlike': [unlike, 'held-and-unlike', 'unlike,moved-and-unlike', ['--users=nobody']]}

# Clocks, where those of home and node differ (tests/README.md).
clock_guests = {
  'skewed': ['clocks', 'clocks_agree', 'clocks_here_and_there', 'comes_home_with_threads', 'files_and_clocks',
    'sleeps_until', 'time_outs', 'timers', 'waits_until'],
  'hour-ahead': ['clocks_agree', 'waits_until'],
}
foreach way, names : clock_guests
  groups += {'clocks ' + way: [names, way, way, []]}
endforeach

# On its own, since it is skipped where the CPU has none.
groups += {'protection keys move along': [['keeps_its_protection_keys'], 'held,held-onward,held-no-room', 'moved,onward,no-room', []]}

# Moved without a pause, so that whatever happens to them does so in the middle of a journey.
hurried = ['busy_ones_end_at_any_moment', 'is_killed_at_any_moment', 'much_memory_is_killed_at_any_moment',
  'uses_descriptors_at_random', 'uses_files_at_random', 'uses_memory_at_random',
  'uses_processes_at_random']
groups += {'guests hurried': [hurried, '', 'hurried', ['--users=root', '--times=4']]}

# A node with a way to go: where one connection could overtake another.
far = ['exec_keeps', 'executes_while_its_main_thread_forks', 'file_status', 'files', 'forks', 'kills_between_processes', 'lists_in_parts',
  'many_names', 'masks_of_handlers', 'orphans', 'pipes', 'signal_handlers', 'signal_masks',
  'signals_come_before_news', 'signals_interrupt', 'stopped_children', 'temporary_masks', 'threads', 'threads_and_fork', 'unix_sockets',
  'vforks', 'waits'] + delegating
groups += {'guests far': [far, 'far/held-and-far', 'far,moved-and-far,held-and-far', ['--users=root']]}

# One job on two nodes: each program begins on the other one.
spread = ['busy_ones_end_at_any_moment', 'comes_home_with_its_time',
  'cpu_clocks', 'exec_by_descriptor', 'exec_failures', 'exec_keeps', 'exec_scripts',
  'executes_what_cannot_leave', 'executes_while_it_comes_home', 'executes_while_its_main_thread_forks', 'fork_tree', 'forks',
  'interval_timers', 'kills_between_processes', 'pipeline', 'sessions', 'shared_file_and_programs', 'stopped_while_it_executes',
  'vforks', 'waits']
groups += {'guests spread': [spread, 'spread', 'spread', []]}

# Asked home all the time, where there is no room for them.
staying = ['threads_fork_while_it_arrives',
  'alarms_end_reads', 'alarms_while_it_waits', 'attaches_all_the_time', 'big_files_and_threads', 'big_files_mapped', 'big_transfers',
  'counts_its_cpu_time', 'event_descriptors', 'fork_tree', 'goes_on_without_its_main_thread', 'has_memory_where_its_deputy_is', 'keeps_busy',
  'keeps_its_segments', 'kills_between_processes', 'long_streams', 'maps_one_library_after_another', 'masks_of_handlers', 'pipeline',
  'queued_signals_keep_their_order', 'readiness', 'reads_its_own_maps', 'robust_mutexes', 'signals_interrupt', 'sleeps_until', 'temporary_masks',
  'threads_that_block', 'timers_in_threads', 'timers_without_pause', 'unblocked_signals_come_at_once', 'vforks', 'waits', 'waits_for_a_lock',
  'waits_for_its_own_threads']
groups += {'guests no room': [staying, '', 'no-room', ['--users=root']]}

# Over a network whose connections end all the time.
broken = {
  'broken': ['big_files_mapped', 'big_transfers', 'exec_keeps', 'files', 'fork_tree', 'forks', 'hot_calls',
    'hot_calls_and_signals', 'long_reads', 'long_streams', 'many_calls', 'mapped_files', 'pipes', 'readiness',
    'shared_file_and_calls', 'signals_interrupt', 'signals_while_threads_begin_and_end', 'threads',
    'threads_that_block', 'uses_files_at_random'] + delegating,
  'moved-and-broken': ['comes_home_and_leaves_again', 'comes_home_with_threads', 'keeps_busy', 'long_streams',
    'signals_interrupt', 'takes_shared_files_along'] + delegating,
}
groups += {
  'guests broken': [broken['broken'], 'broken', 'broken', ['--users=root']],
  'guests moved and broken': [broken['moved-and-broken'], 'held-and-broken', 'moved-and-broken', ['--users=root']],
}

# Without keys, as over ssh or a Unix socket. Only there do pages go straight from node to node.
few = ['big_transfers', 'forks', 'keeps_busy', 'signals_interrupt', 'threads'] + delegating
groups += {
  'guests plain': [few, 'remote/broken,held/held-onward', 'remote,moved,onward,broken', ['--users=nobody']],
  'guests hurried plain': [hurried, '', 'hurried', ['--users=nobody']],
  'guests no room plain': [staying, '', 'no-room', ['--users=nobody']],
}
foreach way, names : broken
  groups += {'guests ' + way + ' plain': [names, '', way, ['--users=nobody']]}
endforeach

# With checkpoints before every effect, and with guests or their worker killed at random moments.
recovered = ['comes_home_with_signals', 'comes_home_with_threads', 'core_of_threads', 'keeps_busy', 'limits', 'long_streams',
  'reads_its_own_maps', 'signals_interrupt', 'uses_files_at_random'] + some_guests
recoverable = []
foreach name : movable
  # A deputy needs that memory, so this one has no checkpoint and cannot come home either.
  recoverable += name == 'has_memory_where_its_deputy_is' ? [] : [name]
endforeach
groups += {
  'guests recovered': [recovered, 'killed', 'checkpointed,killed,worker-killed', ['--users=root']],
  'guests recovered under auto': [recovered, 'killed-auto/worker-killed-auto', 'killed-auto,worker-killed-auto',
    ['--users=nobody', '--times=4']],
  'guests recovered plain': [few, 'killed/worker-killed', 'checkpointed,killed,worker-killed', ['--users=nobody']],
}
foreach way : ['checkpointed', 'killed', 'worker-killed']
  groups += {'all guests ' + way: [recoverable, '', way, ['--users=nobody']]}
endforeach

# Jobs that begin at home, and that a stand-in for the daemon moves among home and two nodes.
groups += {
  'guests balanced': [['keeps_busy'] + some_guests, 'balanced', 'balanced', ['--users=nobody']],
  'all guests balanced': [movable, '', 'balanced', ['--users=nobody']],
}

# With their own pids, with an image, and with owners that differ from those outside.
contained = ['files', 'forks', 'opens_again', 'signal_handlers', 'signals_interrupt', 'threads', 'uses_files_at_random']
groups += {
  'guests in a container': [contained, 'moved', 'remote,moved,onward,killed', []],
  'guests that name ids in a container': [['cpu_clocks', 'memory_of_others', 'proc_of_others', 'proc_status'], 'remote', 'lanes', []],
}

foreach title, group : groups
  needed = programs
  foreach name : group[0]
    needed += guests[name]
  endforeach
  arguments = [runner, 'guest'] + group[0] + ['--timeout=120'] + (title.endswith('plain') ? ['--plain'] : []) + run_arguments
  arguments += title.endswith('in a container') ? ['--container=image'] : []
  if group[1] != ''
    # Where moves or breaks make each run long, about four of the guests stand for all.
    one_in = title.startswith('clocks') or group[1] == 'balanced' or group[0] == some_guests ? 1 : (group[0].length() + 3) / 4
    test(title.replace('-', ' '), python, depends: needed,
      args: arguments + ['--modes=' + group[1], '--users=nobody', '--one-in=@0@'.format(one_in)],
      suite: 'groups', timeout: 900, priority: 2)
  endif
  if group[1] != '' and one_in > 1
    test(title.replace('-', ' ') + ', all of them', python, args: arguments + ['--modes=' + group[1], '--users=nobody'],
      depends: needed, suite: ['soak', 'groups'], timeout: 900)
  endif
  test(title.replace('-', ' ') + ' in full', python, args: arguments + ['--modes=' + group[2]] + group[3], depends: needed,
    suite: ['soak', 'groups'], timeout: 900)
endforeach
