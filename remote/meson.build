remote_lib = static_library('remote',
  'debug.cc', 'sandbox.cc', 'filter.cc', 'listener.cc', 'guest_process_memory.cc', 'guest.cc', 'contents.cc', 'stub.cc',
  'worker.cc', 'calls.cc', 'calls_at_rest.cc', 'long_transfers.cc', 'overtaken_write.cc', 'libuv.cc',
  'files.cc', 'descriptors.cc', 'ahead.cc', 'names.cc', 'name_board.cc', 'known_files.cc', 'lazy_files.cc', 'lazy_space.cc', 'lazy_maps.cc', 'images.cc', 'homing.cc', 'stays.cc',
  'precopy.cc', 'rooms.cc', 'keeper.cc', 'onward.cc', 'neighbours.cc',
  'arrivals.cc', 'intake.cc', 'stops.cc', 'clones.cc', 'execs.cc', 'signals.cc', 'pending.cc', 'actions.cc', 'masks.cc', 'mask_gates.cc', 'cores.cc',
  'guest_clocks.cc', 'timed_calls.cc', 'sleeps.cc', 'cpu_time.cc', 'cpu_accounts.cc', 'cpu_timers.cc', 'limits.cc',
  'proc_files.cc', 'memory_calls.cc', 'lanes.cc', 'rejoining.cc', 'lane_rows.cc', 'call_sites.cc', 'island_state.cc',
  'segments.cc', 'shared_copies.cc', 'shared_maps.cc',
  'session.cc', 'pass_socket.cc', 'scheduling.cc', 'newcomers.cc', 'next_thread.cc', 'quick_threads.cc',
  'node.cc',
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [protocol_dep, loader_dep, seccomp_dep])
remote_dep = declare_dependency(link_with: remote_lib, dependencies: [protocol_dep, loader_dep, seccomp_dep])
