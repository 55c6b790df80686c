# The command line is a library of its own, so that unit tests can ask it; CLI11 is compiled nowhere else.
version = configure_file(input: 'packaging/version.cc.in', output: 'version.cc', configuration: {'version': meson.project_version()})
cli_lib = static_library('cli', 'cli/main/cli.cc', 'cli/run/member_address.cc', version,
  dependencies: [protocol_dep, cli11_dep])
cli_dep = declare_dependency(link_with: cli_lib, dependencies: [protocol_dep])

node_unit = configure_file(input: 'packaging/node_unit.cc.in', output: 'node_unit.cc',
  configuration: {'text': import('fs').read('packaging/node.service.in')})

supervisor_sources = [
  'base/os/bus_guard.cc', 'base/os/home_clocks.cc',
  'links/node/node_trust.cc', 'base/os/output.cc', 'base/counters/remote_cpu_time.cc', 'base/counters/remote_usage.cc',
  'base/os/silent_read.cc', 'base/counters/stats.cc', 'base/counters/stats_file.cc',
  'base/slow_io/caller_stderr.cc', 'base/slow_io/job_outputs.cc', 'base/slow_io/packed_output.cc', 'base/slow_io/served_settings.cc', 'base/slow_io/settings_snapshot.cc',
  'base/slow_io/directly_used_file.cc',
  'base/os/cache_directory.cc', 'base/os/file_lease.cc', 'base/slow_io/file_threads.cc', 'process/records/program_traits.cc', 'base/os/self_spawn.cc',
  'base/slow_io/report_file.cc', 'base/os/unnamed_file.cc',
  'base/os/inotify.cc', 'base/os/task_origins.cc',
  'base/slow_io/late_messages.cc', 'base/slow_io/served_file.cc', 'process/records/served_programs.cc', 'base/slow_io/tracee_memory.cc', 'process/parasite/served_pages.cc',
  'files/contents/file_lookups.cc', 'lifecycle/tasks/deferred_stops.cc',
  'process/parasite/deputy_area.cc', 'process/state/deputy_call.cc', 'process/open_files/descriptors.cc', 'process/open_files/direct.cc', 'process/blocked_calls/divisible_calls.cc',
  'process/blocked_calls/interrupted_calls.cc', 'process/blocked_calls/long_writes.cc', 'process/state/missing_descriptors.cc',
  'process/blocked_calls/guarded_rest.cc',
  'process/parasite/slots.cc', 'process/blocked_calls/socket_waits.cc', 'process/blocked_calls/time_outs.cc', 'process/blocked_calls/wait_frame.cc',
  'process/tracing/cpu_clocks.cc', 'process/tracing/deputy_injector.cc', 'process/records/dispositions.cc', 'process/open_files/kept_files.cc',
  'process/records/new_program.cc', 'process/open_files/outsiders.cc', 'process/records/process_table.cc', 'process/tracing/remote_window.cc', 'process/records/rest_frame.cc',
  'process/open_files/file_writers.cc', 'process/tracing/parking.cc',
  'process/tracing/seizing.cc', 'process/open_files/shared_files.cc', 'process/records/unfinished_writes.cc', 'process/open_files/watched_copy.cc',
  'process/tripwires/announced_calls.cc', 'process/tripwires/leave_checks.cc', 'process/tripwires/libc_patch.cc', 'process/tripwires/loaded_symbols.cc',
  'process/tripwires/prologue.cc', 'process/tripwires/tripwires.cc',
  'links/group/supervisor_group.cc', 'links/group/supervisor_table.cc',
  'links/node/greeting.cc', 'links/node/job_report.cc', 'links/node/node_channel.cc',
  'links/node/node_session.cc', 'links/node/old_copies.cc', 'links/node/reconnection.cc', 'links/node/revocation_watch.cc',
  'links/node/node_finder.cc', 'links/node/scheduling_sync.cc', 'links/node/silence_watch.cc',
  'links/control/asking.cc', 'links/control/control.cc', 'links/control/control_client.cc', 'links/control/control_socket.cc',
  'links/control/handover_lock.cc', 'links/control/migration_requests.cc', 'links/control/movers.cc', 'links/control/progress.cc',
  'programs/policy/confinement.cc', 'programs/policy/ineffective_settings.cc', 'programs/policy/job_policy.cc', 'programs/policy/landlock.cc',
  'files/contents/file_server.cc', 'files/procfs/home_procfs.cc', 'files/cache/known_names.cc', 'files/contents/locked_files.cc',
  'files/cache/metadata_server.cc', 'files/cache/prefetcher.cc', 'files/procfs/proc_queries.cc', 'files/procfs/proc_texts.cc', 'files/cache/mount_table.cc',
  'files/cache/polled_names.cc',
  'files/containers/container_opens.cc', 'files/containers/container_view.cc', 'files/containers/container_views.cc', 'files/containers/id_map.cc', 'files/containers/image_directory.cc',
  'process/open_files/container_procfs.cc', 'process/open_files/pid_view.cc',
  'files/cache/pinned_files.cc', 'files/cache/shared_offsets.cc', 'files/cache/snapshots.cc', 'files/cache/watched_files.cc',
  'files/delegation/delegated_file.cc', 'files/delegation/delegated_pipes.cc', 'files/delegation/delegation_server.cc',
  'files/delegation/holder_scan.cc', 'files/delegation/late_writes.cc', 'files/delegation/stream_output.cc',
  'files/pieces/piece_sender.cc', 'files/pieces/source_directory.cc',
  'files/mappings/copy_guard.cc', 'files/mappings/deputy_mappings.cc', 'files/mappings/file_recalls.cc', 'files/mappings/large_mappings.cc', 'files/mappings/memory_checks.cc',
  'files/mappings/remap.cc', 'migration/to_home/room_waits.cc', 'files/mappings/shared_mappings.cc',
  'programs/wide/client_commands.cc', 'programs/wide/escape_notices.cc', 'programs/wide/initial_stack.cc', 'programs/wide/library_file.cc',
  'programs/wide/exec_additions.cc', 'programs/wide/pinning_calls.cc', 'programs/wide/static_pinning.cc',
  'programs/wide/outside_servers.cc', 'programs/wide/pool_commands.cc', 'programs/wide/wide_programs.cc', 'programs/wide/widening.cc',
  'checkpoints/families/family_store.cc', 'checkpoints/families/family_stores.cc', 'checkpoints/families/inherited_pages.cc',
  'programs/mpi/launch_files.cc', 'programs/mpi/mpi_launch.cc', 'programs/mpi/mpi_programs.cc', 'programs/mpi/mpi_symbols.cc', 'programs/mpi/mpi_variables.cc',
  'checkpoints/effects/file_calls.cc', 'checkpoints/effects/input_files.cc', 'checkpoints/effects/progress_outputs.cc', 'checkpoints/effects/repeats.cc',
  'checkpoints/pages/locked_pages.cc', 'checkpoints/guard/repeat_rules.cc', 'migration/to_checkpoint/unshared_memory.cc',
  'checkpoints/effects/call_classes.cc', 'checkpoints/guard/call_guard.cc', 'checkpoints/undo/carried_calls.cc', 'checkpoints/guard/checkpoint.cc',
  'checkpoints/undo/file_changes.cc', 'checkpoints/undo/held_output.cc', 'checkpoints/guard/machine_ledger.cc', 'checkpoints/pages/page_store.cc',
  'checkpoints/undo/file_sharers.cc', 'checkpoints/undo/private_files.cc', 'checkpoints/guard/protections.cc', 'checkpoints/pages/secrecy.cc', 'checkpoints/undo/undo_log.cc',
  'migration/to_checkpoint/checkpoint_planner.cc', 'migration/to_checkpoint/checkpointer.cc', 'migration/from_checkpoint/descriptor_rollback.cc',
  'migration/to_checkpoint/first_checkpoints.cc', 'migration/to_checkpoint/protection_reporter.cc', 'migration/from_checkpoint/recovery.cc',
  'forwarding/syscalls/not_begun.cc', 'forwarding/syscalls/one_way_calls.cc', 'forwarding/syscalls/one_way_failures.cc', 'forwarding/syscalls/syscall_server.cc',
  'forwarding/signals/signal_router.cc', 'forwarding/signals/wait_time_outs.cc', 'forwarding/signals/woken.cc',
  'lifecycle/detach/debuggers.cc', 'lifecycle/tasks/deputy_stops.cc', 'lifecycle/detach/detacher.cc', 'lifecycle/exec/exec_again.cc',
  'lifecycle/exec/exec_placement.cc', 'lifecycle/tasks/lifecycle.cc', 'lifecycle/detach/residents.cc', 'lifecycle/detach/settles.cc',
  'lifecycle/detach/handed_process.cc', 'lifecycle/detach/handovers.cc', 'lifecycle/tasks/proc_readers.cc', 'lifecycle/tasks/usage_watch.cc',
  'lifecycle/exec/libuv_rings.cc', 'lifecycle/tasks/losses.cc', 'lifecycle/exec/program_start.cc', 'lifecycle/tasks/termination.cc', 'lifecycle/tasks/undo.cc',
  'lifecycle/tasks/supervisor_deaths.cc', 'migration/to_checkpoint/exposure_history.cc', 'migration/to_checkpoint/exposure_watch.cc',
  'migration/to_home/borrowed.cc', 'migration/to_node/company.cc', 'migration/to_home/cores.cc',
  'migration/to_node/deferred_work.cc', 'migration/to_home/descriptor_inbox.cc', 'migration/to_node/emptying.cc', 'migration/to_home/incoming_migration.cc',
  'migration/to_home/incoming_precopy.cc', 'migration/to_node/outgoing_migration.cc', 'migration/to_home/pages.cc',
  'migration/to_node/precopy.cc', 'migration/to_home/state_home.cc', 'migration/to_home/stays.cc',
  'migration/to_home/thread_restorer.cc', 'migration/to_home/timers.cc',
  'base/options/reasons.cc', 'process/state/permission.cc', 'process/state/process_state.cc', 'base/slow_io/parcel.cc', 'process/records/deputies.cc',
  'forwarding/syscalls/left_calls.cc', 'forwarding/syscalls/task_calls.cc', 'forwarding/signals/fatal_signals.cc', 'forwarding/signals/home_threads.cc',
  'migration/between_nodes/checkpoint_relay.cc', 'migration/between_nodes/relayed_files.cc', 'migration/between_nodes/spare_nodes.cc',
  'migration/between_nodes/deputy_handovers.cc', 'migration/between_nodes/relay_source.cc', 'migration/between_nodes/relay_target.cc', 'migration/between_nodes/relayed_image.cc',
  'job/loop/process_driver.cc',
  'job/loop/control_server.cc',
  'job/balancing/balancer_client.cc', 'job/balancing/evictions.cc', 'job/balancing/job_balancing.cc', 'job/balancing/mover.cc',
  'job/placement/dispatcher.cc', 'job/placement/forecasts.cc', 'job/balancing/group_role.cc', 'job/balancing/move_orders.cc',
  'job/balancing/node_supervisors.cc', 'job/placement/queue_client.cc', 'job/placement/task_starts.cc', 'job/placement/tasks.cc',
  'job/balancing/link_load.cc', 'job/balancing/program_usage.cc', 'job/balancing/return_trips.cc', 'job/balancing/usage_sampler.cc',
  'job/summary/cpu_chart.cc', 'job/summary/cpu_history.cc', 'job/summary/host_labels.cc', 'job/summary/job_summary.cc',
  'job/summary/stay_bars.cc', 'job/history/stay_log.cc', 'job/summary/svg_text.cc', 'job/summary/timeline.cc',
  'job/summary/timeline_frame.cc',
  'links/control/job_inheritance.cc', 'links/control/starting_jobs.cc',
  'base/counters/job_identity.cc', 'base/counters/job_tally.cc', 'job/history/job_history.cc', 'job/history/job_record.cc', 'job/history/job_account.cc',
  'saving/file/file_digests.cc', 'saving/file/save_header.cc', 'saving/file/save_reader.cc', 'saving/file/save_writer.cc',
  'saving/file/saved_job.cc', 'saving/file/transfer_meter.cc',
  'saving/freeze/automatic_saves.cc', 'saving/freeze/job_freezer.cc', 'saving/freeze/process_dump.cc',
  'saving/file/tree_plan.cc',
  'saving/dump/descriptor_dump.cc', 'saving/dump/file_contents.cc', 'cli/saving/job_cut.cc', 'saving/dump/kernel_objects.cc', 'saving/dump/memory_dump.cc',
  'saving/dump/outside_holders.cc', 'saving/dump/process_census.cc', 'cli/saving/save_command.cc',
  'saving/restore/blank_process.cc', 'saving/restore/changed_files.cc', 'saving/restore/job_init.cc', 'saving/restore/job_proxy.cc',
  'saving/restore/made_objects.cc', 'saving/restore/memory_restore.cc', 'saving/restore/process_restore.cc', 'saving/restore/reopened_files.cc',
  'cli/saving/restore_command.cc', 'cli/saving/save_info.cc', 'saving/restore/tree_builder.cc',
  'job/loop/job.cc', 'job/loop/job_group.cc', 'job/loop/job_listens.cc', 'job/loop/supervise.cc',
  'links/ssh/ssh_command.cc', 'links/ssh/ssh_session.cc', 'links/ssh/tunnel.cc',
  'cli/members/cluster_admin.cc', 'cli/members/enrolment.cc', 'cli/service/installed_program.cc', 'cli/service/node_service.cc',
  'cli/service/node_restart.cc', 'cli/service/replaced_node.cc', 'cli/service/drain_watch.cc', 'cli/service/link_traffic.cc',
  'cli/members/member_change.cc', 'cli/service/node_change.cc', 'cli/service/node_drain.cc', 'cli/members/ssh_dialogue.cc',
  'cli/service/node_trial.cc', 'cli/service/spawn.cc', 'cli/members/ssh_enrolment.cc', 'cli/service/system_setup.cc', 'cli/service/systemd_unit.cc',
  'cli/mount/file_node.cc', 'cli/mount/file_operations.cc', 'cli/mount/inode_table.cc', 'cli/mount/mount_command.cc',
  'cli/mount/mounted_nodes.cc', 'cli/mount/name_operations.cc', 'cli/mount/mount_lease.cc', 'cli/mount/retried_calls.cc',
  'cli/run/attach.cc', 'cli/cluster/cluster_command.cc', 'cli/run/command.cc', 'cli/run/migrate.cc', 'cli/status/nodes_command.cc', 'cli/status/ps.cc',
  'cli/status/process_rows.cc', 'cli/status/protection_text.cc', 'cli/run/run.cc', 'cli/status/why_command.cc',
  'cli/status/background_command.cc', 'cli/main/completion.cc', 'cli/cluster/ctl_command.cc', 'cli/status/events_command.cc',
  'cli/run/library_requests.cc', 'cli/run/lock_command.cc', 'cli/doctor/policy_command.cc', 'cli/status/screen.cc',
  'cli/jobs/cancel_command.cc', 'cli/jobs/jobs_command.cc', 'cli/jobs/job_processes.cc', 'cli/jobs/job_views.cc', 'cli/jobs/running_jobs.cc',
  'cli/status/guests_command.cc', 'cli/cluster/logs_command.cc', 'cli/cluster/member_commands.cc', 'cli/cluster/order_main.cc', 'cli/cluster/stop_commands.cc',
  'cli/cluster/add_command.cc', 'cli/run/checkpoint_command.cc', 'cli/cluster/order_commands.cc', 'cli/status/top_command.cc', 'cli/status/top_view.cc']
