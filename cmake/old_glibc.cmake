# Lets the binary of Debian 12 run with an older glibc: 2.34, or with P2P_GLIBC_SYSROOT 2.28. glibc itself must stay
# a shared library, since a static one crashes in dlopen().
add_library(glibc_compat OBJECT cmake/glibc_compat.c)
target_link_libraries(p2p PRIVATE glibc_compat)
if(P2P_GLIBC_SYSROOT)
  target_sources(glibc_compat PRIVATE cmake/glibc_2_28.c)
  # With --sysroot alone, the compiler still prefers the start files and the libc of its own system.
  target_link_options(p2p PRIVATE --sysroot=${P2P_GLIBC_SYSROOT} -B${P2P_GLIBC_SYSROOT}/usr/lib64 -L${P2P_GLIBC_SYSROOT}/usr/lib64
                      -Wl,-rpath-link,${P2P_GLIBC_SYSROOT}/lib64 -pthread -Wl,--wrap=_ZNSt18condition_variableC1Ev)
endif()
