#include "copy/source_plan.h"

#include <algorithm>

#include "content/name_pattern.h"
#include "net/log.h"

namespace p2p::copy {
namespace {

void warn_of_stray(const std::string& pattern, const std::vector<std::string>& sources) {
  for (const std::string& source : sources)
    if (const auto doubt = stray_meaning(pattern, source, false))
      return net::log_warn(doubt->refusal);

  if (!std::ranges::all_of(sources, [](const std::string& each) { return each.ends_with('/'); }))
    net::log_warn("the exclude '", pattern,
                  "' does not begin with a source's name, so it matches nothing in a source "
                  "without a final slash");
}

}  // namespace

Status check_remote_path(const RemotePath& remote) {
  P2P_TRY(check_no_port(remote));
  const std::string& path = remote.path;
  if (const std::size_t comma = path.rfind(','); comma != path.npos)
    if (const auto next = split_remote_path(path.substr(comma + 1));
        next && (next->path.starts_with('/') || path.starts_with(next->path + ",")))
      return usage_error("all hosts go before one path, as in a,b:" + next->path);
  if (path.find_first_of("~$") != 0 || path == "~" || path.starts_with("~/")) return {};
  return usage_error("'" + path + "': only ~/ is expanded; write the whole path");
}

Result<std::pair<std::string, std::string>> locate_source(const std::string& text,
                                                          bool may_dangle) {
  std::error_code failure;
  // A glob may name a file "~", which must not come to mean the home.
  if (exists(may_dangle ? std::filesystem::symlink_status(text, failure)
                        : std::filesystem::status(text, failure)))
    return std::pair(std::string(), text.starts_with('~') ? "./" + text : text);
  const auto remote = split_remote_path(text);
  if (!remote) return system_error("read", text, failure.value());
  P2P_TRY(check_remote_path(*remote));
  HostList host;
  P2P_TRY(host.add(remote->hosts));
  if (host.names().size() != 1) return usage_error("a source of the form HOST:PATH has one host");
  return std::pair(host.names().front(), remote->path);
}

Result<std::vector<SeedJob>> plan_several(const SeedJob& common,
                                          const std::vector<std::string>& paths, SourcePlace place,
                                          const FetchJob& fetch) {
  const bool is_local = place == SourcePlace::kLocal;
  const std::vector<std::string>& patterns = common.tree.excludes;
  const bool deletes = (fetch.overwrite || fetch.placement.deletes) && !fetch.dry_run;
  const std::vector<std::string> strays = stray_patterns(patterns, paths, fetch.path);
  if (!strays.empty()) warn_of_stray(strays.front(), paths);

  P2P_ASSIGN(NamePatterns excluded, NamePatterns::parse(patterns));
  std::vector<SeedJob> jobs;
  for (const std::string& path : paths) {
    const std::string name = typed_name(path);
    if (name.empty())
      return usage_error("'" + path + "' has no name of its own, so it must be the only source");

    // A shell's glob knows nothing of the excludes.
    std::error_code ignored;
    if (excluded.match(name, !is_local || std::filesystem::is_directory(path, ignored))) {
      if (path.ends_with('/'))
        net::log_warn("leaving out all of " + path + ", since an exclude matches its name");
      continue;
    }

    SeedJob& job = jobs.emplace_back(common);
    job.path = path;
    job.has_slash = path.ends_with('/');
    job.is_one_of_several = true;
    job.may_vanish = is_local;
    P2P_SET(job.tree.excludes, patterns_within(patterns, name, job.has_slash));
    for (const std::string& pattern : strays)
      if (auto doubt = stray_meaning(pattern, path, deletes))
        job.doubts.push_back(*std::move(doubt));
  }
  if (jobs.empty()) return usage_error("all sources are excluded");
  return jobs;
}

Result<SeedJob> plan_single(SeedJob job, const std::string& path, SourcePlace place,
                            const FetchJob& fetch) {
  const bool is_local = place == SourcePlace::kLocal, is_staged = place == SourcePlace::kStaged;
  const std::string name = typed_name(path);
  job.path = path;
  job.part = fetch.part;
  job.has_slash = !is_staged && (path.ends_with('/') || name.empty());
  if (name.empty() && !is_staged && !fetch.is_copy_itself)
    net::log_warn("'", path, "' is copied as a folder with its name; pass -T for only its files");

  if (std::error_code ignored; !is_local || std::filesystem::is_directory(path, ignored))
    return job;

  // A shell's glob may have matched only this file, so --exclude still applies to it.
  const std::vector<std::string>& all = job.tree.excludes;
  const auto typed = all.begin() + static_cast<std::ptrdiff_t>(job.excludes_from_files);
  P2P_ASSIGN(NamePatterns excluded, NamePatterns::parse({typed, all.end()}));
  if (excluded.match(name, false)) return usage_error("all sources are excluded");
  return job;
}

}  // namespace p2p::copy
