// Subject: the content that `inspect` or `verify` is asked about, and the way to its manifest.
#pragma once

#include <string>

#include "content/link.h"
#include "tools/p2p/engine_choice.h"

namespace p2p::cli {

struct SubjectOptions : NetworkOptions {
  std::string subject;   // a link, a name's link, or a name or id that the agent knows
  SourceOptions source;  // without its text
  double timeout_seconds = 5;
};

struct Subject {
  Link link;
  Job job;  // for fetch_manifest()
};

// S3 and hubs list their files, so their URLs have a manifest too.
bool is_listed_url(const std::string& text);

// The link is empty for such a URL.
Result<Subject> subject_of(const SubjectOptions& options);

}  // namespace p2p::cli
