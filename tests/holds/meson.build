# omxsup with hold points: the product's own objects, with an observer of their events and wrappers around their waits.
wrapped = ['wait4', 'waitpid', 'waitid', 'ptrace', 'syscall', 'unshare', 'close_range', 'clock_gettime',
  '_ZN3omx4Loop4makeENS_8LoopKindE', '_ZN3omx19exposure_thresholdsEv',
  '_ZN3omx9LoadMeter7measureERKSt6vectorINS_7HomePidESaIS2_EEd']
holds = configure_file(output: 'all_holds.cc', command: write_unit + ['tests', 'holds'], capture: true)
omxsup_with_holds = executable('omxsup', holds, cpp_args: unity_arguments,
  objects: omxsup.extract_all_objects(recursive: false), dependencies: supervisor_dep,
  link_args: '-Wl,--wrap=' + ',--wrap='.join(wrapped))
