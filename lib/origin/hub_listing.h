// The hf:// URLs of huggingface_hub, and the responses of a hub's API.
// list_hub() is declared in origin/listing.h.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "origin/listing.h"

namespace p2p::origin {

// hf://[models/|datasets/|spaces/]OWNER/NAME[@REVISION][/PATH]
struct HubUrl {
  std::string kind = "models";
  std::string repository;
  std::string revision = "main";
  std::string path;        // without a '/' at either end
  bool is_folder = false;  // if false, the path may be a file or a folder
};

Result<HubUrl> parse_hub_url(const std::string& url);

// Whether it is an hf:// URL whose revision is a whole commit hash.
bool names_hub_commit(const std::string& url);

struct HubRevision {
  std::string repository;  // its current name; may be empty
  std::string commit;
  bool is_private = false, is_gated = false;
};

Result<HubRevision> parse_hub_revision(const std::string& json);

// A response of tree or paths-info. Paths begin at the repository's root; a folder's ends in '/'.
Result<std::vector<Object>> parse_hub_entries(const std::string& json);

// The query of the rel="next" link in a Link header. Empty if there is none.
std::string next_page_query(std::string_view link);

}  // namespace p2p::origin
