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

everything = [supervisor_dep, threads_dep]

# doctest's own code needs its header in another form than the precompiled one. The tests are not optimised, which saves
# compile time; the libraries that they test are.
unit_main = static_library('unit_main', 'unit/main.cc', dependencies: doctest_dep, override_options: ['optimization=0'])
join_tests = [find_program('unit/join-tests'), meson.project_source_root()]
units = []
foreach part : range(4)
  sources = []
  foreach index : range(part, unit_sources.length(), 4)
    sources += 'tests' / unit_sources[index]
  endforeach
  units += custom_target(output: 'unit_@0@.cc'.format(part), command: join_tests + sources, capture: true,
    depend_files: files(unit_sources))
endforeach
unit = executable('unit', units, link_whole: unit_main, dependencies: everything + [doctest_dep], cpp_args: unity_arguments,
  override_options: ['optimization=0'])
test('unit tests', unit, suite: 'unit', timeout: 600, priority: 2)
test('structure', python, args: [files('structure/run')], suite: 'tooling', timeout: 120)
foreach title, group : {'lint': 'Lint', 'test driver': 'Tiers',
    'structure test finds planted violations': 'Structure'}
  test(title, python, args: [files('tooling/test_tools.py'), group], suite: 'tooling', timeout: 300)
endforeach
foreach title, group : {'dev chooses where to build': 'Choice', 'private Debian roots': 'Roots'}
  test(title, python, args: [files('tooling/test_systems.py'), group], suite: 'tooling', timeout: 300)
endforeach

# A fuzzer feeds its decoder for argv[1] seconds with whole, broken and random input; it prints its seed first.
fuzz_seconds = get_option('fuzz_seconds')
foreach source : fuzz_sources
  name = source.split('/')[-1].split('.')[0]
  test(name.replace('_', ' ') + ' finds nothing', find_program('sh'),
    args: ['-c', 'exec "$0" "$1" "${OMXSUP_TEST_SEED:-1}"', executable(name, source, dependencies: everything), fuzz_seconds.to_string()],
    suite: 'fuzz', timeout: 60 + fuzz_seconds)
endforeach

# ./dev build and ./dev bench build these, but ./dev test does not.
benchmarks = []
foreach source : bench_sources
  benchmarks += executable('bench_' + source.split('/')[-1].split('.')[0].replace('-', '_'), source,
    dependencies: everything, build_by_default: false)
endforeach
foreach name : ['guest_work', 'life_work', 'move_work', 'hot_calls']
  benchmarks += executable(name, 'bench' / name + '.c', c_args: ['-O2'], dependencies: threads_dep, build_by_default: false)
endforeach

# Whole programs, compared with what they do natively (tests/README.md).
subdir('guests')
subdir('call_table')
subdir('holds')
runner = files('run')
run_arguments = ['--build', meson.project_build_root()]
programs = [omxsup, omxsup_with_holds]
subdir('tiers/guests')

# Real programs, and what comparing can't show.
scripts = run_command('sh', '-c', 'cd "$0" && ls -1 *.sh', here / 'integration', check: true).stdout().split()
foreach script : scripts
  name = script.split('.')[0]
  is_central = name in ['make', 'python', 'shell']
  # Title: the options, and whether only the soak runs it.
  ways = {
    'held': [['--modes=held/held-onward', '--users=nobody'], false],
    'at home and away': [['--modes=home,remote', '--users=nobody'], true],
    'in every way': [[], true],
    'balanced': [['--modes=balanced', '--users=nobody'], name != 'make'],
    'moved': [['--modes=moved', '--users=root'], true],
    'travelling': [['--modes=travelling', '--users=nobody'], true],
    'recovered': [['--modes=killed,worker-killed', '--users=nobody'], true],
  }
  if is_central
    ways += {'spread and held': [['--modes=held-and-spread', '--users=nobody'], false],
      'spread': [['--modes=spread,spread-and-travelling', '--users=nobody'], true]}
  endif
  foreach title, way : ways
    test(name.replace('_', ' ') + ' ' + title, python, args: [runner, 'script', name, '--timeout=120'] + way[0] + run_arguments,
      depends: programs, suite: ['programs'] + (way[1] ? ['soak'] : []), timeout: 900)
  endforeach
