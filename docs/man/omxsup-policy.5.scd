omxsup-policy(5)

# NAME

omxsup-policy - rules for processes and nodes of omxsup

# SYNOPSIS

_/etc/omxsup/policy.toml_++
_/etc/omxsup/policy.d/USER.toml_++
_~/.config/omxsup/policy.toml_

# DESCRIPTION

The files are TOML. The second continues the first. The third is the user's, and
can narrow what the others allow but not widen it.

Each *[[program]]* table is a rule for the programs that it matches. Denials and
limits of all matching rules add up, and of any other key the last one counts.
The *[node]* table has the rules and options of *omxsup node*, which reads them
again on SIGHUP.

*omxsup policy check* finds mistakes. While a file has one, running jobs and nodes
keep their last good policy, and new jobs stay at home. If that file mentions
*deny-paths* or *deny-calls*, new jobs do not start.

*deny-paths* and *deny-calls* also hold for a job that stays at home. They are no
complete sandbox. _docs/reference/policy.md_ in _share/doc/omxsup_ says what they do not
protect against.

Users and groups that are not in _/etc/passwd_ or _/etc/group_ are looked up with
*getent*(1). A node refuses a uid without a name if a name in *deny* may mean it.

# KEYS

@KEYS@

# SEE ALSO

*omxsup*(1), *landlock*(7)
