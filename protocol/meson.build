# The tables' short names would collide in one unit.
syscall_sources = [
  'syscalls/judges.cc', 'syscalls/listing.cc', 'syscalls/marshal_decode.cc', 'syscalls/marshal_encode.cc',
  'syscalls/marshal_reply.cc', 'syscalls/marshal_sizes.cc', 'syscalls/subtables_file.cc', 'syscalls/subtables_ioctl.cc',
  'syscalls/subtables_network.cc', 'syscalls/subtables_process.cc', 'syscalls/table.cc', 'syscalls/trace.cc',
  'syscalls/trace_names.cc', 'syscalls/written_runs.cc',
]
units = []
foreach name, paths : {
  'base': 'base event wire migration recorder compression !base/fmt_library.cc',
  'links': 'transport cluster metadata security pieces',
}
  units += configure_file(output: 'all_' + name + '.cc', command: write_unit + ['protocol'] + paths.split(), capture: true)
endforeach
protocol_lib = static_library('protocol', units, syscall_sources, 'base/fmt_library.cc', cpp_args: unity_arguments,
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [fmt_dep, uring_dep, tls_dep, json_dep, lz4_dep])
protocol_dep = declare_dependency(link_with: protocol_lib, include_directories: root_include, dependencies: [fmt_dep, uring_dep, tls_dep, json_dep, lz4_dep])
