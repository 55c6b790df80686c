c_warnings = ['-Wall', '-Wextra'] + (get_option('werror') ? ['-Werror'] : [])

# The pieces that run without a C library, inside guests. Each is made by one command of its own, apart from the
# project's options: sanitizers, coverage or another optimisation would break them.
freestanding = meson.get_compiler('c').cmd_array() + c_warnings + ['-std=c11', '-O2',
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
vdso = custom_target('vdso.so', input: ['vdso/vdso.c', 'vdso/note.S', 'vdso/wait.S'], output: 'vdso.so',
  depend_files: [freestanding_headers, vdso_script, 'vdso/wait_frame.h', 'vdso/rest_mark.h'],
  command: freestanding + ['-fPIC', '-shared', '-fvisibility=hidden', '-fasynchronous-unwind-tables',
    '-Wl,-soname,linux-vdso.so.1', '-Wl,-Bsymbolic', '-Wl,--hash-style=both', '-Wl,--eh-frame-hdr',
    '-Wl,-z,max-page-size=4096', '-Wl,-z,noseparate-code', '-Wl,-T,' + meson.current_source_dir() / 'vdso/vdso.ld',
    '-o', '@OUTPUT@', '@INPUT@'])

# It is preloaded into programs with musl or any glibc. Linking it with this machine's would bind it to that version.
wide = custom_target('wide.so', output: 'wide.so',
  input: ['wide/affinity.c', 'wide/counts.c', 'wide/hidden_function.c', 'wide/python.c', 'wide/settings.c'],
  depend_files: files('wide/library.h', 'wide/wide.h', 'wide/adapt_dask.py', 'wide/adapt_psutil.py', 'stub/calls.h'),
  command: meson.get_compiler('c').cmd_array() + c_warnings + ['-std=c11', '-O2',
    '-fPIC', '-shared', '-s', '-fvisibility=hidden', '-fno-stack-protector', '-Wl,-z,noseparate-code',
    '-nostdlib', '-Wl,-z,initfirst', '-I' + meson.project_source_root(), '-o', '@OUTPUT@', '@INPUT@'])

# It is not linked with the C library, so that its symbols ask for no version of that.
ucx = custom_target('ucx_over_tcp.so', input: 'mpi/ucx_over_tcp.c', output: 'ucx_over_tcp.so',
  depend_files: files('mpi/ucx_over_tcp.h'),
  command: meson.get_compiler('c').cmd_array() + c_warnings + ['-std=c11', '-O2', '-U_FORTIFY_SOURCE', '-nostdlib',
    '-fPIC', '-shared', '-s', '-fvisibility=hidden', '-fno-stack-protector', '-Wl,-z,noseparate-code',
    '-I' + meson.project_source_root(), '-o', '@OUTPUT@', '@INPUT@'])

embed = executable('embed', 'embed.cc', native: true, build_by_default: false)
blobs = []
foreach name, object : {'stub_elf': stub, 'runner_code': runner, 'our_vdso': vdso, 'island_code': island,
                       'wide_library': wide, 'ucx_library': ucx}
  blobs += custom_target(name, input: object, output: name + '.cc', command: [embed, '@INPUT@', '@OUTPUT@', name])
endforeach

loader_sources = [
  'os/address_gaps.cc', 'os/address_ranges.cc', 'os/cpu.cc', 'os/cpu_usage.cc', 'os/dynamic_names.cc',
  'os/automounts.cc', 'os/container_root.cc', 'os/local_files.cc', 'os/mount_kinds.cc', 'os/process_locks.cc',
  'os/memory_left.cc', 'os/scheduling.cc', 'os/task_stat.cc', 'os/task_status.cc', 'os/vdso_symbols.cc',
  'image/cpu_timers.cc', 'image/image.cc', 'image/remote_regions.cc', 'image/image_check.cc', 'image/protection_keys.cc', 'image/thread_state.cc',
  'image/cpu_needs.cc', 'image/hard_limits.cc', 'image/region_calls.cc', 'image/signal_vectors.cc', 'image/vector_state.cc',
  'procfs/core_limit.cc', 'procfs/mapped_file_id.cc', 'procfs/maps.cc', 'procfs/proc_files.cc', 'procfs/warm_up.cc',
  'tracing/asleep.cc', 'tracing/breakpoint.cc', 'tracing/call_injector.cc',
  'tracing/next_stop.cc', 'tracing/resumed_call.cc', 'tracing/tracee.cc',
  'pages/checkpoint_digests.cc', 'pages/family.cc', 'pages/staged_digests.cc', 'pages/staging.cc', 'pages/write_tracker.cc',
  'pages/kept_pages.cc', 'pages/page_digests.cc', 'pages/page_source.cc', 'pages/precopy.cc', 'pages/room_filler.cc',
  'pages/send_pages.cc', 'pages/shared_parts.cc',
  'vdso/leave_vdsos.cc', 'vdso/node_vdso.cc', 'vdso/our_vdso.cc', 'vdso/rest_call.cc', 'vdso/vdso_detours.cc',
  'dump/capture.cc', 'dump/handler_frames.cc',
  'dump/common_files.cc', 'dump/guest_capture.cc', 'dump/held_files.cc', 'dump/home_capture.cc',
  'dump/mapped_files.cc', 'dump/mapping_locks.cc', 'dump/original_files.cc', 'dump/own_pages.cc', 'dump/proc_view.cc',
  'restore/island_file.cc', 'restore/plan_writer.cc', 'restore/restore.cc', 'restore/signal_frame.cc',
]
# Each folder is compiled as one unit (docs/internals/architecture.md).
folders = {}
foreach source : loader_sources
  folder = source.split('/')[0]
  folders += {folder: folders.get(folder, '') + '#include "loader/@0@"\n'.format(source)}
endforeach
units = []
foreach folder, includes : folders
  units += configure_file(input: unity_template, output: 'all_' + folder + '.cc', configuration: {'includes': includes})
endforeach
loader_lib = static_library('loader', units, blobs, cpp_args: unity_arguments,
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [protocol_dep, digest_dep])
loader_dep = declare_dependency(link_with: loader_lib, dependencies: [protocol_dep])
