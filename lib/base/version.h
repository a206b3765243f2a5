// The version of the program, as --version and the metrics say it. That of the protocol is
// peer::kProtocolVersion. The changelog of the Debian package says both too.
#pragma once

namespace p2p {

inline constexpr char kProgramVersion[] = "0.10.0";
inline constexpr char kReleaseDate[] = "2027-01-10";

// The commit that was built: "abc1234", "abc1234-dirty", or "" if it is unknown. Defined in the
// library p2p_commit, which only the program links, so that a new commit relinks nothing else.
const char* program_commit();

}  // namespace p2p
