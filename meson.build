project('omxsup', 'cpp', 'c',
  version: '0.5.0', license: 'GPL-2.0-or-later', meson_version: '>=1.0',
  default_options: ['warning_level=3', 'optimization=2', 'debug=false', 'b_ndebug=false', 'b_staticpic=false', 'strip=true'])

if host_machine.cpu_family() != 'x86_64' or host_machine.system() != 'linux'
  error('omxsup runs on x86-64 Linux only: it forwards that kernel interface and no other')
endif

# Debian 12's Meson has no names for these two standards.
add_project_arguments('-std=gnu23', language: 'c')
add_project_arguments('-std=c++23', '-Wshadow', '-Wno-missing-field-initializers', language: 'cpp')
# Line tables are enough for backtraces and addr2line. -Ddebug=true adds variables and types, and compiles more slowly.
if not get_option('debug')
  add_project_arguments('-g1', language: ['c', 'cpp'])
endif
# Below -O2, g++ cannot follow xxHash's demands to inline. Without them a digest takes a quarter longer.
if get_option('optimization') in ['g', '1']
  add_project_arguments('-DXXH_NO_INLINE_HINTS=1', language: 'cpp')
endif
cxx = meson.get_compiler('cpp')
if cxx.get_id() == 'gcc' and cxx.version().version_compare('<16')
  error('omxsup needs GCC 16 or newer: ./dev build gets one in a private Debian root')
endif
# Without this, an object's dependencies omit its precompiled headers, and ccache's depend mode returns outdated objects.
add_project_arguments(cxx.get_supported_arguments('-fpch-deps'), language: 'cpp')
root_include = include_directories('.')

# omxsup is one file that needs no library: it runs on any machine, and a short command isn't half over before it begins.
# At a fixed address, as relocating tables means copying their pages.
fmt_dep = declare_dependency()      # headers; protocol/base/fmt_library.cc has the rest
# That file knows the internals of fmt 9 and 10. Later releases are compiled into each unit, which takes longer.
if dependency('fmt', version: '>=9').version().version_compare('>=11')
  fmt_dep = declare_dependency(compile_args: '-DFMT_HEADER_ONLY')
endif
seccomp_dep = dependency('libseccomp', static: true)
uring_dep = dependency('liburing', static: true)
json_dep = dependency('jansson', version: '>=2.14', static: true)
tls_dep = [dependency('libssl', static: true), dependency('libcrypto', static: true),
           declare_dependency(link_args: '-Wl,--wrap=dlopen,--wrap=gethostbyname,--wrap=getaddrinfo')]  # see keys.cc
lz4_dep = dependency('liblz4', static: true)
digest_dep = dependency('libxxhash').partial_dependency(includes: true)      # all of it is in its header
sanitized = get_option('b_sanitize') != 'none'
add_project_link_arguments(sanitized ? [] : ['-static'], '-no-pie', language: 'cpp')
# A static program registers its unwind tables, and its first exception then sorts them for 10 ms. These options make the
# weak symbols for that null, and the unwinder uses the linker's sorted table instead.
if not sanitized
  add_project_link_arguments('-Wl,--eh-frame-hdr,--wrap=__register_frame_info,--wrap=__deregister_frame_info',
    '-Wl,--defsym=__wrap___register_frame_info=0,--defsym=__wrap___deregister_frame_info=0', language: 'cpp')
endif
curses_dep = dependency('ncursesw', static: true).partial_dependency(link_args: true, links: true)
fuse_dep = dependency('fuse3', version: '>=3.14', static: true).partial_dependency(link_args: true, links: true)
cli11_dep = dependency('CLI11')
toml_dep = dependency('tomlplusplus').partial_dependency(includes: true)     # all of it is in its header
doctest_dep = declare_dependency()     # one header; Debian's package tells CMake only where it is
if not meson.get_compiler('cpp').has_header('doctest/doctest.h')
  error('doctest/doctest.h is missing: ./dev build installs what is needed')
endif
threads_dep = dependency('threads')

# A group of folders is compiled as one unit (docs/internals/architecture.md#the-build).
write_unit = [find_program('protocol/pch/write-unit'), meson.project_source_root()]
# g++ takes every included file for a header, in which a member of a file-local type would be a mistake.
# Its garbage collector first runs at 800 MB, and then often enough to keep the largest unit below 1.5 GiB.
unity_arguments = cxx.get_id() != 'gcc' ? [] : ['-Wno-subobject-linkage', '--param=ggc-min-heapsize=800000',
  '--param=ggc-min-expand=30']
# These steps of -O2 take a sixth of the compiler's time, and gain nothing in a program that mostly makes system calls.
unity_arguments += cxx.get_id() != 'gcc' ? [] : ['-fno-inline-functions', '-fno-ipa-cp', '-fno-ipa-icf',
  '-fno-ipa-modref', '-fno-ipa-sra', '-fno-tree-pre', '-fno-gcse', '-fno-rerun-cse-after-loop', '-fno-schedule-insns2']
# The program is linked at a fixed address.
unity_arguments += '-fno-pie'

subdir('protocol')     # table, frames, link: depends on nothing of ours
subdir('loader')       # images: depends on protocol
subdir('policy')       # decisions as a pure library: depends on protocol
subdir('remote')       # the node: depends on protocol, loader, policy
subdir('supervisor')   # home and the command line: depends on all of them
subdir('tests')
