share = get_option('datadir')
paths = {'omxsup': get_option('prefix') / get_option('bindir') / 'omxsup'}

install_data('completion.bash', rename: 'omxsup', install_dir: share / 'bash-completion/completions')
install_data('completion.zsh', rename: '_omxsup', install_dir: share / 'zsh/site-functions')
install_data('completion.fish', rename: 'omxsup.fish', install_dir: share / 'fish/vendor_completions.d')

# Every systemd unit is made from node.service.in, also those that `omxsup cluster init` writes. These have the same names
# as the two installed ones, and take precedence.
node = '"@0@" node'.format(paths['omxsup'])
configure_file(input: 'node.service.in', output: 'omxsup.service', install_dir: 'lib/systemd/system',
  configuration: {'command': node + ' --log --system', 'conditions': '', 'settings': 'User=omxsup\nLogsDirectory=omxsup\n',
    'target': 'multi-user'})
configure_file(input: 'node.service.in', output: 'omxsup-cluster.service', install_dir: 'lib/systemd/user',
  configuration: {'command': node + ' --log', 'conditions': '', 'settings': '', 'target': 'default'})
configure_file(input: 'node.service.in', output: 'omxsup-node.service', install_dir: share / 'doc/omxsup/examples',
  configuration: {'command': 'omxsup node --listen 127.0.0.1:7117', 'conditions': '', 'settings': '', 'target': 'default'})
# Not in /etc/apparmor.d, because AppArmor 3 cannot parse it.
configure_file(input: 'apparmor.in', output: 'omxsup', configuration: paths, install_dir: share / 'omxsup/apparmor')

top = meson.project_source_root()
pages = []
foreach page : ['omxsup.1', 'libomxsup.3', 'omxsup-policy.5']
  pages += custom_target(page, input: top / 'docs/man' / page + '.scd', output: page, capture: true,
    command: [find_program('python3'), files('manual_page.py'), omxsup, '@INPUT@'],
    install: true, install_dir: get_option('mandir') / 'man' + page.split('.')[1])
endforeach
alias_target('product', omxsup, libomxsup.get_shared_lib(), libomxsup.get_static_lib(), pages)
install_data(top / 'README.md', install_dir: share / 'doc/omxsup')
install_subdir(top / 'docs', exclude_directories: 'man', install_dir: share / 'doc/omxsup')
install_subdir(top / 'examples', install_dir: share / 'doc/omxsup')
