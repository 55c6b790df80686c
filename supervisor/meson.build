# The command line is a library of its own, so that unit tests can ask it; CLI11 is compiled nowhere else.
version = configure_file(input: 'packaging/version.cc.in', output: 'version.cc', configuration: {'version': meson.project_version()})
cli_lib = static_library('cli', 'cli/cli.cc', 'cli/member_address.cc', version,
  dependencies: [protocol_dep, cli11_dep])
cli_dep = declare_dependency(link_with: cli_lib, dependencies: [protocol_dep])

node_unit = configure_file(input: 'packaging/node_unit.cc.in', output: 'node_unit.cc',
  configuration: {'text': import('fs').read('packaging/node.service.in')})

supervisor_sources = [
  'base/bus_guard.cc', 'base/home_clocks.cc',
  'base/node_trust.cc', 'base/output.cc', 'base/remote_cpu_time.cc', 'base/remote_usage.cc',
  'base/silent_read.cc', 'base/stats.cc', 'base/stats_file.cc',
  'host/caller_stderr.cc', 'host/job_outputs.cc', 'host/packed_output.cc', 'settings/served_settings.cc', 'settings/settings_snapshot.cc',
  'host/directly_used_file.cc',
  'host/cache_directory.cc', 'host/file_lease.cc', 'host/file_threads.cc', 'host/program_traits.cc', 'host/self_spawn.cc',
  'host/report_file.cc', 'host/unnamed_file.cc',
  'host/inotify.cc', 'host/task_origins.cc',
  'host/late_messages.cc', 'host/served_file.cc', 'host/served_programs.cc', 'host/tracee_memory.cc', 'calls/served_pages.cc',
  'fs/file_lookups.cc', 'lifecycle/deferred_stops.cc',
  'calls/deputy_area.cc', 'calls/deputy_call.cc', 'calls/descriptors.cc', 'calls/direct.cc', 'calls/divisible_calls.cc',
  'calls/interrupted_calls.cc', 'calls/long_writes.cc', 'calls/missing_descriptors.cc',
  'calls/guarded_rest.cc',
  'calls/slots.cc', 'calls/socket_waits.cc', 'calls/time_outs.cc', 'calls/wait_frame.cc',
  'process/cpu_clocks.cc', 'process/deputy_injector.cc', 'process/dispositions.cc', 'process/kept_files.cc',
  'process/new_program.cc', 'process/outsiders.cc', 'process/process_table.cc', 'process/remote_window.cc', 'process/rest_frame.cc',
  'process/file_writers.cc', 'process/parking.cc',
  'process/seizing.cc', 'process/shared_files.cc', 'process/unfinished_writes.cc', 'process/watched_copy.cc',
  'tripwires/announced_calls.cc', 'tripwires/leave_checks.cc', 'tripwires/libc_patch.cc', 'tripwires/loaded_symbols.cc',
  'tripwires/prologue.cc', 'tripwires/tripwires.cc',
  'group/supervisor_group.cc', 'group/supervisor_table.cc',
  'session/greeting.cc', 'session/job_report.cc', 'session/node_channel.cc',
  'session/node_session.cc', 'session/old_copies.cc', 'session/reconnection.cc', 'session/revocation_watch.cc',
  'session/node_finder.cc', 'session/scheduling_sync.cc', 'session/silence_watch.cc',
  'control/asking.cc', 'control/control.cc', 'control/control_client.cc', 'control/control_socket.cc',
  'control/handover_lock.cc', 'control/migration_requests.cc', 'control/movers.cc', 'control/progress.cc',
  'rules/confinement.cc', 'rules/ineffective_settings.cc', 'rules/job_policy.cc', 'rules/landlock.cc',
  'fs/file_server.cc', 'fs/home_procfs.cc', 'fs/known_names.cc', 'fs/locked_files.cc',
  'fs/metadata_server.cc', 'fs/prefetcher.cc', 'fs/proc_queries.cc', 'fs/proc_texts.cc', 'fs/mount_table.cc',
  'fs/polled_names.cc',
  'views/container_opens.cc', 'views/container_view.cc', 'views/container_views.cc', 'views/id_map.cc', 'views/image_directory.cc',
  'containers/container_procfs.cc', 'containers/pid_view.cc',
  'fs/pinned_files.cc', 'fs/shared_offsets.cc', 'fs/snapshots.cc', 'fs/watched_files.cc',
  'delegation/delegated_file.cc', 'delegation/delegated_pipes.cc', 'delegation/delegation_server.cc',
  'delegation/holder_scan.cc', 'delegation/late_writes.cc', 'delegation/stream_output.cc',
  'pieces/piece_sender.cc', 'pieces/source_directory.cc',
  'mm/copy_guard.cc', 'mm/deputy_mappings.cc', 'mm/file_recalls.cc', 'mm/large_mappings.cc', 'mm/memory_checks.cc',
  'mm/remap.cc', 'mm/room_waits.cc', 'mm/shared_mappings.cc',
  'wide/client_commands.cc', 'wide/escape_notices.cc', 'wide/initial_stack.cc', 'wide/library_file.cc',
  'wide/exec_additions.cc', 'wide/pinning_calls.cc', 'wide/static_pinning.cc',
  'wide/outside_servers.cc', 'wide/pool_commands.cc', 'wide/wide_programs.cc', 'wide/widening.cc',
  'families/family_store.cc', 'families/family_stores.cc', 'families/inherited_pages.cc',
  'mpi/launch_files.cc', 'mpi/mpi_launch.cc', 'mpi/mpi_programs.cc', 'mpi/mpi_symbols.cc', 'mpi/mpi_variables.cc',
  'repeats/file_calls.cc', 'repeats/input_files.cc', 'repeats/progress_outputs.cc', 'repeats/repeats.cc',
  'protection/locked_pages.cc', 'protection/repeat_rules.cc', 'recovery/unshared_memory.cc',
  'protection/call_classes.cc', 'protection/call_guard.cc', 'protection/carried_calls.cc', 'protection/checkpoint.cc',
  'protection/file_changes.cc', 'protection/held_output.cc', 'protection/machine_ledger.cc', 'protection/page_store.cc',
  'protection/file_sharers.cc', 'protection/private_files.cc', 'protection/protections.cc', 'protection/secrecy.cc', 'protection/undo_log.cc',
  'recovery/checkpoint_planner.cc', 'recovery/checkpointer.cc', 'recovery/descriptor_rollback.cc',
  'recovery/first_checkpoints.cc', 'recovery/protection_reporter.cc', 'recovery/recovery.cc',
  'syscalls/not_begun.cc', 'syscalls/one_way_calls.cc', 'syscalls/one_way_failures.cc', 'syscalls/syscall_server.cc',
  'signals/signal_router.cc', 'signals/wait_time_outs.cc', 'signals/woken.cc',
  'lifecycle/debuggers.cc', 'lifecycle/deputy_stops.cc', 'lifecycle/detacher.cc', 'lifecycle/exec_again.cc',
  'lifecycle/exec_placement.cc', 'lifecycle/lifecycle.cc', 'lifecycle/residents.cc', 'lifecycle/settles.cc',
  'lifecycle/handed_process.cc', 'lifecycle/handovers.cc', 'lifecycle/proc_readers.cc', 'lifecycle/usage_watch.cc',
  'lifecycle/libuv_rings.cc', 'lifecycle/losses.cc', 'lifecycle/program_start.cc', 'lifecycle/termination.cc', 'lifecycle/undo.cc',
  'lifecycle/supervisor_deaths.cc', 'recovery/exposure_history.cc', 'recovery/exposure_watch.cc',
  'migration/borrowed.cc', 'migration/company.cc', 'migration/cores.cc',
  'migration/deferred_work.cc', 'migration/descriptor_inbox.cc', 'migration/emptying.cc', 'migration/incoming_migration.cc',
  'migration/incoming_precopy.cc', 'migration/outgoing_migration.cc', 'migration/pages.cc',
  'migration/precopy.cc', 'migration/state_home.cc', 'migration/stays.cc',
  'migration/thread_restorer.cc', 'migration/timers.cc',
  'base/reasons.cc', 'state/permission.cc', 'state/process_state.cc', 'parcel/parcel.cc', 'process/deputies.cc',
  'syscalls/left_calls.cc', 'syscalls/task_calls.cc', 'signals/fatal_signals.cc', 'signals/home_threads.cc',
  'relay/checkpoint_relay.cc', 'relay/relayed_files.cc', 'relay/spare_nodes.cc',
  'relay/deputy_handovers.cc', 'relay/relay_source.cc', 'relay/relay_target.cc', 'relay/relayed_image.cc',
  'driver/process_driver.cc',
  'requests/control_server.cc',
  'cluster/balancer_client.cc', 'cluster/evictions.cc', 'cluster/job_balancing.cc', 'cluster/mover.cc',
  'cluster/dispatcher.cc', 'cluster/forecasts.cc', 'cluster/group_role.cc', 'cluster/move_orders.cc',
  'cluster/node_supervisors.cc', 'cluster/queue_client.cc', 'cluster/task_starts.cc', 'cluster/tasks.cc',
  'cluster/link_load.cc', 'cluster/program_usage.cc', 'cluster/return_trips.cc', 'cluster/usage_sampler.cc',
  'summary/cpu_chart.cc', 'summary/cpu_history.cc', 'summary/host_labels.cc', 'summary/job_summary.cc',
  'summary/stay_bars.cc', 'summary/stay_log.cc', 'summary/svg_text.cc', 'summary/timeline.cc',
  'summary/timeline_frame.cc',
  'control/job_inheritance.cc', 'control/starting_jobs.cc',
  'accounting/job_identity.cc', 'accounting/job_tally.cc', 'history/job_history.cc', 'history/job_record.cc', 'summary/job_account.cc',
  'savefile/file_digests.cc', 'savefile/save_header.cc', 'savefile/save_reader.cc', 'savefile/save_writer.cc',
  'savefile/saved_job.cc', 'savefile/transfer_meter.cc',
  'freezer/automatic_saves.cc', 'freezer/job_freezer.cc', 'freezer/process_dump.cc',
  'savefile/tree_plan.cc',
  'save/descriptor_dump.cc', 'save/file_contents.cc', 'save/job_cut.cc', 'save/kernel_objects.cc', 'save/memory_dump.cc',
  'save/outside_holders.cc', 'save/process_census.cc', 'save/save_command.cc',
  'restore/blank_process.cc', 'restore/changed_files.cc', 'restore/job_init.cc', 'restore/job_proxy.cc',
  'restore/made_objects.cc', 'restore/memory_restore.cc', 'restore/process_restore.cc', 'restore/reopened_files.cc',
  'restore/restore_command.cc', 'restore/save_info.cc', 'restore/tree_builder.cc',
  'job/job.cc', 'job/job_group.cc', 'job/job_listens.cc', 'job/supervise.cc',
  'ssh/ssh_command.cc', 'ssh/ssh_session.cc', 'ssh/tunnel.cc',
  'admin/cluster_admin.cc', 'admin/enrolment.cc', 'admin/installed_program.cc', 'admin/node_service.cc',
  'admin/node_restart.cc', 'admin/replaced_node.cc', 'admin/drain_watch.cc', 'admin/link_traffic.cc',
  'admin/member_change.cc', 'admin/node_change.cc', 'admin/node_drain.cc', 'admin/ssh_dialogue.cc',
  'admin/node_trial.cc', 'admin/spawn.cc', 'admin/ssh_enrolment.cc', 'admin/system_setup.cc', 'admin/systemd_unit.cc',
  'mount/file_node.cc', 'mount/file_operations.cc', 'mount/inode_table.cc', 'mount/mount_command.cc',
  'mount/mounted_nodes.cc', 'mount/name_operations.cc', 'mount/mount_lease.cc', 'mount/retried_calls.cc',
  'cli/attach.cc', 'cli/cluster_command.cc', 'cli/command.cc', 'cli/migrate.cc', 'cli/nodes_command.cc', 'cli/ps.cc',
  'cli/process_rows.cc', 'cli/protection_text.cc', 'cli/run.cc', 'cli/why_command.cc',
  'tools/background_command.cc', 'tools/completion.cc', 'tools/ctl_command.cc', 'tools/events_command.cc',
  'tools/library_requests.cc', 'tools/lock_command.cc', 'tools/policy_command.cc', 'tools/screen.cc',
  'tools/cancel_command.cc', 'tools/jobs_command.cc', 'tools/job_processes.cc', 'tools/job_views.cc', 'tools/running_jobs.cc',
  'tools/guests_command.cc', 'tools/logs_command.cc', 'tools/member_commands.cc', 'tools/order_main.cc', 'tools/stop_commands.cc',
  'tools/add_command.cc', 'tools/checkpoint_command.cc', 'tools/order_commands.cc', 'tools/top_command.cc', 'tools/top_view.cc']
