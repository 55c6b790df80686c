# Real ClusterMembers on a virtual clock: `scenarios` asserts their behaviour, and `simulate` prints their figures.
world = configure_file(output: 'all_world.cc', capture: true,
  command: write_unit + 'tests/simulator cluster.cc network.cc scenario.cc supervisor.cc task_stream.cc world.cc'.split())
simulator_lib = static_library('simulator', world, cpp_args: unity_arguments, dependencies: policy_dep)

groups = ['balancing', 'membership', 'placement', 'ushering']
sources = []
read = []
foreach group : groups
  sources += 'tests/simulator/test_@0@.cc'.format(group)
  read += files('test_@0@.cc'.format(group))
endforeach
joined = custom_target(output: 'all_scenarios.cc', command: join_tests + sources, capture: true, depend_files: read)
scenarios = executable('scenarios', joined, link_whole: unit_main, link_with: simulator_lib, cpp_args: unity_arguments,
  dependencies: [policy_dep, doctest_dep], override_options: ['optimization=0'])
foreach group : groups
  test('simulated ' + group, scenarios, args: ['--test-suite=' + group], suite: 'unit', timeout: 300)
endforeach

benchmarks += executable('simulate', 'main.cc', 'all_knowing.cc', 'comparison.cc', 'costs.cc', 'mosix.cc', 'placement.cc',
  link_with: simulator_lib, dependencies: policy_dep, build_by_default: false)
