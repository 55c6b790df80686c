c_warnings = ['-Wall', '-Wextra'] + (get_option('werror') ? ['-Werror'] : [])

# The pieces that run without a C library, inside guests. Each is made by one command of its own, apart from the
# project's options: sanitizers, coverage or another optimisation would break them.
freestanding = meson.get_compiler('c').cmd_array() + c_warnings + ['-std=c23', '-O2',
  '-ffreestanding', '-fno-stack-protector', '-mgeneral-regs-only', '-fcf-protection=none', '-nostdlib', '-s', '-Wl,--build-id=none',
  '-Wl,-z,noexecstack', '-Wl,-z,norelro']
freestanding_headers = files('stub/plan.h', 'stub/calls.h', 'stub/clock_page.h')

# At OMX_STUB_PLACE.
stub = custom_target('stub.elf', input: 'stub/stub.c', output: 'stub.elf', depend_files: freestanding_headers,
  command: freestanding + ['-fpie', '-static', '-no-pie', '-fno-asynchronous-unwind-tables',
    '-Wl,-Ttext-segment=0x3f0000', '-o', '@OUTPUT@', '@INPUT@'])

runner_script = files('stub/runner.ld')
runner = custom_target('runner.bin', input: 'stub/runner.c', output: 'runner.bin',
  depend_files: [freestanding_headers, runner_script],
  command: freestanding + ['-fpie', '-static', '-no-pie', '-fno-asynchronous-unwind-tables',
    '-Wl,-T,' + meson.current_source_dir() / 'stub/runner.ld', '-o', '@OUTPUT@', '@INPUT@'])

island_script = files('island/island.ld')
island = custom_target('island.bin', input: ['island/island.c', 'island/descriptors.c', 'island/entry.S'], output: 'island.bin',
  depend_files: [files('island/island.h', 'island/journal.h', 'island/call.h', 'stub/calls.h'), island_script],
  command: freestanding + ['-fno-pie', '-static', '-no-pie', '-fno-asynchronous-unwind-tables', '-mno-red-zone',
    '-fno-tree-loop-distribute-patterns', '-I' + meson.project_source_root(),
    '-Wl,-T,' + meson.current_source_dir() / 'island/island.ld', '-o', '@OUTPUT@', '@INPUT@'])

vdso_script = files('vdso/vdso.ld')
vdso = custom_target('vdso.so', input: 'vdso/vdso.S', output: 'vdso.so',
  depend_files: [vdso_script, 'vdso/clocks.S', 'vdso/clock_offsets.h', 'vdso/wait.S', 'vdso/wait_frame.h', 'vdso/rest_mark.h'],
  command: freestanding + ['-static', '-no-pie', '-Wl,-T,' + meson.current_source_dir() / 'vdso/vdso.ld', '-o', '@OUTPUT@', '@INPUT@'])

# It is preloaded into programs with musl or any glibc. Linking it with this machine's would bind it to that version.
wide = custom_target('wide.so', output: 'wide.so',
  input: ['wide/affinity.c', 'wide/counts.c', 'wide/loaded_code.c', 'wide/python.c', 'wide/settings.c'],
  depend_files: files('wide/library.h', 'wide/wide.h', 'wide/adapt_dask.py', 'wide/adapt_psutil.py', 'stub/calls.h'),
  command: meson.get_compiler('c').cmd_array() + c_warnings + ['-std=c23', '-O2',
    '-fPIC', '-shared', '-s', '-fvisibility=hidden', '-fno-stack-protector', '-Wl,-z,noseparate-code',
    '-nostdlib', '-Wl,-z,initfirst,-z,now', '-I' + meson.project_source_root(), '-o', '@OUTPUT@', '@INPUT@'])

# It is not linked with the C library, so that its symbols ask for no version of that.
ucx = custom_target('ucx_over_tcp.so', input: 'mpi/ucx_over_tcp.c', output: 'ucx_over_tcp.so',
  depend_files: files('mpi/ucx_over_tcp.h'),
  command: meson.get_compiler('c').cmd_array() + c_warnings + ['-std=c23', '-O2', '-U_FORTIFY_SOURCE', '-nostdlib',
    '-fPIC', '-shared', '-s', '-fvisibility=hidden', '-fno-stack-protector', '-Wl,-z,noseparate-code',
    '-I' + meson.project_source_root(), '-o', '@OUTPUT@', '@INPUT@'])

embed = executable('embed', 'embed.cc', native: true, build_by_default: false)
blobs = []
foreach name, object : {'stub_elf': stub, 'runner_code': runner, 'our_vdso': vdso, 'island_code': island,
                       'wide_library': wide, 'ucx_library': ucx}
  blobs += custom_target(name, input: object, output: name + '.cc', command: [embed, '@INPUT@', '@OUTPUT@', name])
endforeach

units = []
foreach name, paths : {
  'image': 'os image procfs',
  'dump': 'tracing pages vdso dump restore !vdso/leave_vdsos.cc',
}
  units += configure_file(output: 'all_' + name + '.cc', command: write_unit + ['loader'] + paths.split(), capture: true)
endforeach
# The file that is compiled alone has file-local names that would collide.
loader_lib = static_library('loader', units, 'vdso/leave_vdsos.cc', blobs, cpp_args: unity_arguments,
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [protocol_dep, digest_dep])
loader_dep = declare_dependency(link_with: loader_lib, dependencies: [protocol_dep])
