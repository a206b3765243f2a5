// What the publisher of a name has said last, for commands that ask about it.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "content/link.h"
#include "content/name_link.h"
#include "content/release_list.h"
#include "net/stepped_loop.h"
#include "node/name_client.h"

namespace p2p::cli {

// Nobody is asked for longer, while one tracker has answered.
inline constexpr Duration kOtherTrackers = std::chrono::seconds(2);

// `-`: from stdin, so that no list of processes shows it.
Result<NameLink> read_name_link(const std::string& argument);

struct LastWord {
  std::optional<NameWord> word;  // nothing: nobody knows of any
  ReleaseList releases;
  std::vector<HostReport> hosts;  // by their names
};

// The last word of a name in a file of this host, so that no older one counts later. Nothing: there
// is none, or of another name.
std::optional<NameWord> read_kept_word(const std::filesystem::path& file, const NameLink& link);
// Is there one of another name? One that is damaged is none.
bool keeps_another_name(const std::filesystem::path& file, const NameLink& link);
Status keep_word(const std::filesystem::path& file, const NameWord& word);

// For who goes on following the name, as a member where its link names members.
Result<net::NameClientConfig> follower_config(const NameLink& link, const std::string& cluster_key);

// Asks all trackers of the link, and the members that own the name, and waits for the first that
// knows. kUnreachable where none answers. `known`: from earlier. `hosts`: how those that follow
// stand, too.
Result<LastWord> last_word(net::SteppedLoop& loop, const NameLink& link,
                           const std::string& cluster_key, Duration patience,
                           std::optional<NameWord> known = {}, bool hosts = false);
// Tells all of them, and returns once they know: those that do not answer are warned of. An error
// where none has heard it.
Status say_word(net::SteppedLoop& loop, const NameLink& link, const std::string& cluster_key,
                const NameWord& word, Duration patience);

// Why no tracker or member tells anything; empty where one does.
std::string why_silent(const net::NameClient& client, const NameLink& link);

// The link of a release: trackers and members are those of the name.
Link link_of(const Release& release, const NameLink& name);
// As read_link(), but the link may be that of a name too: then it is that of the newest release, or
// of this number. `patience`: zero for ever. Errors: kUsage where there is no such release.
Result<Link> read_content_link(const std::string& argument, const std::string& cluster_key,
                               Duration patience, std::uint64_t number = 0);
// A warning where it has not been confirmed for long; empty where it has.
std::string stale_text(const std::string& name, const ReleaseList& releases);
std::int64_t seconds_since_1970();

}  // namespace p2p::cli
