# Every guest is one file. All but a few (which need somebody outside) are run in all ways by tests/run.
needs_outsiders = ['asks_about_its_cpu', 'executes_when_it_is_traced', 'in_a_container', 'outsider', 'simulates',
  'pins_to_each_cpu', 'tells_what_is_there', 'unwinds_from_clocks', 'uses_served_files', 'writes_a_chain']
guest_sources = run_command('sh', '-c', 'cd "$0" && ls -1 *.c', meson.current_source_dir(), check: true).stdout().split()
# They do wrong things on purpose, of which the compiler would warn.
wrong_on_purpose = ['-Wno-unused-result', '-Wno-stringop-truncation', '-Wno-format-truncation', '-Wno-stringop-overread',
  '-Wno-stringop-overflow', '-Wno-cast-function-type', '-Wno-infinite-recursion', '-Wno-return-type', '-Wno-array-bounds',
  '-Wno-unused-but-set-variable']
libm = meson.get_compiler('c').find_library('m')
# Debian 12's Meson rejects a version of OpenMP that it does not know, such as that of GCC 16.
openmp = declare_dependency(compile_args: '-fopenmp', link_args: '-fopenmp')
guests = {}
foreach source : guest_sources
  name = source.split('.')[0]
  guests += {name: executable(name, source, dependencies: [threads_dep, libm] + (name == 'simulates' ? [openmp] : []),
    export_dynamic: name == 'does_as_libuv_does', c_args: ['-O1'] + wrong_on_purpose, override_options: ['warning_level=2', 'b_sanitize=none'])}
endforeach
