#include "tools/p2p/services/images_options.h"

#include <algorithm>
#include <utility>

namespace p2p::cli {

void add_images_options(CommandSpec& command, ImagesOptions& options) {
  add_flag_option(command, "--images ADDR:PORT", options.listen,
                  "Serve a registry mirror for this host's containerd, Docker, Podman or CRI-O "
                  "here, like 127.0.0.1:7949; see `p2p images setup`. A port alone is on loopback. "
                  "Off by default")
      ->group(FlagGroup::kMirror)
      ->frequent();
  add_list_option(command, "--registry HOST[=URL]", options.registries,
                  "A registry to mirror, as image names spell it; add =URL if it is reached "
                  "elsewhere. '*.DOMAIN' stands for all below a domain, and p2p.invalid for "
                  "imported images. The common public registries by default")
      ->group(FlagGroup::kMirror);
  add_flag_option(
      command, "--hub URL", options.hub,
      "The model hub that the mirror serves under /hf; https://huggingface.co by default")
      ->group(FlagGroup::kMirror);
  add_flag_option(command, "--no-remembered-tags", options.forgets_tags,
                  "While a registry or hub is down, fail requests for a tag or branch instead of "
                  "serving its cached version")
      ->group(FlagGroup::kMirror);
  add_list_option(command, "--serve-private REGISTRY", options.private_registries,
                  "While this registry is down, serve the private images that the cluster has "
                  "pulled from it, without a login. Needs --cluster-key")
      ->group(FlagGroup::kMirror);
}

Result<std::optional<images::MirrorConfig>> mirror_config(const ImagesOptions& options) {
  if (options.listen.empty()) {
    if (options.registries.empty() && options.private_registries.empty())
      return std::optional<images::MirrorConfig>();
    const std::string flag = options.registries.empty() ? "--serve-private" : "--registry";
    return usage_error(flag + " configures the registry mirror, and needs --images");
  }
  images::MirrorConfig config;
  P2P_ASSIGN(config.listen, parse_local_place("--images", options.listen));
  config.serves_remembered_tags = !options.forgets_tags;
  if (!options.registries.empty()) config.registries.clear();
  for (const std::string& text : options.registries) {
    auto registry = images::parse_registry_address(text);
    if (!registry) return registry.error().prefixed("--registry: ");
    config.registries.push_back(*std::move(registry));
  }
  if (std::ranges::any_of(options.private_registries, images::is_registry_pattern))
    return usage_error("--serve-private takes no pattern; name the HOST here and in a --registry");
  for (const std::string& name : options.private_registries)
    if (std::ranges::count(config.registries, name, &images::RegistryAddress::name) == 0)
      return usage_error("--serve-private: '" + name +
                         "' is not mirrored; name the HOST of a --registry");
  for (images::RegistryAddress& registry : config.registries)
    registry.serves_private = std::ranges::count(options.private_registries, registry.name) > 0;
  if (!options.hub.empty()) P2P_SET(config.hub, images::parse_base_url(options.hub, "--hub"));
  return std::optional(std::move(config));
}

}  // namespace p2p::cli
