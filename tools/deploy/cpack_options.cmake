# The options of each package format. cpack reads this file once for each, so the version is that of the last build
# and not of the last configuration.
set(deploy "${CMAKE_CURRENT_LIST_DIR}")
include("${deploy}/../../cmake/package_version.cmake")
if(CPACK_P2P_STATIC_FAILURES)
  message(FATAL_ERROR "A package must run on other hosts, but these libraries could not be linked statically: "
                      "${CPACK_P2P_STATIC_FAILURES}. Build it on Debian 12, or fix the errors in "
                      "${CPACK_P2P_BUILD}/CMakeFiles/static_linking/*.log and configure again.")
endif()
p2p_package_version(version "${CPACK_PACKAGE_VERSION}" "${CPACK_P2P_BUILD}")

if(CPACK_P2P_OTHER)
  set(CPACK_PRE_BUILD_SCRIPTS "${deploy}/other_binary.cmake")
endif()

if(CPACK_GENERATOR STREQUAL "DEB")
  set(CPACK_DEBIAN_PACKAGE_VERSION "${version}")
  set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
  set(CPACK_DEBIAN_PACKAGE_SECTION net)
  set(CPACK_DEBIAN_PACKAGE_DEPENDS "adduser, init-system-helpers (>= 1.54~)") # for the maintainer scripts
  if(CPACK_P2P_IS_CROSS OR CPACK_P2P_OTHER OR CPACK_P2P_GLIBC_SYSROOT)
    # dpkg-shlibdeps knows only the libraries that are installed on this machine, and would demand their glibc.
    string(REPLACE aarch64 arm64 CPACK_DEBIAN_PACKAGE_ARCHITECTURE "${CPACK_P2P_PROCESSOR}")
    string(REPLACE x86_64 amd64 CPACK_DEBIAN_PACKAGE_ARCHITECTURE "${CPACK_DEBIAN_PACKAGE_ARCHITECTURE}")
    execute_process(COMMAND readelf --version-info "${CPACK_P2P_BUILD}/bin/p2p" OUTPUT_VARIABLE glibc COMMAND_ERROR_IS_FATAL ANY)
    string(REGEX MATCHALL "GLIBC_[0-9.]+" glibc "${glibc}")
    list(SORT glibc COMPARE NATURAL)
    list(GET glibc -1 glibc)
    string(REPLACE "GLIBC_" "" glibc "${glibc}")
    string(APPEND CPACK_DEBIAN_PACKAGE_DEPENDS ", libc6 (>= ${glibc})")
  else()
    set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
  endif()
  # The t64 names are those of Debian 13 and Ubuntu 24.04.
  set(CPACK_DEBIAN_PACKAGE_RECOMMENDS "libcurl4t64 | libcurl4 | libcurl3t64-gnutls | libcurl3-gnutls, ca-certificates, libgcrypt20")
  set(CPACK_DEBIAN_PACKAGE_SUGGESTS fuse3)
  set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
  set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA preinst postinst prerm postrm conffiles)
  list(TRANSFORM CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA PREPEND "${deploy}/debian/")

elseif(CPACK_GENERATOR STREQUAL "RPM")
  set(CPACK_RPM_PACKAGE_VERSION "${version}")
  set(CPACK_RPM_FILE_NAME RPM-DEFAULT)
  set(CPACK_RPM_PACKAGE_ARCHITECTURE "${CPACK_P2P_PROCESSOR}")
  set(CPACK_RPM_PACKAGE_DESCRIPTION "${CPACK_PACKAGE_DESCRIPTION}")
  set(CPACK_RPM_PACKAGE_LICENSE "none chosen")
  set(CPACK_RPM_PACKAGE_GROUP Unspecified)
  set(CPACK_RPM_PACKAGE_VENDOR "p2p maintainers")
  set(CPACK_PACKAGE_RELOCATABLE OFF)
  set(CPACK_RPM_PACKAGE_REQUIRES_PRE shadow-utils)
  set(CPACK_RPM_PRE_INSTALL_SCRIPT_FILE "${CPACK_P2P_RPM_PRE}")
  set(CPACK_RPM_PRE_UNINSTALL_SCRIPT_FILE "${deploy}/rpm/preun")
  set(CPACK_RPM_POST_UNINSTALL_SCRIPT_FILE "${deploy}/rpm/postun")
  set(CPACK_RPM_POST_TRANS_SCRIPT_FILE "${deploy}/rpm/posttrans")
  list(APPEND CPACK_PRE_BUILD_SCRIPTS "${deploy}/rpm/layout.cmake")
  set(CPACK_RPM_SPEC_INSTALL_POST "%{nil}") # the files are already stripped and compressed
  # libcurl is named by its soname, which libcurl-minimal provides too.
  set(CPACK_RPM_SPEC_MORE_DEFINE "%define _build_id_links none
%define __requires_exclude_from ^/usr/bin/p2p-
%define _binary_payload w9.zstdio
Recommends: libcurl.so.4()(64bit), ca-certificates, libgcrypt
Suggests: fuse3, fuse3-libs")
  set(CPACK_RPM_USER_FILELIST "%config(noreplace) /etc/p2p/agent.toml" "%config(noreplace) /etc/p2p/tracker.toml"
                              "%license /usr/share/doc/p2p/copyright")
  # Other packages own these folders.
  set(CPACK_RPM_EXCLUDE_FROM_AUTO_FILELIST_ADDITION
      /usr/lib/systemd /usr/lib/systemd/system /usr/share/man /usr/share/man/man1
      /usr/share/bash-completion /usr/share/bash-completion/completions
      /usr/share/fish /usr/share/fish/vendor_completions.d /usr/share/zsh /usr/share/zsh/site-functions)

elseif(CPACK_GENERATOR STREQUAL "External") # the tarball
  set(CPACK_INSTALL_PREFIX /usr/local)
  set(CPACK_PACKAGE_FILE_NAME "p2p-${version}-linux-${CPACK_P2P_PROCESSOR}")
  set(CPACK_EXTERNAL_ENABLE_STAGING ON)
  set(CPACK_EXTERNAL_PACKAGE_SCRIPT "${deploy}/tarball.cmake")
endif()
