# Real ClusterMembers on a virtual clock: `scenarios` asserts their behaviour, and `simulate` prints their figures.
simulator_lib = static_library('simulator', 'cluster.cc', 'network.cc', 'scenario.cc', 'supervisor.cc',
  'task_stream.cc', 'world.cc', dependencies: policy_dep)

scenarios = executable('scenarios', 'test_balancing.cc', 'test_membership.cc', 'test_placement.cc',
  'test_ushering.cc',
  link_whole: unit_main,
  link_with: simulator_lib, dependencies: [policy_dep, doctest_dep], override_options: ['optimization=0'])
foreach group : ['balancing', 'membership', 'placement', 'ushering']
  test('simulated ' + group, scenarios, args: ['--test-suite=' + group], suite: 'unit', timeout: 120)
endforeach

executable('simulate', 'main.cc', 'all_knowing.cc', 'comparison.cc', 'costs.cc', 'mosix.cc', 'placement.cc',
  link_with: simulator_lib, dependencies: policy_dep)
