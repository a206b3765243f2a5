# Read by cpack itself, so that the version is that of the last build and not of the last configuration.
include("${CMAKE_CURRENT_LIST_DIR}/../../cmake/package_version.cmake")
p2p_package_version(CPACK_DEBIAN_PACKAGE_VERSION "${CPACK_PACKAGE_VERSION}" "${CPACK_P2P_BUILD}")
