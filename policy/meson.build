units = []
foreach name, paths : {
  'rules': 'programs.cc rules files',
  'cluster': 'memory pipelines cluster',
}
  units += configure_file(output: 'all_' + name + '.cc', command: write_unit + ['policy'] + paths.split(), capture: true)
endforeach
policy_lib = static_library('policy', units, cpp_args: unity_arguments,
  dependencies: [protocol_dep, loader_dep, toml_dep])
policy_dep = declare_dependency(link_with: policy_lib, dependencies: [protocol_dep])
