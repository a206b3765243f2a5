#include "tools/p2p/agent_fetch.h"

#include "absl/strings/str_cat.h"
#include "base/limits.h"
#include "crypto/sha256.h"
#include "net/log.h"
#include "os/private_file.h"
#include "storage/place.h"

namespace p2p::cli {
namespace {

// What agent::Control says of it.
net::FetchProgress fetch_progress_of(const nlohmann::json& json) {
  net::FetchProgress progress;
  progress.name = json.value("name", "");
  progress.is_folder = json.value("folder", false);
  progress.bytes_total = json.value("bytes_total", std::uint64_t{0});
  progress.bytes_verified = json.value("bytes_verified", std::uint64_t{0});
  progress.bytes_fetched = json.value("bytes_fetched", std::uint64_t{0});
  progress.bytes_reused = json.value("bytes_reused", std::uint64_t{0});
  progress.bytes_older = json.value("bytes_older", std::uint64_t{0});
  progress.elapsed = from_seconds(json.value("seconds", 0.0));
  progress.rate = json.value("bytes_per_second", 0.0);
  progress.peers = json.value("peers", std::size_t{0});
  progress.peers_met = json.value("peers_met", std::size_t{0});
  progress.share_of_limit = json.value("share_of_limit", 0.0);
  progress.bytes_origin = json.value("bytes_origin", std::uint64_t{0});
  progress.sha256 = parse_sha256(json.value("sha256", ""));
  return progress;
}

net::FetchWait fetch_wait_of(const nlohmann::json& json) {
  net::FetchWait wait{json.value("waits_for", ""), json.value("because", ""), std::nullopt};
  if (const auto left = json.find("gives_up_in_seconds"); left != json.end() && left->is_number())
    wait.gives_up_in = from_seconds(left->get<double>());
  return wait;
}

Result<std::shared_ptr<const Manifest>> read_manifest(const std::filesystem::path& path) {
  const auto encoded = read_whole_file(path, kMaxManifestBytes);
  if (!encoded)
    return Error{encoded.error().code,
                 encoded.error().message +
                     ". Who takes contents out of an agent's store must be in its group"};
  auto manifest = decode_manifest(bytes_of(*encoded));
  if (!manifest)
    return Error{ErrorCode::kCorrupt,
                 absl::StrCat(path.string(), " is damaged: ", manifest.error().message)};
  return std::make_shared<const Manifest>(*std::move(manifest));
}

const char* how(CopyMode mode) {
  switch (mode) {
    case CopyMode::kClone:
      return "cloned";
    case CopyMode::kLink:
      return "hard-linked";
    default:
      return "copied";
  }
}

// What the agent seeds from where it lies has only its manifest in the store.
bool is_in_store(const std::filesystem::path& data, const std::filesystem::path& manifest) {
  return data.parent_path() == manifest.parent_path();
}

// Out of the store to where it is to go.
Status take_out(const nlohmann::json& ready, const AgentFetch& wanted,
                net::FetchProgress& progress) {
  const std::filesystem::path data = ready.at("data").get<std::string>();
  const std::filesystem::path manifest_path = ready.at("manifest").get<std::string>();
  const bool in_store = is_in_store(data, manifest_path);
  P2P_ASSIGN(auto manifest, read_manifest(manifest_path));
  P2P_ASSIGN(const std::filesystem::path target, place_of(wanted.output, *manifest));
  StoreOptions options;
  options.overwrite = wanted.overwrite;
  options.part = wanted.part;
  options.resumes = false;
  options.checks_space = wanted.copy == CopyMode::kCopy;
  P2P_ASSIGN(auto store, Store::open(manifest, wanted.link.content, target, options));
  // A hard link to the user's own file would change with it.
  const bool is_separate = !in_store && wanted.copy == CopyMode::kAuto;
  P2P_ASSIGN(const CopyMode mode,
             store->copy_from(data, is_separate ? CopyMode::kSeparate : wanted.copy,
                              [](std::uint64_t) { return !is_interrupted(); }));
  P2P_TRY(store->commit());
  net::log_info(
      absl::StrCat(how(mode), " from ",
                   in_store ? "the agent's store" : data.string() + ", which the agent seeds,",
                   " to ", target.string()));
  progress.path = target;
  if (const Part* part = store->part())
    progress.part = {part->entries, manifest->entries.size(), part->bytes};
  return {};
}

// What would otherwise only fail when all is fetched. Before anything is known of the content only
// what no content may replace is refused.
Status check_output(const AgentFetch& wanted) {
  if (wanted.store_only || !wanted.output || !wanted.output->has_filename()) return {};
  std::error_code failure;
  if (std::filesystem::is_directory(*wanted.output, failure)) return {};
  return Store::check_place(*wanted.output, Manifest::Root::kFile, wanted.overwrite);
}

// The same when the agent has the manifest.
Status check_place_of(const net::FetchProgress& progress, const AgentFetch& wanted) {
  Manifest manifest;
  manifest.name = progress.name;
  manifest.root = progress.is_folder ? Manifest::Root::kFolder : Manifest::Root::kFile;
  P2P_ASSIGN(const std::filesystem::path target, place_of(wanted.output, manifest));
  return Store::check_place(target, manifest.root, wanted.overwrite);
}

}  // namespace

Status fetch_by_agent(AgentClient agent, const AgentFetch& wanted,
                      const net::FetchHandlers& handlers) {
  P2P_TRY(check_output(wanted));
  nlohmann::json request = {{"op", "fetch"},
                            {"patience", to_seconds(wanted.patience)},
                            {"pin", wanted.pin},
                            {"detach", wanted.detach}};
  if (wanted.url.empty())
    request["link"] = wanted.link.to_string();
  else
    request.update({{"url", wanted.url}, {"sha256", wanted.sha256}});
  P2P_TRY(agent.send(std::move(request), {{"tell_waiting", true}}));
  net::FetchProgress progress;
  const Time began = net::Loop::now();
  bool checked = wanted.store_only;
  for (;;) {
    P2P_ASSIGN(const nlohmann::json answer, agent.next());
    const std::string event = answer.at("event");
    if (event == "done" && wanted.detach) return {};
    if (event == "progress") {
      progress = fetch_progress_of(answer);
      // Agents of older versions do not say whether it is a folder.
      if (!checked && !progress.name.empty() && answer.contains("folder")) {
        P2P_TRY(check_place_of(progress, wanted));
        checked = true;
      }
      if (handlers.on_progress) handlers.on_progress(progress);
      continue;
    }
    if (event == "waiting") {
      if (handlers.on_waiting) handlers.on_waiting(fetch_wait_of(answer));
      continue;
    }
    progress.path = answer.at("data").get<std::string>();
    if (!wanted.store_only) P2P_TRY(take_out(answer, wanted, progress));
    progress.name = answer.at("name");
    progress.bytes_total = progress.bytes_verified = answer.at("bytes").get<std::uint64_t>();
    // Where nothing had to be fetched there was no progress: all of it was here.
    if (progress.peers_met == 0 && progress.bytes_fetched + progress.bytes_origin == 0)
      progress.bytes_reused = progress.bytes_total;
    progress.elapsed = net::Loop::now() - began;
    if (handlers.on_done) handlers.on_done(progress);
    return {};
  }
}

}  // namespace p2p::cli
