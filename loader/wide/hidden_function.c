// Finds the functions that this library stands in front of.
#include "loader/wide/library.h"

#include <dlfcn.h>

// Before glibc 2.34 these are in libdl, which a program need not have. There libc has the function behind dlvsym.
#pragma weak dladdr
#pragma weak dlclose
#pragma weak dlopen
#pragma weak dlsym
#pragma weak dlvsym
__attribute__((weak)) void* old_dlvsym(void* scope, const char* name, const char* version,
                                       void* from) __asm__("_dl_vsym");

// glibc exports its sysconf under this name too, which is safe to call from malloc. musl does not.
__attribute__((weak)) long glibc_sysconf(int name) __asm__("__sysconf");

long real_sysconf(int name) {
    long (*real)(int) = glibc_sysconf ? glibc_sysconf : (long (*)(int))dlsym(RTLD_NEXT, "sysconf");
    return real(name);
}

void* hidden_function(const char* name, const char* version, void* caller) {
    if (!dlsym) return old_dlvsym && version ? old_dlvsym(RTLD_NEXT, name, version, &settings) : NULL;
    void* found = version && dlvsym ? dlvsym(RTLD_NEXT, name, version) : dlsym(RTLD_NEXT, name);
    Dl_info about;
    if (found || !dladdr(caller, &about)) return found;
    // A plug-in may have libraries that only it can see.
    void* plug_in = dlopen(about.dli_fname, RTLD_LAZY | RTLD_NOLOAD);
    if (!plug_in) return NULL;
    found = dlsym(plug_in, name);
    dlclose(plug_in);
    return found;
}
