policy_sources = [
  'cluster/balancer.cc', 'cluster/cluster_view.cc', 'cluster/load_ledger.cc', 'cluster/member.cc', 'cluster/membership.cc',
  'cluster/move_tracker.cc', 'cluster/planner.cc', 'cluster/process_history.cc', 'cluster/program_history.cc', 'cluster/snapshot.cc',
  'cluster/home_service.cc', 'cluster/running_tasks.cc', 'cluster/stay_account.cc', 'cluster/task_queue.cc',
  'pipelines/pipeline.cc',
  'cluster/home_memory.cc', 'cluster/usher.cc', 'memory/memory_gauge.cc', 'memory/memory_limiter.cc',
  'rules/exports.cc', 'rules/hours.cc', 'rules/keys.cc', 'rules/node_rules.cc', 'rules/policy.cc', 'rules/program_rules.cc', 'rules/toml_reader.cc',
  'cluster/away_budgets.cc', 'files/policy_files.cc', 'files/accounts.cc', 'files/home_paths.cc', 'files/name_service.cc', 'files/policy_parser.cc',
]
# Each folder is compiled as one unit (docs/internals/architecture.md).
folders = {}
foreach source : policy_sources
  folder = source.split('/')[0]
  folders += {folder: folders.get(folder, '') + '#include "policy/@0@"\n'.format(source)}
endforeach
units = []
foreach folder, includes : folders
  units += configure_file(input: unity_template, output: 'all_' + folder + '.cc', configuration: {'includes': includes})
endforeach
policy_lib = static_library('policy', units, 'programs.cc', cpp_args: unity_arguments,
  dependencies: [protocol_dep, loader_dep, toml_dep])
policy_dep = declare_dependency(link_with: policy_lib, dependencies: [protocol_dep])
