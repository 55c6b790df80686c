version = configure_file(input: 'packaging/version.cc.in', output: 'version.cc', configuration: {'version': meson.project_version()})
node_unit = configure_file(input: 'packaging/node_unit.cc.in', output: 'node_unit.cc',
  configuration: {'text': import('fs').read('packaging/node.service.in')})

# Their file-local names collide with those of probe_comforts.cc.
probes = ['cli/doctor/probe_namespaces.cc', 'cli/doctor/probe_tracing.cc']
units = []
foreach name, paths : {
  'base': 'base/os base/counters base/options base/slow_io links/group links/node links/control links/ssh',
  'process': '''process/parasite process/state process/blocked_calls process/open_files process/records process/tracing
    process/tripwires''',
  'files': 'files/contents files/containers files/cache files/procfs files/delegation files/pieces files/mappings',
  'checkpoints': '''programs/policy programs/wide programs/mpi checkpoints/families checkpoints/pages checkpoints/effects
    checkpoints/undo checkpoints/guard''',
  'forwarding': 'forwarding lifecycle',
  'migration': 'migration/from_checkpoint migration/to_checkpoint migration/to_home migration/to_node migration/between_nodes',
  'saving': 'saving/file saving/freeze saving/dump saving/restore',
  'job': 'job/summary job/history job/balancing job/placement job/loop',
  'members': 'cli/service cli/members cli/mount cli/cluster',
  'commands': 'cli/run cli/status cli/jobs cli/saving cli/doctor !' + ' !'.join(probes),
  'main': 'cli/main !cli/main/main.cc',
}
  units += configure_file(output: 'all_' + name + '.cc', command: write_unit + ['supervisor'] + paths.split(), capture: true)
endforeach
supervisor_dependencies = [remote_dep, loader_dep, policy_dep, protocol_dep, curses_dep, fuse_dep]
supervisor_lib = static_library('supervisor', units, probes, node_unit, version,
  'process/parasite/blob.S', 'process/tripwires/checks.S', 'programs/wide/pinning.S',
  cpp_args: unity_arguments, cpp_pch: 'process/pch/common.h',
  dependencies: supervisor_dependencies + [cli11_dep])
supervisor_dep = declare_dependency(link_with: supervisor_lib, dependencies: supervisor_dependencies)

omxsup = executable('omxsup', 'cli/main/main.cc', dependencies: supervisor_dep, install: true)

subdir('library')
subdir('packaging')
