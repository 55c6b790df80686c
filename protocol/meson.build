protocol_lib = static_library('protocol',
  'base/result.cc', 'event/load.cc', 'event/spin.cc', 'base/fmt_library.cc',
  'wire/frames.cc', 'metadata/file_ahead.cc', 'metadata/names.cc', 'metadata/name_tree.cc', 'wire/scheduling.cc', 'event/loop.cc', 'event/alarm.cc', 'event/bell.cc', 'event/children.cc', 'event/loop_epoll.cc', 'event/loop_uring.cc', 'transport/address.cc', 'transport/hosts.cc', 'transport/peer_uid.cc',
  'transport/channel.cc', 'transport/link.cc', 'transport/page_intake.cc', 'transport/page_pipe.cc', 'transport/unseen_frames.cc', 'wire/twin.cc',
  'syscalls/table.cc', 'syscalls/judges.cc', 'syscalls/subtables_ioctl.cc', 'syscalls/subtables_file.cc', 'syscalls/subtables_process.cc', 'syscalls/subtables_network.cc',
  'syscalls/marshal_sizes.cc', 'syscalls/marshal_encode.cc', 'syscalls/marshal_decode.cc', 'syscalls/marshal_reply.cc',
  'syscalls/trace.cc', 'syscalls/trace_names.cc', 'syscalls/listing.cc', 'base/text.cc',
  'cluster/daemon_messages.cc', 'cluster/daemon_socket.cc', 'cluster/datagram.cc', 'cluster/udp_address.cc',
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [fmt_dep, uring_dep])
protocol_dep = declare_dependency(link_with: protocol_lib, include_directories: root_include, dependencies: [fmt_dep, uring_dep])
