#include "tools/p2p/store/image_references.h"

#include <algorithm>
#include <thread>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "images/image_service.h"
#include "images/logins.h"
#include "images/name.h"
#include "images/store_scan.h"
#include "net/log.h"

namespace p2p::cli {
namespace {

using engine::ListedContent;
using images::StoredImage;

constexpr Duration kSyncPoll = std::chrono::milliseconds(100);
constexpr int kMaxSyncPolls = 300;

bool has_operators_pin(const ListedContent& blob) {
  return blob.pins.contains(engine::kOperator) || blob.pins.contains(engine::kLegacyOwner);
}

// `pin ID` makes such a pin, as did `pin IMAGE` before version 0.6.0.
bool has_unnamed_pin(const ListedContent& blob) {
  return has_operators_pin(blob) && std::ranges::none_of(blob.pins, [](const auto& pin) {
           return pin.first.starts_with(engine::kImageOwner);
         });
}

std::vector<std::string> without(std::vector<std::string> ids,
                                 const std::vector<std::string>& others) {
  std::erase_if(ids, [&](const std::string& id) { return std::ranges::count(others, id) > 0; });
  return ids;
}

// Its owners and last use are those of the first blob, which is the manifest. It has no id, since
// `pin` and `rm` of that would act on the manifest alone.
ListedContent image_row(const StoredImage& image, const std::vector<const ListedContent*>& blobs) {
  ListedContent row = *blobs.front();
  row.id = "(image)";
  row.name = image.name;
  row.problem.clear();
  row.bytes = row.bytes_verified = 0;
  row.state = image.missing.empty() ? "complete" : "partial";
  for (const ListedContent* blob : blobs) {
    row.bytes += blob->bytes;
    row.bytes_verified += blob->bytes_verified;
    row.peers = std::max(row.peers, blob->peers);
    row.in_use |= blob->in_use;
    if (blob->activity == "fetching") row.activity = blob->activity;
    if (blob->problem.empty()) continue;
    row.problem = image.name + ": " + blob->problem;
    row.problem_kind = blob->problem_kind;
  }
  return row;
}

}  // namespace

Result<std::optional<ImageReferences>> ImageReferences::find(const client::Client& agent,
                                                             const std::string& text) {
  const std::optional<ImageReferences> none;
  const auto name = images::parse_image_name(text);
  if (!name || text.find_first_of(":@/") == std::string::npos) return none;

  ImageReferences found(agent, name->to_string());
  P2P_ASSIGN(const bool is_known, found.load());
  // A content may be named like the short form of an image, as "build:42".
  const auto is_namesake = [&](const auto& each) { return each.second.name == text; };
  if (!is_known || (text != found.image_.name && std::ranges::any_of(found.contents_, is_namesake)))
    return none;
  if (found.image_.blobs.empty())
    return usage_error(Cause::kNotFound, "the agent does not have ", text,
                       ", but only layers that it shares with other images");
  return std::optional(std::move(found));
}

Result<bool> ImageReferences::load() {
  P2P_ASSIGN(others_, images::stored_images(agent_, image_.name));
  const auto own = std::ranges::find(others_, image_.name, &StoredImage::name);
  if (own == others_.end()) return false;
  image_ = std::move(*own);
  others_.erase(own);

  P2P_ASSIGN(const auto listed, client::list_contents(agent_));
  for (const ListedContent& content : listed) contents_[content.id] = content;
  return true;
}

bool ImageReferences::any_of(const Ids& ids, const Test& test) const {
  return std::ranges::any_of(
      ids, [&](const std::string& id) { return contents_.contains(id) && test(contents_.at(id)); });
}

ImageReferences::Ids ImageReferences::blobs_except(
    Ids ids, const std::function<bool(const StoredImage&)>& is_spared) const {
  std::set<std::string> spared;
  for (const StoredImage& other : others_)
    if (is_spared(other)) spared.insert(other.blobs.begin(), other.blobs.end());
  std::erase_if(ids, [&](const std::string& id) { return spared.contains(id); });
  return ids;
}

Result<engine::Changed> ImageReferences::change(const Ids& ids,
                                                const engine::PinChange& how) const {
  if (ids.empty()) return engine::Changed();
  return client::set_pinned(agent_, absl::StrJoin(ids, ","), how);
}

// An unnamed pin of a manifest with several tags belongs to those that its pinned blobs are named
// after, since versions before 0.6.0 pinned blobs by name. Recording that for the other tags keeps
// a change of this one from ending their pin.
Status ImageReferences::assign_unnamed_pins() {
  bool has_assigned = false;
  for (const StoredImage& other : others_) {
    const auto is_shared_root = [&](const ListedContent& root) {
      return has_unnamed_pin(root) && std::ranges::count(image_.roots, root.id) > 0;
    };
    const auto is_pinned_by_name = [&](const ListedContent& blob) {
      return has_unnamed_pin(blob) && images::image_name_of(blob.name) == other.name;
    };
    if (!any_of(other.roots, is_shared_root) || !any_of(other.blobs, is_pinned_by_name)) continue;

    Ids pinned = other.blobs;
    std::erase_if(pinned, [&](const std::string& id) { return !any_of({id}, has_operators_pin); });
    P2P_TRY(change(pinned, {true, engine::kImageOwner + other.name}));
    has_assigned = true;
  }

  if (has_assigned) P2P_TRY(load());
  return {};
}

// By its digest, since the tag may have moved.
Status ImageReferences::fetch_missing() const {
  P2P_ASSIGN(images::ImageName name, images::parse_image_name(image_.name));
  if (!name.digest) name.digest = parse_sha256(image_.digest);
  net::log_info("fetching the missing parts of ", image_.name);
  P2P_TRY(images::fetch_image(
      agent_, {name.to_string(), image_.platforms, images::find_login(name, kNever)},
      [](const nlohmann::json&) {}));

  // The fetch ends with the last byte, and the store marks a blob as complete only after a sync.
  const auto is_syncing = [&](const ListedContent& blob) {
    return (blob.activity == "fetching" || blob.activity == "checking") &&
           blob.state != "complete" && images::image_name_of(blob.name) == image_.name;
  };
  for (int i = 0; i < kMaxSyncPolls; ++i, std::this_thread::sleep_for(kSyncPoll)) {
    P2P_ASSIGN(const auto listed, client::list_contents(agent_));
    if (std::ranges::none_of(listed, is_syncing)) break;
  }
  return {};
}

Result<engine::Changed> ImageReferences::pin() {
  if (!image_.missing.empty() || !image_.missing_attestations.empty()) {
    const Ids& lacking = image_.missing.empty() ? image_.missing_attestations : image_.missing;
    if (const Status fetched = fetch_missing(); !fetched)
      return fetched.error().prefixed(absl::StrCat("cannot pin ", image_.name, ", which lacks ",
                                                   absl::StrJoin(lacking, ", "), ": "));
    P2P_TRY(load());
  }
  if (!image_.missing.empty())
    return limit_error("cannot pin ", image_.name, ": the store has not kept ",
                       absl::StrJoin(image_.missing, ", "),
                       "; raise the agent's --max-size, or free space by `p2p unpin`");

  P2P_TRY(assign_unnamed_pins());
  P2P_ASSIGN(const engine::Changed changed, change(image_.blobs, {true, owner()}));
  if (!image_.missing_attestations.empty())
    net::log_warn(image_.name,
                  " is pinned without its attestation, which Docker 29.1 and later need; its "
                  "source does not have ",
                  absl::StrJoin(image_.missing_attestations, ", "));
  return changed;
}

bool ImageReferences::is_pinned_for_another(const std::string& id) const {
  return contents_.contains(id) && std::ranges::any_of(contents_.at(id).pins, [&](const auto& pin) {
           return pin.first.starts_with(engine::kImageOwner) && pin.first != owner();
         });
}

Result<engine::Changed> ImageReferences::end_own_pin(const Ids& ids) const {
  return change(ids, {.pinned = false, .owner = owner(), .keeps_operator = true});
}

Status ImageReferences::release(const Ids& ids) const {
  const Ids unneeded = blobs_except(ids, [&](const StoredImage& other) {
    return other.roots != image_.roots && any_of(other.roots, has_unnamed_pin);
  });
  P2P_TRY(change(unneeded, {false, owner()}));
  P2P_TRY(end_own_pin(without(ids, unneeded)));
  return {};
}

Result<engine::Changed> ImageReferences::unpin() {
  P2P_TRY(assign_unnamed_pins());

  // A layer keeps the pin even if its manifest was removed by its id.
  std::set<std::string> ids(image_.blobs.begin(), image_.blobs.end());
  for (const auto& [id, content] : contents_)
    if (content.pins.contains(owner())) ids.insert(id);
  P2P_TRY(release({ids.begin(), ids.end()}));

  // The owners of a shared layer do not keep this image.
  return end_own_pin({image_.blobs.front()});
}

Result<engine::Changed> ImageReferences::remove() {
  P2P_TRY(assign_unnamed_pins());

  // A further tag of the same manifest keeps it only by a pin.
  Ids unshared = blobs_except(
      image_.blobs, [&](const StoredImage& other) { return other.digest != image_.digest; });
  std::erase_if(unshared, [&](const std::string& id) { return is_pinned_for_another(id); });

  engine::Changed changed{image_.blobs.front(), ""};
  if (!unshared.empty())
    P2P_SET(changed, client::remove_content(agent_, absl::StrJoin(unshared, ",")));

  const Ids spared = without(image_.blobs, unshared);
  if (any_of(image_.roots, has_operators_pin)) P2P_TRY(release(spared));
  if (!spared.empty())
    net::log_info("keeping ", counted(spared.size(), "blob"), " of ", image_.name,
                  " for other images");
  return changed;
}

Result<agent::Verified> ImageReferences::verify(double timeout_seconds) {
  agent::Verified all{image_.name};
  Ids checked;
  for (Ids ids = image_.blobs; !ids.empty(); ids = without(image_.blobs, checked)) {
    const auto done = client::verify_stored(agent_, absl::StrJoin(ids, ","), timeout_seconds);
    if (!done) return done.error().prefixed("checking the blobs of " + image_.name + ": ");
    all.bytes += done->bytes;
    all.repaired |= done->repaired;
    checked.insert(checked.end(), ids.begin(), ids.end());

    // A corrupt manifest hides its layers until it is repaired.
    if (!image_.missing.empty()) P2P_TRY(load());
  }

  if (image_.missing.empty()) return all;
  return corrupt_error("the agent's copy of ", image_.name, " lacks ",
                       absl::StrJoin(image_.missing, ", "), "; to complete it, run `p2p pin ",
                       image_.name, "` or `p2p images fetch ", image_.name, "`");
}

std::vector<ListedContent> with_image_rows(std::vector<ListedContent> rows,
                                           const std::vector<StoredImage>& images) {
  std::map<std::string, ListedContent> by_id;
  for (const ListedContent& row : rows) by_id[row.id] = row;
  std::set<std::string> grouped;
  for (const StoredImage& image : images) grouped.insert(image.blobs.begin(), image.blobs.end());
  std::erase_if(rows, [&](const ListedContent& row) { return grouped.contains(row.id); });

  std::set<std::string> tagged;  // as REPOSITORY@DIGEST
  for (const StoredImage& image : images)
    if (const auto by_digest = images::digest_name_of_tag(image.name, image.digest))
      tagged.insert(*by_digest);
  for (const StoredImage& image : images) {
    if (tagged.contains(image.name)) continue;
    std::vector<const ListedContent*> blobs;
    for (const std::string& id : image.blobs)
      if (by_id.contains(id)) blobs.push_back(&by_id.at(id));
    if (!blobs.empty()) rows.push_back(image_row(image, blobs));
  }
  return rows;
}

}  // namespace p2p::cli
