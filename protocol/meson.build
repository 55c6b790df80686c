protocol_lib = static_library('protocol',
  'result.cc', 'load.cc', 'spin.cc', 'fmt_library.cc',
  'frames.cc', 'file_ahead.cc', 'names.cc', 'name_tree.cc', 'scheduling.cc', 'loop.cc', 'alarm.cc', 'bell.cc', 'children.cc', 'loop_epoll.cc', 'loop_uring.cc', 'address.cc', 'hosts.cc', 'peer_uid.cc',
  'channel.cc', 'link.cc', 'page_intake.cc', 'page_pipe.cc', 'unseen_frames.cc', 'twin.cc',
  'table.cc', 'judges.cc', 'subtables_ioctl.cc', 'subtables_file.cc', 'subtables_process.cc', 'subtables_network.cc',
  'marshal_sizes.cc', 'marshal_encode.cc', 'marshal_decode.cc', 'marshal_reply.cc',
  'trace.cc', 'trace_names.cc', 'listing.cc', 'text.cc',
  'cluster/daemon_messages.cc', 'cluster/daemon_socket.cc', 'cluster/datagram.cc', 'cluster/udp_address.cc',
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [fmt_dep, uring_dep])
protocol_dep = declare_dependency(link_with: protocol_lib, include_directories: root_include, dependencies: [fmt_dep, uring_dep])
