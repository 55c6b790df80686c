# Unit tests, fuzzers and benchmarks are found by their file names, so that adding one is adding one file:
# unit/test_*.cc, fuzz/fuzz_*.cc, bench/*.cc.
list = '''cd "$0" && ls -1 -- $1 2>/dev/null || true'''
here = meson.current_source_dir()
unit_sources = run_command('sh', '-c', list, here, 'unit/test_*.cc', check: true).stdout().split()
fuzz_sources = run_command('sh', '-c', list, here, 'fuzz/fuzz_*.cc', check: true).stdout().split()
bench_sources = run_command('sh', '-c', list, here, 'bench/*.cc', check: true).stdout().split()

subdir('tiers')
# The tests run Debian's Python as a guest, and a version manager's wrapper would add a quarter of a second to each.
python = find_program('/usr/bin/python3', 'python3')

everything = [protocol_dep, loader_dep, policy_dep, remote_dep, supervisor_dep, cli_dep, threads_dep]

# doctest's own code needs its header in another form than the precompiled one. The tests are not optimised, which saves
# compile time; the libraries that they test are.
unit_main = static_library('unit_main', 'unit/main.cc', dependencies: doctest_dep, override_options: ['optimization=0'])
unit = executable('unit', unit_sources, link_whole: unit_main, dependencies: everything + [doctest_dep],
  cpp_pch: 'unit/pch/common.h', override_options: ['optimization=0'])
test('unit tests', unit, suite: 'unit', timeout: 120)
test('structure', python, args: [files('structure/run')], suite: 'tooling', timeout: 120)
foreach title, group : {'dev without apt': 'WithoutApt', 'lint': 'Lint', 'test driver': 'Tiers',
    'structure test finds planted violations': 'Structure'}
  test(title, python, args: [files('tooling/test_tools.py'), group], suite: 'tooling', timeout: 300)
endforeach

# A fuzzer feeds its decoder for argv[1] seconds with whole, broken and random input; it prints its seed first.
fuzz_seconds = get_option('fuzz_seconds')
foreach source : fuzz_sources
  name = source.split('/')[-1].split('.')[0]
  test(name.replace('_', ' ') + ' finds nothing', find_program('sh'),
    args: ['-c', 'exec "$0" "$1" "${OMXSUP_TEST_SEED:-1}"', executable(name, source, dependencies: everything), fuzz_seconds.to_string()],
    suite: 'fuzz', timeout: 60 + fuzz_seconds)
endforeach

# Benchmarks are built with everything else, so that they stay true to the code, and run by ./dev bench.
foreach source : bench_sources
  executable('bench_' + source.split('/')[-1].split('.')[0].replace('-', '_'), source, dependencies: everything)
endforeach

executable('guest_work', 'bench/guest_work.c', c_args: ['-O2'])
executable('life_work', 'bench/life_work.c', c_args: ['-O2'], dependencies: threads_dep)
executable('move_work', 'bench/move_work.c', c_args: ['-O2'], dependencies: threads_dep)

# Whole programs, compared with what they do natively, as root and as an ordinary user (tests/README.md).
subdir('guests')
runner = files('run')
run_arguments = ['--build', meson.project_build_root()]
# At home a thread that is woken in vain isn't seen (docs/limits.md).
only_away = ['waits_while_others_take_signals']

delegating = ['large_shared_mappings', 'pipes_between_guests', 'shares_an_offset', 'uses_delegated_files_at_random']

# A handful of them in each degraded way (docs/kernels.md).
some_guests = ['bad_pointers', 'buffers_at_guard_pages', 'exec_keeps', 'files', 'forks',
  'goes_on_without_its_main_thread', 'mapped_files', 'maps_a_library_file', 'pipes', 'signal_handlers', 'threads']
some_of_them = []
foreach name : some_guests
  some_of_them += guests[name]
