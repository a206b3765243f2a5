# What is installed, and the Debian package of it: `./dev deb`, or cpack -G DEB. With --prefix DIR all of it
# lies below DIR, and runs from there; with /usr the configuration and the services are where Debian wants them.

install(TARGETS p2p RUNTIME DESTINATION bin)
install(CODE "set(P2P_BINARY \"$<TARGET_FILE:p2p>\")\nset(P2P_DEPLOY \"${CMAKE_CURRENT_SOURCE_DIR}\")")
install(CODE "set(P2P_BUILD \"${CMAKE_BINARY_DIR}\")\nset(P2P_VERSION ${PROJECT_VERSION})")
install(SCRIPT install_generated.cmake)
install(SCRIPT install_services.cmake)
# For whoever deploys from an installed package.
install(PROGRAMS deploy.sh follow.sh install.sh release.sh DESTINATION share/p2p/deploy)
install(DIRECTORY ansible kubernetes DESTINATION share/p2p/deploy)

set(CPACK_GENERATOR DEB)
set(CPACK_SET_DESTDIR ON) # some places are absolute
set(CPACK_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_PACKAGE_NAME p2p)
set(CPACK_P2P_BUILD ${CMAKE_BINARY_DIR})
set(CPACK_PROJECT_CONFIG_FILE ${CMAKE_CURRENT_SOURCE_DIR}/cpack_version.cmake)
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "distribute files and folders from peer to peer")
set(CPACK_PACKAGE_DESCRIPTION
    "Copies a file or a folder from one host to many, as fast as the hosts' own
links allow: everyone who fetches passes on what they already have. Every byte
is encrypted on its way, and checked against its hash before it is kept.
.
With services for an agent, which keeps contents for its host, and for a
tracker, which tells peers of each other. Neither is enabled on installation.")
set(CPACK_PACKAGE_CONTACT "p2p maintainers <maintainers@p2p.example>")
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION net)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
# adduser and deb-systemd-invoke are what the scripts call.
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS "libcurl4") # what reads from registries and web servers
set(CPACK_DEBIAN_PACKAGE_SUGGESTS "fuse3") # what `p2p mount` needs
set(CPACK_DEBIAN_PACKAGE_DEPENDS "adduser, init-system-helpers (>= 1.54~)")
set(CPACK_DEBIAN_COMPRESSION_TYPE xz)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA)
foreach(script postinst prerm postrm conffiles)
  list(APPEND CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA ${CMAKE_CURRENT_SOURCE_DIR}/debian/${script})
endforeach()
include(CPack)
