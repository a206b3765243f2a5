// Applies `pin`, `unpin`, `rm`, `verify` and `list` to an image, which is several blobs that other
// images may share. Calls block.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "client/store_client.h"
#include "engine/cache/entry_record.h"
#include "images/stored_images.h"

namespace p2p::cli {

class ImageReferences {
 public:
  // Nothing unless `text` names an image that the agent has or had.
  static Result<std::optional<ImageReferences>> find(const client::Client& agent,
                                                     const std::string& text);

  // Fetches the missing parts, and pins all. If it cannot get one, it pins nothing.
  Result<engine::Changed> pin();
  Result<engine::Changed> unpin();
  // Spares the blobs that other images have too.
  Result<engine::Changed> remove();
  // Rehashes and repairs every stored blob. kCorrupt if a part is missing.
  Result<agent::Verified> verify(double timeout_seconds);

 private:
  using Ids = std::vector<std::string>;
  using Test = std::function<bool(const engine::ListedContent&)>;

  ImageReferences(client::Client agent, std::string name)
      : agent_(std::move(agent)), image_{std::move(name)} {}
  // False if the agent knows no such name.
  Result<bool> load();
  Status assign_unnamed_pins();
  Status fetch_missing() const;
  Result<engine::Changed> end_own_pin(const Ids& ids) const;
  // Ends this image's pin on these blobs, and the operator's where no other image needs it.
  Status release(const Ids& ids) const;
  bool is_pinned_for_another(const std::string& id) const;
  std::string owner() const { return engine::kImageOwner + image_.name; }
  bool any_of(const Ids& ids, const Test& test) const;
  // Removes the blobs of those other images.
  Ids blobs_except(Ids ids, const std::function<bool(const images::StoredImage&)>& is_spared) const;
  Result<engine::Changed> change(const Ids& ids, const engine::PinChange& how) const;

  client::Client agent_;
  images::StoredImage image_;
  std::vector<images::StoredImage> others_;
  std::map<std::string, engine::ListedContent> contents_;  // by id
};

// Replaces the rows of each image's blobs by one.
std::vector<engine::ListedContent> with_image_rows(std::vector<engine::ListedContent> rows,
                                                   const std::vector<images::StoredImage>& images);

}  // namespace p2p::cli