endforeach
foreach way : ['epoll', 'lazy', 'without-procmap-query', 'without-sync-wake-up', 'without-waitid', 'without-cache',
  'without-userfaultfd', 'without-big-pages', 'without-lent-memory']
  test('guests ' + way.replace('-', ' '), python, args: [runner, 'guest'] + some_guests + ['--modes=' + way] + run_arguments,
    depends: [omxsup, some_of_them], suite: 'fallbacks', timeout: 300)
endforeach

# These move.
moving_guests = {'without-precopy': ['changes_all_its_memory', 'changes_little_of_its_memory', 'much_memory_of_all_kinds'],
  'without-rooms': ['changes_all_its_memory', 'much_memory_of_all_kinds'],
  'without-write-tracking': ['changes_all_its_memory', 'changes_little_of_its_memory'],
  'without-quiet-clones': ['executes_while_its_main_thread_forks', 'many_threads', 'threads_and_fork', 'threads_and_masks']}
foreach way, names : moving_guests
  programs = []
  foreach name : names
    programs += guests[name]
  endforeach
  test('guests ' + way.replace('-', ' '), python, args: [runner, 'guest'] + names + ['--modes=' + way] + run_arguments,
    depends: [omxsup, programs], suite: 'fallbacks', timeout: 300)
endforeach

# On a node whose CPU differs from home's.
unlike = ['comes_home_with_signals', 'comes_home_with_threads', 'exec_keeps', 'forks', 'keeps_its_vectors', 'many_threads',
  'masks_of_handlers', 'signal_handlers', 'signals_interrupt', 'threads_and_fork', 'vforks']
unlike_guests = []
foreach name : unlike
  unlike_guests += guests[name]
endforeach
test('guests unlike', python, args: [runner, 'guest'] + unlike + ['--modes=unlike,moved-and-unlike', '--users=nobody'] + run_arguments,
  depends: [omxsup, unlike_guests], suite: 'fallbacks', timeout: 300)

# Clocks, where those of home and node differ (tests/README.md).
clock_guests = {
  'skewed': ['clocks', 'clocks_agree', 'clocks_here_and_there', 'comes_home_with_threads', 'files_and_clocks',
    'sleeps_until', 'time_outs', 'timers', 'waits_until'],
  'hour-ahead': ['clocks_agree', 'waits_until'],
}
clock_programs = []
foreach way, names : clock_guests
  foreach name : names
    clock_programs += guests[name]
  endforeach
endforeach
foreach way, names : clock_guests
  test('clocks ' + way.replace('-', ' '), python, args: [runner, 'guest'] + names + ['--modes=' + way] + run_arguments,
    depends: [omxsup, clock_programs], suite: 'guests', timeout: 300)
endforeach

# Asked to come home in the middle, and to leave again, of those that have a middle. What the others notice stands in
# docs/limits.md: CPU time used away, /proc of oneself and of who is away, ignored signals where one is traced
# (time_outs), signals that merged on their way (timer_overruns), policies of mappings (memory_policies), a terabyte of
# shared memory that is looked through page by page (reserves_memory), a program that has just been written through a
# shared mapping (shared_file_and_programs: one in some hundred runs), who attached a segment last (system_v_memory), the
# lock of a file that only a mapping keeps open (mapping_keeps_its_file_open), which of several signals comes first
# (uses_signals_at_random), and in clocks_here_and_there who of two is
# away: it may be some microseconds ahead.
not_recalled = needs_outsiders + only_away + ['clocks', 'clocks_agree', 'clocks_here_and_there', 'comes_home_with_its_time',
  'cpu_clocks', 'cpu_time_never_decreases',
  'cpu_timers', 'interval_timers', 'keeps_its_protection_keys', 'limits_of_memory', 'mapping_keeps_its_file_open', 'memory_of_others',
  'memory_policies', 'proc_command_line', 'proc_maps',
  'proc_of_others', 'proc_status', 'reserves_memory', 'shared_file_and_programs',
  'sleeps_on_cpu_clocks', 'system_v_memory', 'time_outs', 'timer_overruns', 'traces_a_child', 'traces_beside_who_waits',
  'traces_its_family', 'traces_two_children', 'uses_signals_at_random']
