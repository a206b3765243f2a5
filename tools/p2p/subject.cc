#include "tools/p2p/subject.h"

#include <utility>

#include "origin/url.h"
#include "tools/p2p/replicas/replica_call.h"

namespace p2p::cli {

bool is_listed_url(const std::string& text) { return origin::scheme_traits(text).lists_files; }

Result<Subject> subject_of(const SubjectOptions& options) {
  if (origin::is_url(options.subject) && !is_listed_url(options.subject))
    return malformed_error(
        "not a p2p link: a file at a URL has no manifest; `p2p fetch --sha256` checks it");
  engine::Request request{.demand = engine::Demand::kManifest,
                          .timeout = from_seconds(options.timeout_seconds)};
  SourceOptions source = options.source;
  source.text = options.subject;
  P2P_ASSIGN(Job job, plan_job(source, std::move(request), options, AgentUse::kIfCompatible));
  if (is_listed_url(options.subject)) return Subject{{}, std::move(job)};
  const auto* const given = job.request.link();
  P2P_ASSIGN(Link link,
             given != nullptr ? Result<Link>(*given) : link_or_content(options.subject, options));
  return Subject{std::move(link), std::move(job)};
}

}  // namespace p2p::cli
