remote_sources = [
  'base/cpu_time.cc', 'base/debug.cc', 'process/state/descriptor_table.cc', 'base/guest_clocks.cc', 'base/scheduling.cc', 'base/task_board.cc',
  'files/contents/big_page_files.cc', 'files/contents/cache_client.cc', 'files/contents/cache_socket.cc', 'files/contents/contents.cc',
  'files/contents/file_cache.cc', 'files/contents/lazy_files.cc', 'files/contents/lazy_space.cc', 'files/contents/new_contents.cc',
  'files/contents/large_twin.cc', 'files/contents/shared_copies.cc', 'files/contents/small_files.cc',
  'process/traps/call_stops.cc', 'process/state/forwarded_call.cc', 'process/traps/reliable_notifications.cc',
  'process/start/pid_namespace.cc',
  'links/peers/dialer.cc', 'links/peers/peer_links.cc',
  'process/traps/filter.cc', 'process/records/guest.cc', 'process/records/guest_injector.cc', 'process/records/guest_process_memory.cc',
  'process/state/island_state.cc', 'process/traps/listener.cc', 'process/traps/mask_gates.cc', 'process/records/stop_signals.cc',
  'process/records/rest_of_transfer.cc', 'process/start/stub.cc', 'process/start/cpu_difference.cc', 'process/start/cpu_numbering.cc', 'process/start/guest_priority.cc',
  'links/home/absent_home.cc', 'links/home/home_session.cc', 'links/home/one_way_calls.cc', 'links/home/secure_rejoins.cc',
  'files/pieces/piece_cache.cc', 'files/pieces/piece_memory.cc', 'files/pieces/piece_reader.cc', 'files/pieces/piece_store.cc',
  'files/pieces/piece_server.cc', 'files/pieces/source_links.cc',
  'forwarding/time/cpu_accounts.cc', 'forwarding/time/cpu_timers.cc', 'forwarding/time/sleeps.cc', 'forwarding/time/timekeeper.cc',
  'files/delegation/delegations.cc', 'files/delegation/descriptor_use.cc', 'files/delegation/file_reader.cc', 'files/delegation/local_pipes.cc',
  'files/delegation/direct_access.cc',
  'files/delegation/outbox.cc', 'files/delegation/read_buffer.cc', 'files/delegation/write_behind.cc',
  'files/cache/cached_files.cc', 'files/cache/descriptor_calls.cc', 'files/cache/metadata_cache.cc', 'files/cache/name_board.cc', 'files/procfs/node_procfs.cc',
  'files/cache/file_calls.cc', 'files/cache/program_states.cc',
  'files/mappings/guest_limits.cc',
  'files/mappings/guest_mappings.cc', 'files/mappings/lazy_maps.cc', 'files/mappings/limits.cc', 'files/mappings/memory_instruction.cc', 'files/mappings/remote_accesses.cc', 'files/mappings/shared_maps.cc',
  'forwarding/island/call_sites.cc', 'forwarding/island/fast_path.cc', 'forwarding/island/journal.cc', 'forwarding/island/journal_file.cc',
  'forwarding/island/journals.cc', 'forwarding/island/site_rewriting.cc',
  'forwarding/syscalls/libuv.cc', 'forwarding/syscalls/long_transfers.cc', 'forwarding/syscalls/memory_calls.cc', 'forwarding/syscalls/overtaken_write.cc',
  'forwarding/syscalls/busy_polls.cc', 'forwarding/syscalls/syscall_forwarder.cc',
  'forwarding/signals/actions.cc', 'forwarding/signals/pending.cc', 'forwarding/signals/signal_delivery.cc', 'forwarding/signals/signal_masks.cc',
  'lifecycle/clone_queue.cc', 'lifecycle/execs.cc', 'lifecycle/guest_stops.cc', 'lifecycle/next_thread.cc',
  'lifecycle/quick_threads.cc', 'lifecycle/restorer.cc',
  'checkpoints/pages/changed_pages.cc', 'checkpoints/pages/checkpoint_source.cc', 'checkpoints/pages/snapshots.cc', 'checkpoints/pages/split_remaps.cc',
  'checkpoints/families/base_stub.cc', 'checkpoints/families/families.cc', 'checkpoints/families/stub_layout.cc',
  'migration/cores.cc', 'migration/migration_destination.cc', 'migration/migration_source.cc',
  'migration/old_copies.cc', 'migration/onward.cc', 'migration/precopy.cc', 'migration/rooms.cc', 'migration/stays.cc',
  'worker/worker.cc',
  'daemon/limits/cpu_quota.cc', 'daemon/limits/guest_throttle.cc',
  'daemon/limits/autogroup_shares.cc', 'daemon/limits/other_nodes.cc', 'daemon/limits/user_shares.cc',
  'daemon/limits/guest_accounts.cc', 'daemon/limits/guest_cgroups.cc', 'daemon/limits/job_meter.cc',
  'daemon/admin/guest_list.cc', 'daemon/admin/metrics.cc', 'daemon/admin/metrics_server.cc', 'daemon/admin/node_admin.cc', 'daemon/admin/node_config.cc',
  'daemon/admin/log_file.cc', 'daemon/admin/log_follower.cc', 'daemon/admin/owner_watch.cc', 'daemon/admin/policy_source.cc', 'daemon/admin/service_notifier.cc',
  'daemon/cluster/client_rights.cc', 'daemon/cluster/event_log.cc',
  'daemon/cluster/cluster_service.cc', 'daemon/cluster/discovery.cc', 'daemon/cluster/gossip_socket.cc', 'daemon/cluster/load_meter.cc',
  'daemon/cluster/local_clients.cc', 'daemon/cluster/member_keys.cc', 'daemon/cluster/node_fit.cc', 'daemon/cluster/peer_versions.cc', 'daemon/cluster/seed_resolver.cc',
  'daemon/cluster/served_keys.cc',
  'files/exports/client_files.cc', 'files/exports/export_server.cc', 'files/exports/export_tree.cc', 'files/exports/file_requests.cc',
  'files/exports/client_leases.cc', 'files/exports/file_sharing.cc', 'files/exports/record_locks.cc',
  'daemon/gate/admin_desk.cc', 'daemon/helpers/export_process.cc', 'daemon/helpers/file_helper.cc',
  'daemon/gate/listening.cc', 'daemon/helpers/piece_process.cc', 'daemon/main/start_conditions.cc',
  'daemon/gate/gate.cc', 'daemon/gate/gate_process.cc', 'daemon/gate/newcomers.cc', 'daemon/main/node.cc', 'daemon/gate/refusals.cc',
  'daemon/main/sandbox.cc', 'daemon/main/session.cc', 'daemon/main/ssh_node.cc', 'daemon/gate/voucher_desk.cc']
# Each folder is compiled as one unit (docs/internals/architecture.md).
folders = {}
foreach source : remote_sources
  folder = source.underscorify()
  folders += {folder: folders.get(folder, '') + '#include "remote/@0@"\n'.format(source)}
endforeach
units = []
foreach folder, includes : folders
  units += configure_file(input: unity_template, output: 'all_' + folder + '.cc', configuration: {'includes': includes})
endforeach
remote_lib = static_library('remote', units, cpp_args: unity_arguments,
  cpp_pch: 'process/pch/common.h', include_directories: root_include, dependencies: [protocol_dep, loader_dep, policy_dep, seccomp_dep])
remote_dep = declare_dependency(link_with: remote_lib, dependencies: [protocol_dep, loader_dep, policy_dep, seccomp_dep])
