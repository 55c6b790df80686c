# omxsup with hold points: the product's own objects, with an observer of their events and wrappers around their waits.
wrapped = ['wait4', 'waitpid', 'waitid', 'ptrace', 'syscall', 'unshare', 'clock_gettime',
  '_ZN3omx4Loop4makeENS_8LoopKindE', '_ZN3omx19exposure_thresholdsEv']
omxsup_with_holds = executable('omxsup', 'held_thread.cc', 'hold_points.cc', 'large_node.cc', 'test_channel.cc',
  'early_warnings.cc', 'wrappers.cc',
  objects: omxsup.extract_all_objects(recursive: false), dependencies: omxsup_dependencies,
  link_args: '-Wl,--wrap=' + ',--wrap='.join(wrapped))
