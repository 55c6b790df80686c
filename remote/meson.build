# The test binary can replace its function only if that is in an object of its own (tests/holds/given_load.cc).
load_meter = 'daemon/cluster/load_meter.cc'
units = []
foreach name, paths : {
  'process': 'base process links files/contents',
  'files': 'checkpoints files/cache files/procfs files/pieces files/delegation',
  'forwarding': 'forwarding lifecycle migration worker files/mappings',
  'daemon': 'daemon files/exports !' + load_meter,
}
  units += configure_file(output: 'all_' + name + '.cc', command: write_unit + ['remote'] + paths.split(), capture: true)
endforeach
remote_lib = static_library('remote', units, load_meter, cpp_args: unity_arguments,
  cpp_pch: 'process/pch/common.h', include_directories: root_include, dependencies: [protocol_dep, loader_dep, policy_dep, seccomp_dep])
remote_dep = declare_dependency(link_with: remote_lib, dependencies: [protocol_dep, loader_dep, policy_dep, seccomp_dep])
