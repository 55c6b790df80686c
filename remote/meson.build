# The test binary can replace its function only if that is in an object of its own (tests/holds/given_load.cc).
load_meter = 'daemon/cluster/load_meter.cc'
units = []
foreach name, paths : {
  'process': 'base files/contents links/peers process/traps process/records process/start process/state links/home',
  'files': 'files/pieces files/delegation files/cache files/procfs',
  'forwarding': '''forwarding/time checkpoints/pages checkpoints/families forwarding/island forwarding/signals
    forwarding/syscalls files/mappings lifecycle migration worker''',
  'daemon': 'daemon/limits files/exports daemon/admin daemon/cluster daemon/gate daemon/helpers daemon/main !' + load_meter,
}
  units += configure_file(output: 'all_' + name + '.cc', command: write_unit + ['remote'] + paths.split(), capture: true)
endforeach
remote_lib = static_library('remote', units, load_meter, cpp_args: unity_arguments,
  cpp_pch: 'process/pch/common.h', include_directories: root_include, dependencies: [protocol_dep, loader_dep, policy_dep, seccomp_dep])
remote_dep = declare_dependency(link_with: remote_lib, dependencies: [protocol_dep, loader_dep, policy_dep, seccomp_dep])
