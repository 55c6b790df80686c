protocol_sources = [
  'base/allowance.cc', 'base/json.cc',
  'base/detached_thread.cc', 'base/file_systems.cc', 'base/result.cc', 'base/text.cc', 'base/words.cc',
  'event/alarm.cc', 'event/bell.cc', 'event/children.cc', 'event/load.cc', 'event/loop.cc', 'event/loop_epoll.cc',
  'event/loop_uring.cc', 'event/spin.cc',
  'wire/frames.cc', 'wire/scheduling.cc', 'wire/twin.cc',
  'migration/migration_state.cc',
]
# The tables' short names would collide in one unit.
syscall_sources = [
  'syscalls/judges.cc', 'syscalls/listing.cc', 'syscalls/marshal_decode.cc', 'syscalls/marshal_encode.cc',
  'syscalls/marshal_reply.cc', 'syscalls/marshal_sizes.cc', 'syscalls/subtables_file.cc', 'syscalls/subtables_ioctl.cc',
  'syscalls/subtables_network.cc', 'syscalls/subtables_process.cc', 'syscalls/table.cc', 'syscalls/trace.cc',
  'syscalls/trace_names.cc',
]
protocol_sources += [
  'compression/compression_policy.cc', 'compression/frame_codec.cc', 'compression/link_compression.cc',
  'pieces/messages.cc',
  'recorder/flight_log.cc', 'recorder/flight_recorder.cc',
  'metadata/name_tree.cc', 'metadata/names.cc', 'metadata/statx_extras.cc',
  'transport/address.cc', 'transport/channel.cc', 'transport/descriptor_message.cc', 'transport/hosts.cc',
  'transport/link.cc', 'transport/pass_socket.cc',
  'transport/peer_uid.cc', 'transport/pump.cc', 'transport/unseen_frames.cc',
  'cluster/daemon_messages.cc', 'cluster/daemon_socket.cc', 'cluster/datagram.cc', 'cluster/system_service.cc',
  'cluster/greeted_channel.cc', 'cluster/machine_directory.cc', 'cluster/udp_address.cc',
  'security/admin_request.cc', 'security/admission.cc', 'security/gossip_seal.cc', 'security/handshakes.cc', 'security/key_store.cc',
  'security/keys.cc', 'security/private_file.cc', 'security/tls_channel.cc', 'security/tls_context.cc',
  'security/voucher.cc',
]
# Each folder is compiled as one unit (docs/internals/architecture.md).
folders = {}
foreach source : protocol_sources
  folder = source.split('/')[0]
  folders += {folder: folders.get(folder, '') + '#include "protocol/@0@"\n'.format(source)}
endforeach
units = []
foreach folder, includes : folders
  units += configure_file(input: unity_template, output: 'all_' + folder + '.cc', configuration: {'includes': includes})
endforeach
protocol_lib = static_library('protocol', units, syscall_sources, 'base/fmt_library.cc', cpp_args: unity_arguments,
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [fmt_dep, uring_dep, tls_dep, json_dep, lz4_dep])
protocol_dep = declare_dependency(link_with: protocol_lib, include_directories: root_include, dependencies: [fmt_dep, uring_dep, tls_dep, json_dep, lz4_dep])
