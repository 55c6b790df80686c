# Which tests are too slow to run in full in ./dev test, and which of them mostly wait. tests/README.md has the rules.
add_test_setup('test', is_default: true, exclude_suites: ['soak'])
add_test_setup('soak')

# One run uses more than 0.2 s of CPU.
busy_guests = '''
  advises_on_memory attaches_all_the_time big_files_and_threads busy_ones_end_at_any_moment changes_all_its_memory
  closes_before_it_says_so comes_home_with_cpu_timers comes_home_with_its_time counts_its_cpu_time cpu_clocks cpu_limit
  cpu_timers dies_while_it_executes executes_while_it_comes_home hot_calls hot_calls_and_signals hot_sockets
  interrupted_while_it_reads_clocks is_killed_while_it_forks_and_waits joins_and_splits_mappings keeps_its_locks
  leaves_cores long_streams many_calls many_names much_memory_is_killed_at_any_moment queued_signals_keep_their_order
  reads_devices_without_end reads_here_and_there reserves_much_and_shares_a_file stopped_while_it_executes
  stopped_while_it_forks threads_fork_while_it_arrives timers_without_pause traces_beside_who_waits
  transfers_all_at_once unblocked_signals_come_at_once uses_descriptors_at_random uses_files_at_random
  uses_memory_at_random uses_processes_at_random uses_signals_at_random walks_while_it_changes
  writes_while_a_timer_rings
'''.split()

# One run sleeps for about a second or more.
waiting_guests = '''
  alarms_end_reads alarms_while_it_waits changes_little_of_its_memory comes_home_asleep comes_home_with_signals
  does_much_without_waiting is_killed_at_any_moment lists_again opens_again reads_on_in_known_files time_outs
  time_outs_of_sockets timers waits_end_with_their_child waits_until
'''.split()

# Cases that take more than five seconds and do the same for root and for an ordinary user.
busy_cases = '''
  a_mapped_file_may_be_bigger_than_the_nodes_room a_storm_of_threads a_supervisor_with_few_descriptors
  a_thousand_children_at_once all_travels_where_who_kept_it_is_gone_or_does_not_answer
  attached_over_a_network_that_breaks attached_while_its_threads_execute interrupted_while_it_executes_programs
  interrupted_while_it_starts killed_while_its_family_leaves let_go_in_the_midst_of_leaving
  let_go_while_it_makes_a_thread moved_hundreds_of_times names_changed_by_others next_node_that_dies_at_any_moment
  node_that_dies_while_somebody_leaves only_what_has_changed_travels_back_to_a_former_node
  only_what_has_changed_travels_between_home_and_a_node programs_that_look_for_leaks
  shared_memory_is_ahead_of_messages_without_inotify ten_thousand_forks_in_a_row
'''.split()

# Cases that spend nearly all of their time waiting for a time-out.
waiting_cases = '''
  many_daemons_join_by_one_address_and_heal_a_partition node_that_asks_for_too_much person_is_told_of_a_broken_link process_that_is_stopped_in_a_sleep_travels
'''.split()

# Cases that measure the load of the machine. They run after all others, one at a time, and as nobody.
alone_cases = '''
  a_node_that_restarts_is_used_again a_process_that_does_io_stays_at_home_or_returns attach_pin_and_balance
  eight_processes_spread_and_stay guests_yield_to_a_nodes_own_users_and_return jobs_outlive_their_daemon_and_a_dead_node
  processes_that_share_memory_move_as_one the_demo_shows_a_job_spread
'''.split()

# Likewise, but they take so long that only the soak runs them.
long_alone_cases = '''
  a_process_that_came_home_for_a_call_leaves_again a_python_sweep_uses_both_hosts ffmpeg_encodes_use_both_hosts
  an_r_sweep_uses_both_hosts xz_under_xargs_uses_both_hosts
'''.split()
