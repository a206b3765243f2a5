#include "tools/p2p/replicas/image_replication.h"

#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/units.h"
#include "client/store_client.h"
#include "images/image_manifest.h"
#include "images/image_service.h"
#include "images/logins.h"
#include "net/log.h"

namespace p2p::cli {
namespace {

std::function<void()> read_image(const images::ImagePull& request, const ReadContext& context) {
  const auto line = std::make_shared<ProgressLine>();
  const auto on_progress = [line, image = request.image](const nlohmann::json& event) {
    line->draw(image_progress_text(image, event));
  };
  const auto on_held = [line, context](const Result<images::HeldImage>& held) {
    line->wipe();
    if (!held) return context.on_read(held.error());
    if (!held->other_platforms.empty())
      net::log_info("leaving out the platforms ", absl::StrJoin(held->other_platforms, ", "),
                    "; --platform selects others, or all");
    context.order.stored = held->contents;
    context.order.resolved = held->resolved;
    context.on_read({});
  };
  const std::shared_ptr call = images::hold_image(context.callee, request, on_progress, on_held);
  return [call] { call->interrupt(); };
}

// The layers in a store have the name of their image, and do not count.
Result<bool> names_a_content(const client::Client& agent, const std::string& text) {
  P2P_ASSIGN(const auto listed, client::list_contents(agent));
  for (const engine::ListedContent& entry : listed) {
    if (entry.name != text && entry.source != text) continue;
    const auto found = client::find_content(agent, entry.id);
    if (!found && found.error().code != ErrorCode::kUsage) return found.error();
    if (found && !found->is_blob) return true;
  }
  return false;
}

// Each choice of platforms is a request of its own.
replica::ReplicateOrder named_for_image(replica::ReplicateOrder order,
                                        const images::ImageName& image,
                                        const std::vector<std::string>& platforms) {
  order.name = image.to_string();
  for (const std::string& platform : platforms)
    absl::StrAppend(&order.name, " --platform ", platform);
  order.key = order.name;
  order.image = true;
  return order;
}

}  // namespace

void add_platform_option(CommandSpec& command, std::vector<std::string>& platforms,
                         std::string_view variable) {
  add_option(command, "--platform PLATFORM", platforms,
             "For an image: the platform, like linux/arm64, or all; this host's by default")
      ->envname(variable)
      ->group(FlagGroup::kSelection);
}

Result<std::vector<std::string>> platform_names(const std::vector<std::string>& values) {
  std::set<std::string> names;
  bool has_all = false;
  for (const std::string& value : values)
    for (const absl::string_view text : absl::StrSplit(value, ',')) {
      has_all |= text == images::kAllPlatforms;
      const auto platform = images::parse_platform(std::string(text));
      if (!platform) return usage_error("--platform: " + platform.error().message);
      names.insert(platform->to_string());
    }
  if (has_all) names = {images::kAllPlatforms};
  return std::vector<std::string>(names.begin(), names.end());
}

std::string image_progress_text(const std::string& image, const nlohmann::json& event) {
  const auto progress = event.get<images::ImageProgress>();
  return absl::StrCat(image, "  ", progress.blobs, " of ", progress.blobs_total, " blobs  ",
                      format_bytes(progress.bytes), " of ", format_bytes(progress.bytes_total));
}

Result<std::optional<images::ImageName>> image_named(const std::string& text,
                                                     const ImageChoice& choice,
                                                     const std::optional<client::Client>& agent) {
  const std::optional<images::ImageName> none;
  auto image = images::parse_image_name(text);
  if (choice.platforms.empty()) {
    if (!image || text.find_first_of(":@/") == std::string::npos) return none;
    P2P_ASSIGN(const bool is_content, agent ? names_a_content(*agent, text) : Result<bool>(false));
    if (is_content) return none;
  }
  if (!image) return image.error();
  if (image->registry == kImportRegistry && image->digest) image->tag.clear();
  return std::optional(*std::move(image));
}

Result<nlohmann::json> replicate_image(const images::ImageName& image, const ImageChoice& choice,
                                       const NetworkOptions& options,
                                       const std::optional<client::Client>& agent,
                                       replica::ReplicateOrder order, const TimeLimit& limit,
                                       const OnReplicaEvent& on_event) {
  P2P_ASSIGN(const std::vector<std::string> platforms, platform_names(choice.platforms));
  images::ImagePull hold{image.to_string(), platforms};
  for (const std::string& text : choice.registries) {
    const auto registry = images::parse_registry_address(text);
    if (!registry) return usage_error("--registry: " + registry.error().message);
    if (registry->name == image.registry) hold.registry = text;
  }
  if (image.registry == kImportRegistry && hold.registry.empty()) {
    if (!platforms.empty()) return usage_error("--platform does not apply to an imported image");
    order.text = image.to_string();
    auto done = run_order(std::move(order), options, agent, on_event);
    if (done || done.error().cause != Cause::kNotFound) return done;
    return done.error().reworded(image.to_string(), " is not imported; see `p2p images import`");
  }
  hold.login = images::find_login(image, limit.deadline());
  if (limit.has_passed()) return limit.timed_out("the credential helper is still running");
  return replicate_origin(options, agent, named_for_image(std::move(order), image, platforms),
                          limit, on_event,
                          [&](const ReadContext& context) { return read_image(hold, context); });
}

Result<nlohmann::json> withdraw_image(const std::string& text, const images::ImageName& image,
                                      const ImageChoice& choice, const NetworkOptions& options,
                                      const std::optional<client::Client>& agent,
                                      replica::ReplicateOrder order) {
  P2P_ASSIGN(const std::vector<std::string> platforms, platform_names(choice.platforms));
  auto done = run_order(named_for_image(order, image, platforms), options, agent);
  if (!done || done->get<agent::ReplicateResult>().was_requested || !platforms.empty() ||
      text == image.to_string())
    return done;
  // The request of a content that this host does not have may be named like "build:42".
  order.text = text;
  auto by_name = run_order(std::move(order), options, agent);
  return !by_name && by_name.error().code == ErrorCode::kUsage ? done : by_name;
}

}  // namespace p2p::cli