# Each folder is compiled as one unit (docs/internals/architecture.md).
folders = {}
foreach source : supervisor_sources
  folder = source.underscorify()
  folders += {folder: folders.get(folder, '') + '#include "supervisor/@0@"\n'.format(source)}
endforeach
units = []
foreach folder, includes : folders
  units += configure_file(input: unity_template, output: 'all_' + folder + '.cc', configuration: {'includes': includes})
endforeach
supervisor_lib = static_library('supervisor', units, node_unit, version, 'process/parasite/blob.S', 'process/tripwires/checks.S', 'programs/wide/pinning.S',
  cpp_args: unity_arguments,
  cpp_pch: 'process/pch/common.h', include_directories: root_include, dependencies: [remote_dep, loader_dep, policy_dep, protocol_dep])
supervisor_dep = declare_dependency(link_with: supervisor_lib, dependencies: [remote_dep, loader_dep, policy_dep, protocol_dep])

omxsup_dependencies = [cli_dep, supervisor_dep, curses_dep, fuse_dep, remote_dep, loader_dep, policy_dep, protocol_dep]
omxsup = executable('omxsup',
  'cli/main/main.cc', 'cli/main/node_command.cc', 'cli/doctor/doctor.cc', 'cli/doctor/probe.cc', 'cli/doctor/probe_comforts.cc', 'cli/doctor/probe_library.cc', 'cli/doctor/probe_namespaces.cc', 'cli/doctor/probe_tracing.cc',
  dependencies: omxsup_dependencies, install: true)

subdir('library')
subdir('packaging')