# A move can make a timer on an absolute CPU time end late (docs/limits.md).
not_recalled += 'timers_until'
kinds_of_move = ['recalled', 'moved', 'onward', 'settling', 'disturbed']

# A guest runs in every mode and every kind of move, which takes a second or two. For a slow guest that is left to the soak:
# ./dev test runs it at home, away and in one kind of move, and the kinds take turns.
turn = 0
foreach name, guest : guests
  if name in needs_outsiders
    continue
  endif
  moves = name in not_recalled ? [] : kinds_of_move
  title = 'guest ' + name.replace('_', ' ')
  arguments = [runner, 'guest', name] + run_arguments
  every_way = ['--moves=' + ','.join(moves)] + (name in only_away ? ['--modes=remote,far'] : [])
  suites = ['guests'] + (name in waiting_guests ? ['waiting'] : [])
  if name in busy_guests + waiting_guests
    turn += 1
    few_ways = ['--users=nobody', name in only_away ? '--modes=remote' : '--modes=home,remote']
    few_ways += moves.length() > 0 ? ['--moves=' + moves[turn % moves.length()]] : []
    test(title, python, args: arguments + few_ways, depends: [omxsup, guest], suite: suites, timeout: 300)
    test(title + ' in every way', python, args: arguments + every_way, depends: [omxsup, guest], suite: ['soak'] + suites, timeout: 600)
  else
    test(title, python, args: arguments + every_way, depends: [omxsup, guest], suite: suites, timeout: 300)
  endif
endforeach

# On its own, since it is skipped where the CPU has none.
test('protection keys move along', python, args: [runner, 'guest', 'keeps_its_protection_keys', '--modes=moved,onward,no-room'] + run_arguments,
  depends: [omxsup, guests['keeps_its_protection_keys']], suite: 'moved', timeout: 300)

# Moved without a pause, so that whatever happens to them does so in the middle of a journey.
hurried = ['busy_ones_end_at_any_moment', 'is_killed_at_any_moment', 'much_memory_is_killed_at_any_moment',
  'uses_descriptors_at_random', 'uses_files_at_random', 'uses_memory_at_random',
  'uses_processes_at_random']
hurried_guests = []
foreach name : hurried
  hurried_guests += guests[name]
endforeach
arguments = [runner, 'guest'] + hurried + ['--modes=hurried', '--users=root'] + run_arguments
test('guests hurried', python, args: arguments, depends: [omxsup, hurried_guests], suite: 'moved', timeout: 600)
test('guests hurried four times', python, args: arguments + ['--times=4'], depends: [omxsup, hurried_guests],
  suite: ['soak', 'moved'], timeout: 600)

# A node with a way to go: where one connection could overtake another.
far = ['exec_keeps', 'executes_while_its_main_thread_forks', 'file_status', 'files', 'forks', 'kills_between_processes', 'lists_in_parts',
  'many_names', 'masks_of_handlers', 'orphans', 'pipes', 'signal_handlers', 'signal_masks',
  'signals_come_before_news', 'signals_interrupt', 'stopped_children', 'temporary_masks', 'threads', 'threads_and_fork', 'unix_sockets',
  'vforks', 'waits'] + delegating
far_guests = []
foreach name : far
  far_guests += guests[name]
endforeach
test('guests far', python, args: [runner, 'guest'] + far + ['--modes=far,moved-and-far', '--users=root'] + run_arguments,
  depends: [omxsup, far_guests], suite: 'far', timeout: 300)

# One job on two nodes: each program begins on the other one.
spread = ['busy_ones_end_at_any_moment', 'comes_home_with_its_time',
  'cpu_clocks', 'exec_by_descriptor', 'exec_failures', 'exec_keeps', 'exec_scripts',
  'executes_what_cannot_leave', 'executes_while_it_comes_home', 'executes_while_its_main_thread_forks', 'fork_tree', 'forks',
  'interval_timers', 'kills_between_processes', 'pipeline', 'sessions', 'shared_file_and_programs', 'stopped_while_it_executes',
  'vforks', 'waits']