# Each folder is compiled as one unit (docs/internals/architecture.md).
folders = {}
foreach source : supervisor_sources
  folder = source.split('/')[0]
  folders += {folder: folders.get(folder, '') + '#include "supervisor/@0@"\n'.format(source)}
endforeach
units = []
foreach folder, includes : folders
  units += configure_file(input: unity_template, output: 'all_' + folder + '.cc', configuration: {'includes': includes})
endforeach
supervisor_lib = static_library('supervisor', units, node_unit, version, 'calls/blob.S', 'tripwires/checks.S', 'wide/pinning.S',
  cpp_args: unity_arguments,
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [remote_dep, loader_dep, policy_dep, protocol_dep])
supervisor_dep = declare_dependency(link_with: supervisor_lib, dependencies: [remote_dep, loader_dep, policy_dep, protocol_dep])

omxsup_dependencies = [cli_dep, supervisor_dep, curses_dep, fuse_dep, remote_dep, loader_dep, policy_dep, protocol_dep]
omxsup = executable('omxsup',
  'cli/main.cc', 'cli/node_command.cc', 'cli/doctor.cc', 'cli/probe.cc', 'cli/probe_comforts.cc', 'cli/probe_library.cc', 'cli/probe_namespaces.cc', 'cli/probe_tracing.cc',
  dependencies: omxsup_dependencies, install: true)

subdir('library')
subdir('packaging')