endforeach

list_cases = '''cd "$0" && sed -n 's/^def case_\([a-z0-9_]*\).*/\1/p' *.py'''
cases = run_command('sh', '-c', list_cases, here / 'integration', check: true).stdout().split()
list_cases = '''cd "$0" && awk -F'[ (]' '/^def / { name = $2 } /ctx.user.(uid|name)| journeys[(]ctx/ { print name }' *.py'''
cases_that_ask_for_the_user = run_command('sh', '-c', list_cases, here / 'integration', check: true).stdout().split()
foreach name : cases
  title = name.replace('_', ' ')
  arguments = [runner, 'case', name] + run_arguments
  as_nobody = arguments + ['--users=nobody']
  if name in soak_cases
    test(title, python, args: arguments, depends: programs, suite: ['soak', 'cases'], timeout: 600)
  elif name in soak_alone_cases
    test(title, python, args: as_nobody, depends: programs, suite: ['soak', 'cases', 'alone'], is_parallel: false, timeout: 1800)
  else
    needs_root_too = 'case_' + name in cases_that_ask_for_the_user and name not in slow_cases + decision_cases + alone_cases
    is_decision = name in decision_cases
    test(title, python, args: (needs_root_too ? arguments : as_nobody) + ['--one-in=4'] + (is_decision ? ['--given-load'] : []),
      depends: programs, suite: ['cases'] + (name in alone_cases ? ['alone'] : []), is_parallel: name not in alone_cases,
      priority: name in slow_cases ? 1 : 0, timeout: 600)
    is_alone = is_decision or name in alone_cases
    test(title + ' in full', python, args: is_alone ? as_nobody : arguments, depends: programs,
      suite: ['soak', 'cases'] + (is_alone ? ['alone'] : []), is_parallel: not is_alone, timeout: 1800)
  endif
endforeach

# Generated jobs. The fixed seeds must reach every path that differential/paths.py lists.
differential = [files('differential/run')] + run_arguments
test('generated jobs with fixed seeds', python, depends: omxsup, suite: 'differential', timeout: 2400, priority: 3,
  args: differential + ['--seeds=0-2,4,6,7,9,12,14,16,17,19,24,25,27,28,30', '--all-paths', '--side-by-side'])
test('generated job with placed forks', python, depends: omxsup, suite: ['differential', 'alone'], is_parallel: false,
  args: differential + ['--seed=12', '--placed-forks'], timeout: 300)
test('generated jobs with all fixed seeds', python, depends: omxsup, suite: ['soak', 'differential'], timeout: 2400,
  args: differential + ['--seeds=0-30', '--all-paths'])
foreach job : ['checkpoints-in-a-long-write', 'input-changed-in-the-same-second', 'long-write-under-always',
  'fork-returns-to-a-base-without-guests', 'closed-mapping-with-own-pids', 'link-changed-in-the-same-second']
  test('replay of ' + job, python, depends: omxsup, suite: 'differential', timeout: 300,
    args: differential + ['--shrink=0', '--replay', files('differential/replays' / job + '.job')])
endforeach
test('generated jobs with fresh seeds', python, args: differential + ['--minutes=5'], depends: omxsup,
  suite: ['soak', 'differential'], timeout: 1800)

foreach job : '''quiet bar lines snapshots ffmpeg pool pool-always small-pool xargs make make-16 sweep sweep-16
  scratch-16 mclapply snakemake bwa gzip zstd zip sort awk perl sqlite3 convert samtools Rscript'''.split()
  test('survival of ' + job, python, args: [files('survival/run'), '--binary', omxsup, job], is_parallel: false,
    suite: ['soak', 'survival', 'alone'], timeout: 1800)
endforeach

subdir('simulator')
alias_target('benchmarks', benchmarks)