spread_guests = []
foreach name : spread
  spread_guests += guests[name]
endforeach
test('guests spread', python, args: [runner, 'guest'] + spread + ['--modes=spread'] + run_arguments,
  depends: [omxsup, spread_guests], suite: 'spread', timeout: 300)
foreach name : ['make', 'python', 'shell']
  test(name + ' spread', python, args: [runner, 'script', name, '--timeout=120', '--modes=spread,spread-and-travelling',
    '--users=nobody'] + run_arguments, depends: omxsup, suite: ['programs', 'spread'], timeout: 900)
endforeach

# Asked home all the time, where there is no room for them.
staying = ['threads_fork_while_it_arrives',
  'alarms_end_reads', 'alarms_while_it_waits', 'attaches_all_the_time', 'big_files_and_threads', 'big_files_mapped', 'big_transfers',
  'counts_its_cpu_time', 'event_descriptors', 'fork_tree', 'goes_on_without_its_main_thread', 'has_memory_where_its_deputy_is', 'keeps_busy',
  'keeps_its_segments', 'kills_between_processes', 'long_streams', 'maps_one_library_after_another', 'masks_of_handlers', 'pipeline',
  'queued_signals_keep_their_order', 'readiness', 'reads_its_own_maps', 'robust_mutexes', 'signals_interrupt', 'sleeps_until', 'temporary_masks',
  'threads_that_block', 'timers_in_threads', 'timers_without_pause', 'unblocked_signals_come_at_once', 'vforks', 'waits', 'waits_for_a_lock',
  'waits_for_its_own_threads']
staying_guests = []
foreach name : staying
  staying_guests += guests[name]
endforeach
test('guests no room', python, args: [runner, 'guest'] + staying + ['--modes=no-room', '--users=root'] + run_arguments,
  depends: [omxsup, staying_guests], suite: 'moved', timeout: 600)

# Over a network whose connections end all the time.
broken = {
  'broken': ['big_files_mapped', 'big_transfers', 'exec_keeps', 'files', 'fork_tree', 'forks', 'hot_calls',
    'hot_calls_and_signals', 'long_reads', 'long_streams', 'many_calls', 'mapped_files', 'pipes', 'readiness',
    'shared_file_and_calls', 'signals_interrupt', 'signals_while_threads_begin_and_end', 'threads',
    'threads_that_block', 'uses_files_at_random'] + delegating,
  'moved-and-broken': ['comes_home_and_leaves_again', 'comes_home_with_threads', 'keeps_busy', 'long_streams',
    'signals_interrupt', 'takes_shared_files_along'] + delegating,
}
broken_guests = []
foreach way, names : broken
  foreach name : names
    broken_guests += guests[name]
  endforeach
endforeach
foreach way, names : broken
  test('guests ' + way.replace('-', ' '), python,
    args: [runner, 'guest'] + names + ['--modes=' + way, '--users=root', '--timeout=120'] + run_arguments,
    depends: [omxsup, broken_guests], suite: 'broken', timeout: 900)
endforeach

# Over TLS. ./dev test runs a few guests in each way, and the soak the suites for moves and broken links.
few_secure = ['big_transfers', 'forks', 'keeps_busy', 'signals_interrupt', 'threads'] + delegating
foreach name : few_secure
  broken_guests += guests[name]
endforeach
secure_arguments = ['--tls', '--users=nobody', '--timeout=120'] + run_arguments
test('guests over tls', python, args: [runner, 'guest'] + few_secure + ['--modes=remote,moved,onward,broken'] + secure_arguments,
  depends: [omxsup, broken_guests], suite: 'tls', timeout: 900)
test('guests hurried over tls', python, args: [runner, 'guest'] + hurried + ['--modes=hurried'] + secure_arguments,
  depends: [omxsup, hurried_guests], suite: ['soak', 'tls'], timeout: 900)
test('guests no room over tls', python, args: [runner, 'guest'] + staying + ['--modes=no-room'] + secure_arguments,
  depends: [omxsup, staying_guests], suite: ['soak', 'tls'], timeout: 900)
