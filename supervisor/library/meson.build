libomxsup = both_libraries('omxsup', 'omxsup.c', 'request.c', version: '0.2.0', soversion: '0',
  link_args: ['-Wl,-z,relro,-z,now'], pic: true, install: true)
install_headers('omxsup.h')
import('pkgconfig').generate(libomxsup, description: 'See and steer where processes run under omxsup')
