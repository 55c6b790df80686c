policy_lib = static_library('policy', 'policy.cc', 'placement.cc', 'policy_file.cc', 'programs.cc',
  'cluster/balancer.cc', 'cluster/cluster_view.cc', 'cluster/load_ledger.cc', 'cluster/member.cc', 'cluster/membership.cc',
  'cluster/move_tracker.cc', 'cluster/planner.cc', 'cluster/process_history.cc', 'cluster/snapshot.cc',
  'cluster/home_memory.cc', 'cluster/usher.cc', 'memory/memory_gauge.cc', 'memory/memory_limiter.cc',
  'files/accounts.cc', 'files/policy_parser.cc',
  dependencies: [protocol_dep, loader_dep, toml_dep])
policy_dep = declare_dependency(link_with: policy_lib, dependencies: [protocol_dep])