foreach way, names : broken
  test('guests ' + way.replace('-', ' ') + ' over tls', python, args: [runner, 'guest'] + names + ['--modes=' + way] + secure_arguments,
    depends: [omxsup, broken_guests], suite: ['soak', 'tls'], timeout: 900)
endforeach

# Real programs, and what comparing can't show.
list_cases = '''cd "$0" && sed -n 's/^def case_\([a-z_]*\).*/\1/p' *.py'''
scripts = run_command('sh', '-c', 'cd "$0" && ls -1 *.sh', here / 'integration', check: true).stdout().split()
cases = run_command('sh', '-c', list_cases, here / 'integration', check: true).stdout().split()
foreach script : scripts
  name = script.split('.')[0]
  arguments = [runner, 'script', name, '--timeout=120'] + run_arguments
  test(name.replace('_', ' ') + ' at home and away', python, args: arguments + ['--modes=home,remote', '--users=nobody'],
    depends: omxsup, suite: 'programs', timeout: 900)
  test(name.replace('_', ' ') + ' in every way', python, args: arguments, depends: omxsup, suite: ['soak', 'programs'], timeout: 900)
endforeach
# Jobs that begin at home, and that a stand-in for the daemon moves among home and two nodes.
balanced_guests = []
foreach name, guest : guests
  balanced_guests += name in not_recalled ? [] : [name]
endforeach
arguments = ['--modes=balanced', '--users=nobody', '--timeout=120'] + run_arguments
test('guests balanced', python, args: [runner, 'guest', 'keeps_busy'] + some_guests + arguments, suite: 'balanced', timeout: 300)
test('all guests balanced', python, args: [runner, 'guest'] + balanced_guests + arguments, suite: ['soak', 'balanced'], timeout: 900)
foreach script : scripts
  name = script.split('.')[0]
  test(name.replace('_', ' ') + ' balanced', python, args: [runner, 'script', name] + arguments, depends: omxsup,
    suite: ['programs', 'balanced'] + (name in ['make', 'python', 'shell'] ? [] : ['soak']), timeout: 900)
endforeach
foreach way, user : {'moved': 'root', 'travelling': 'nobody'}
  foreach script : scripts
    name = script.split('.')[0]
    test(name.replace('_', ' ') + ' ' + way, python, args: [runner, 'script', name, '--timeout=120', '--modes=' + way,
      '--users=' + user] + run_arguments, depends: omxsup, suite: ['programs', way], timeout: 900)
  endforeach
endforeach
case_programs = [omxsup, guests['keeps_busy'], guests['keeps_its_memory'], guests['outsider'],
  guests['executes_by_its_threads'], guests['executes_when_it_is_traced'],
  guests['has_memory_where_its_deputy_is'], guests['many_forks'], guests['many_threads'],
  guests['takes_shared_files_along'], guests['clone_flags'], guests['comes_home_in_a_vfork'], guests['maps_what_has_no_name'],
  guests['counts_its_cpu_time'], guests['memory_policies'], guests['namespaces_of_its_own'],
  guests['in_a_container'], guests['memory_before_messages'], guests['asks_about_its_cpu']]
foreach name : cases
  title = name.replace('_', ' ')
  arguments = [runner, 'case', name] + run_arguments
  suites = ['cases'] + (name in waiting_cases ? ['waiting'] : [])
  if name in alone_cases + long_alone_cases
    test(title, python, args: arguments + ['--users=nobody'], depends: omxsup, is_parallel: false, timeout: 600,
      suite: ['cases', 'alone'] + (name in long_alone_cases ? ['soak'] : []))
  elif name in busy_cases + waiting_cases
    test(title, python, args: arguments + ['--users=nobody'], depends: case_programs, suite: suites, timeout: 300)
    test(title + ' as both users', python, args: arguments, depends: case_programs, suite: ['soak'] + suites, timeout: 600)
  else
    test(title, python, args: arguments, depends: case_programs, suite: suites, timeout: 300)
  endif
endforeach

subdir('simulator')
