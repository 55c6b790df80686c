"""The cases that start without keys, by the name of their file or their own. In all others the user is a member."""

BY_REASON = {
    "They found clusters themselves, and need users who are no members.": """
        fair_shares member_names one_seat second_users secure_links served_home slips system_service whole_cluster""",
    "They read or write the frames of a link.": """
        exactly_once steps versions wire a_node_that_is_slow_to_answer_is_reconnected
        next_node_that_fails_at_any_step the_options_of_a_job_follow_its_processes""",
    "Its node has no network, and so listens on a Unix socket.": """
        memory_goes_by_home_where_nodes_do_not_reach_each_other""",
    "They test what a user without a cluster or $XDG_CONFIG_HOME gets.": """
        interface_of_node interface_of_where_a_job_runs interface_of_the_policy_file interface_between_users
        the_library_steers_from_inside_a_guest every_path_in_a_policy_takes_a_tilde""",
    "They need jobs that name their user, which a member's do not.": """
        a_node_reloads_its_rules_and_loses_no_guest ctl_blocks_expels_and_brings
        rules_for_users_ask_the_name_service_and_refuse_in_doubt""",
    "Home gives up a dead Unix socket at once, but waits for a port on loopback, which may be a tunnel's.": """
        node_killed_in_the_middle a_node_that_fails_takes_only_its_own_processes next_node_that_dies_at_any_moment
        node_that_dies_while_somebody_leaves""",
    "They test whom a node without keys admits, and how such nodes find each other.": """
        membership node_guards listening_beyond_loopback_needs_a_word""",
}
NAMES = {name for names in BY_REASON.values() for name in names.split()}
