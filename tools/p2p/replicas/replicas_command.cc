// p2p replicas: the wanted and the actual copies of everything that the cluster keeps.
#include <algorithm>
#include <map>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/transformed.h"
#include "base/units.h"
#include "images/name.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

constexpr std::size_t kShownHolders = 4;

struct ReplicasOptions : NetworkOptions {
  std::string content;
  bool json = false;
};

using agent::ListedRequest;

bool is_request_for(const ListedRequest& row, const std::string& text) {
  constexpr std::size_t kMinPrefixDigits = 4;
  return row.name == text || (text.size() >= kMinPrefixDigits &&
                              (row.id.starts_with(text) || row.content.starts_with(text)));
}

// Host names, or addresses where hosts have the same name.
std::string holders_text(const std::vector<ListedRequest::Holder>& hosts) {
  std::vector<std::string> texts;
  for (const ListedRequest::Holder& host : hosts) {
    if (texts.size() == kShownHolders) {
      texts.push_back(absl::StrCat("and ", hosts.size() - kShownHolders, " more"));
      break;
    }
    const bool has_namesake =
        std::ranges::count(hosts, host.name, &ListedRequest::Holder::name) > 1;
    texts.push_back(absl::StrCat(has_namesake ? host.address : host.name,
                                 host.zone.empty() ? "" : "@" + host.zone,
                                 host.state == "complete" ? "" : " (" + host.state + ")"));
  }
  return texts.empty() ? "-" : absl::StrJoin(texts, ", ");
}

// The versions of a name are in the order of their import or request.
auto listing_order(const ListedRequest& row) {
  const std::string_view name = row.name;
  return row.digest.empty() ? std::pair(name, row.requested)
                            : std::pair(name.substr(0, name.find('@')), row.imported);
}

// Shows which tags point to each imported digest now, and its age.
void describe_imports(std::vector<ListedRequest>& requests, std::int64_t now) {
  std::map<std::string, std::vector<std::string>> tags;
  for (const ListedRequest& row : requests)
    if (const auto by_digest = images::digest_name_of_tag(row.name, row.digest))
      tags[*by_digest].push_back(row.name.substr(row.name.rfind(':') + 1));

  for (ListedRequest& row : requests) {
    if (row.digest.empty() || images::digest_name_of_tag(row.name, row.digest)) continue;
    const auto found = tags.find(row.name);
    row.owner =
        found == tags.end() ? "once " + row.owner : "tag " + absl::StrJoin(found->second, " and ");
    row.owner += ", imported " + ago_text(now - row.imported);
  }
}

std::vector<std::string> request_row(const ListedRequest& row, std::int64_t now) {
  const std::chrono::seconds left(std::max<std::int64_t>(row.expires - now, 0));
  return {row.id.substr(0, kRequestIdDigits),
          row.name,
          format_bytes(row.bytes),
          absl::StrCat(row.complete, " of ", row.wanted, row.all ? " (all)" : "",
                       row.zone.empty() ? "" : " in " + row.zone),
          row.renewal.empty() ? row.state : "unsigned",
          row.expires == 0 ? "never" : "in " + format_duration(left),
          row.owner,
          holders_text(row.hosts)};
}

void print_requests(const std::vector<ListedRequest>& requests,
                    const agent::ClusterSummary& cluster) {
  std::vector<std::vector<std::string>> rows = {
      {"ID", "NAME", "SIZE", "COPIES", "STATE", "EXPIRES", "OWNER", "HOSTS"}};
  for (const ListedRequest& row : requests) rows.push_back(request_row(row, cluster.time));
  add_version_times(rows, 1, "REQUESTED", transformed(requests, &ListedRequest::requested));
  print(table_text(rows));
  for (const ListedRequest& row : requests)
    if (!row.reason.empty())
      print(row.id.substr(0, kRequestIdDigits) + ": " + net::terminal_text(row.reason) + "\n");
  for (const ListedRequest& row : requests)
    if (!row.renewal.empty())
      print(net::terminal_text(absl::StrCat(
                row.name,
                " cannot be pulled, since no present operator has signed it; renew it with `",
                row.renewal, "`")),
            "\n");
  print(cluster.hosts, cluster.hosts == 1 ? " agent offers " : " agents offer ",
        format_bytes(cluster.space_bytes), " of replica space; ", format_bytes(cluster.used_bytes),
        " in use\n");
}

Result<int> list_replicas(const ReplicasOptions& options) {
  P2P_ASSIGN(const auto agent, choose_agent(options));
  P2P_TRY(check_can_replicate(options, agent));
  P2P_ASSIGN(auto listing, list_requests(options, agent));
  std::vector<ListedRequest>& requests = listing.requests;
  if (!listing.cluster.settled)
    net::log_warn(
        "the tracker or member has just started, and some agents may not have reported yet");
  if (!options.json) describe_imports(requests, listing.cluster.time);
  if (!options.content.empty()) {
    const auto link = Link::parse(options.content);
    const std::string text = link ? link->content.hex() : options.content;
    std::erase_if(requests, [&](const ListedRequest& row) { return !is_request_for(row, text); });
    if (requests.empty())
      return usage_error(Cause::kNotFound, "no replicas of '", text,
                         "' were requested; `p2p replicas` lists all requests");
  }
  std::ranges::stable_sort(requests, {}, listing_order);
  if (options.json)
    for (const ListedRequest& row : requests) print_json(row);
  else
    print_requests(requests, listing.cluster);
  return kOk;
}

}  // namespace

void add_replicas(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(app, run, "replicas", list_replicas,
                                              "Show where the replicas are, and which are missing");
  add_option(*command, "CONTENT", options->content, "Show only this name, id or link");
  add_planner_options(*command, *options);
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer("Example:\n  p2p replicas");
}

}  // namespace p2p::cli
