# The pieces that run without a C library, inside guests. Each is made by one command of its own, apart from the
# project's options: sanitizers, coverage or another optimisation would break them.
freestanding = meson.get_compiler('c').cmd_array() + ['-std=c11', '-Wall', '-Wextra', '-Werror', '-O2',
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
island = custom_target('island.bin', input: ['island/island.c', 'island/entry.S'], output: 'island.bin',
  depend_files: [files('island/island.h'), island_script],
  command: freestanding + ['-fno-pie', '-static', '-no-pie', '-fno-asynchronous-unwind-tables', '-mno-red-zone',
    '-fno-tree-loop-distribute-patterns', '-I' + meson.project_source_root(),
    '-Wl,-T,' + meson.current_source_dir() / 'island/island.ld', '-o', '@OUTPUT@', '@INPUT@'])

vdso_script = files('vdso/vdso.ld')
vdso = custom_target('vdso.so', input: ['vdso/vdso.c', 'vdso/note.S'], output: 'vdso.so',
  depend_files: [freestanding_headers, vdso_script],
  command: freestanding + ['-fPIC', '-shared', '-fvisibility=hidden', '-fasynchronous-unwind-tables',
    '-Wl,-soname,linux-vdso.so.1', '-Wl,-Bsymbolic', '-Wl,--hash-style=both', '-Wl,--eh-frame-hdr',
    '-Wl,-z,max-page-size=4096', '-Wl,-z,noseparate-code', '-Wl,-T,' + meson.current_source_dir() / 'vdso/vdso.ld',
    '-o', '@OUTPUT@', '@INPUT@'])

embed = executable('embed', 'embed.cc', native: true, build_by_default: false)
blobs = []
foreach name, object : {'stub_elf': stub, 'runner_code': runner, 'our_vdso': vdso, 'island_code': island}
  blobs += custom_target(name, input: object, output: name + '.cc', command: [embed, '@INPUT@', '@OUTPUT@', name])
endforeach

loader_lib = static_library('loader', blobs,
  # images
  'image.cc', 'image_check.cc', 'maps.cc', 'proc_files.cc', 'dynamic_names.cc', 'resumed_call.cc', 'task_stat.cc', 'task_status.cc', 'warm_up.cc',
  'mapped_files.cc', 'own_pages.cc',
  'capture.cc', 'guest_capture.cc', 'home_capture.cc', 'common_files.cc', 'core_limit.cc', 'cpu_timers.cc', 'our_vdso.cc',
  'vdso_detours.cc', 'page_digests.cc', 'page_source.cc', 'precopy.cc', 'send_pages.cc', 'proc_view.cc', 'thread_state.cc',
  'cpu_usage.cc', 'vector_state.cc',
  'address_ranges.cc', 'kept_pages.cc', 'room_filler.cc', 'memory_left.cc',
  'leave_vdsos.cc', 'protection_keys.cc', 'next_stop.cc', 'shared_parts.cc',
  # restoring
  'address_gaps.cc', 'node_vdso.cc', 'plan_writer.cc', 'restore.cc', 'island_file.cc', 'signal_frame.cc',
  'vdso_symbols.cc',
  # what a node keeps and shows
  'big_page_files.cc', 'cache_client.cc', 'cache_socket.cc', 'cpu.cc', 'scheduling.cc', 'file_cache.cc',
  'new_contents.cc',
  cpp_pch: 'pch/common.h', include_directories: root_include, dependencies: [protocol_dep, hash_dep, digest_dep])
loader_dep = declare_dependency(link_with: loader_lib, dependencies: [protocol_dep, hash_dep])
