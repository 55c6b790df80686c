remote_sources = [
  'base/cpu_time.cc', 'base/debug.cc', 'base/descriptor_table.cc', 'base/guest_clocks.cc', 'base/scheduling.cc', 'base/task_board.cc',
  'cache/big_page_files.cc', 'cache/cache_client.cc', 'cache/cache_socket.cc', 'cache/contents.cc',
  'cache/file_cache.cc', 'cache/lazy_files.cc', 'cache/lazy_space.cc', 'cache/new_contents.cc',
  'cache/large_twin.cc', 'cache/shared_copies.cc', 'cache/small_files.cc',
  'calls/call_stops.cc', 'calls/forwarded_call.cc', 'calls/reliable_notifications.cc',
  'pids/pid_namespace.cc',
  'peers/dialer.cc', 'peers/peer_links.cc',
  'process/filter.cc', 'process/guest.cc', 'process/guest_injector.cc', 'process/guest_process_memory.cc',
  'process/island_state.cc', 'process/listener.cc', 'process/mask_gates.cc', 'process/stop_signals.cc',
  'process/rest_of_transfer.cc', 'process/stub.cc', 'process/cpu_difference.cc', 'process/cpu_numbering.cc', 'process/guest_priority.cc',
  'session/absent_home.cc', 'session/home_session.cc', 'session/one_way_calls.cc', 'session/secure_rejoins.cc',
  'pieces/piece_cache.cc', 'pieces/piece_memory.cc', 'pieces/piece_reader.cc', 'pieces/piece_store.cc',
  'pieces/piece_server.cc', 'pieces/source_links.cc',
  'time/cpu_accounts.cc', 'time/cpu_timers.cc', 'time/sleeps.cc', 'time/timekeeper.cc',
  'delegation/delegations.cc', 'delegation/descriptor_use.cc', 'delegation/file_reader.cc', 'delegation/local_pipes.cc',
  'delegation/direct_access.cc',
  'delegation/outbox.cc', 'delegation/read_buffer.cc', 'delegation/write_behind.cc',
  'fs/cached_files.cc', 'fs/descriptor_calls.cc', 'fs/metadata_cache.cc', 'fs/name_board.cc', 'fs/node_procfs.cc',
  'fs/file_calls.cc', 'fs/program_states.cc',
  'mm/guest_limits.cc',
  'mm/guest_mappings.cc', 'mm/lazy_maps.cc', 'mm/limits.cc', 'mm/memory_instruction.cc', 'mm/remote_accesses.cc', 'mm/shared_maps.cc',
  'fastpath/call_sites.cc', 'fastpath/fast_path.cc', 'fastpath/journal.cc', 'fastpath/journal_file.cc',
  'fastpath/journals.cc', 'fastpath/site_rewriting.cc',
  'syscalls/libuv.cc', 'syscalls/long_transfers.cc', 'syscalls/memory_calls.cc', 'syscalls/overtaken_write.cc',
  'syscalls/busy_polls.cc', 'syscalls/syscall_forwarder.cc',
  'signals/actions.cc', 'signals/pending.cc', 'signals/signal_delivery.cc', 'signals/signal_masks.cc',
  'lifecycle/clone_queue.cc', 'lifecycle/execs.cc', 'lifecycle/guest_stops.cc', 'lifecycle/next_thread.cc',
  'lifecycle/quick_threads.cc', 'lifecycle/restorer.cc',
  'checkpoints/changed_pages.cc', 'checkpoints/checkpoint_source.cc', 'checkpoints/snapshots.cc', 'checkpoints/split_remaps.cc',
  'families/base_stub.cc', 'families/families.cc', 'families/stub_layout.cc',
  'migration/cores.cc', 'migration/migration_destination.cc', 'migration/migration_source.cc',
  'migration/old_copies.cc', 'migration/onward.cc', 'migration/precopy.cc', 'migration/rooms.cc', 'migration/stays.cc',
  'worker/worker.cc',
  'limits/cpu_quota.cc', 'limits/guest_throttle.cc',
  'limits/autogroup_shares.cc', 'limits/other_nodes.cc', 'limits/user_shares.cc',
  'limits/guest_accounts.cc', 'limits/guest_cgroups.cc', 'limits/job_meter.cc',
  'admin/guest_list.cc', 'admin/metrics.cc', 'admin/metrics_server.cc', 'admin/node_admin.cc', 'admin/node_config.cc',
  'admin/log_file.cc', 'admin/log_follower.cc', 'admin/owner_watch.cc', 'admin/policy_source.cc', 'admin/service_notifier.cc',
  'cluster/client_rights.cc', 'cluster/event_log.cc',
  'cluster/cluster_service.cc', 'cluster/discovery.cc', 'cluster/gossip_socket.cc', 'cluster/load_meter.cc',
  'cluster/local_clients.cc', 'cluster/member_keys.cc', 'cluster/node_fit.cc', 'cluster/peer_versions.cc', 'cluster/seed_resolver.cc',
  'cluster/served_keys.cc',
  'exports/client_files.cc', 'exports/export_server.cc', 'exports/export_tree.cc', 'exports/file_requests.cc',
  'exports/client_leases.cc', 'exports/file_sharing.cc', 'exports/record_locks.cc',
  'daemon/admin_desk.cc', 'daemon/export_process.cc', 'daemon/file_helper.cc',
  'daemon/listening.cc', 'daemon/piece_process.cc', 'daemon/start_conditions.cc',
  'daemon/gate.cc', 'daemon/gate_process.cc', 'daemon/newcomers.cc', 'daemon/node.cc', 'daemon/refusals.cc',
  'daemon/sandbox.cc', 'daemon/session.cc', 'daemon/ssh_node.cc', 'daemon/voucher_desk.cc']
# Each folder is compiled as one unit (docs/internals/architecture.md).
folders = {}
foreach source : remote_sources
  folder = source.split('/')[0]
  folders += {folder: folders.get(folder, '') + '#include "remote/@0@"\n'.format(source)}
endforeach
units = []
foreach folder, includes : folders
  units += configure_file(input: unity_template, output: 'all_' + folder + '.cc', configuration: {'includes': includes})
endforeach
remote_lib = static_library('remote', units, cpp_args: unity_arguments,
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [protocol_dep, loader_dep, policy_dep, seccomp_dep])
remote_dep = declare_dependency(link_with: remote_lib, dependencies: [protocol_dep, loader_dep, policy_dep, seccomp_dep])
