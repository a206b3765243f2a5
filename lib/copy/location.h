// Locates the source and the target of `p2p cp` across mounts and hosts, and checks whether they
// overlap. These functions block on the disk.
#pragma once

#include "copy/messages.h"

namespace p2p::copy {

std::string own_home();

// Replaces a leading "~" by the home folder. An empty path is the working folder.
std::filesystem::path expand_home(const std::string& path, const std::string& home = own_home());

// Sets the fields that say where a real path is.
Seeding locate(const std::filesystem::path& path, Seeding at = {});
// Sets Seeding::sample and Seeding::nested.
void sample_paths(const Manifest& content, Seeding& source);
// Sets all but the link and the address. `path` is a real path.
Seeding describe_source(const std::filesystem::path& path, const std::string& name,
                        const Manifest& content);

// How many of `paths` exist in the folder.
std::size_t count_in(const std::filesystem::path& folder, const std::vector<std::string>& paths);

// Refuses a target within the source, and to delete from a folder that has the source or a home:
// this user's, or `login_home`. `place` is the target as typed, and `seen_in` the folder in which
// the source has seen its Marker.
Status check_overlap(const FetchJob& job, const std::filesystem::path& place, const Seeding& target,
                     const std::string& login_home, const std::string& seen_in);

// Creates or removes an empty folder, and keeps its parent's mode and modification time. Returns 0
// or an error number.
int set_unnoticed_folder(const std::filesystem::path& path, bool is_present);
Status set_marker(const std::filesystem::path& folder, std::uint64_t id, bool is_present);
Marker find_marker(Marker marker);

}  // namespace p2p::copy
