#include "engine/cache/store_suspects.h"

#include <utility>

#include "engine/cache/cache.h"

namespace p2p::engine {

StoreSuspects::StoreSuspects(Context& context, Contents& contents)
    : context_(context),
      contents_(contents),
      file_(context.loop, context.cache->catalog()->folder() / "suspects", kMaxSuspectsBytes),
      inbox_(context.loop) {
  file_.load([this](std::string_view bytes) -> Status {
    P2P_ASSIGN(const Suspects saved, Suspects::decode(bytes_of(bytes)));
    all_.merge(saved);
    tag_ = all_.tag();
    return {};
  });
  context.on_suspects = inbox_.sender<std::vector<FileStamp>>([this](const auto& files) {
    if (files.empty()) return;
    const Suspects added = all_.add(files);
    apply(added, nullptr);
    // For this user's commands that do not connect to the agent, such as `cp`.
    context_.cache->change([added](const Catalog&) {
      merge_user_suspects(added);
      return Status();
    });
  });
}

void StoreSuspects::merge(const Suspects& others, OnDone done) {
  Suspects added = all_.merge(others);
  if (added.empty()) return context_.cache->change(nullptr, std::move(done));
  apply(std::move(added), std::move(done));
}

void StoreSuspects::apply(Suspects added, OnDone done) {
  tag_ = all_.tag();
  const auto entries = std::make_shared<std::vector<ContentId>>();
  for (const auto& [id, transfer] : contents_.all()) entries->push_back(id);
  context_.cache->change(
      [entries, added = std::move(added),
       save = file_.writer(all_.encode())](const Catalog& catalog) {
        std::erase_if(*entries, [&](const ContentId& id) { return !catalog.distrust(id, added); });
        catalog.copied_paths().distrust(added);
        return save();
      },
      lifetime_.guard([this, entries, done = std::move(done)](const Status& saved) {
        for (const ContentId& id : *entries)
          if (Transfer* const transfer = contents_.get(id); transfer == nullptr)
            continue;
          else if (transfer->entry().record.is_seeded())
            transfer->on_suspected();
          else if (transfer->step() == Step::kServing)
            waiting_.push_back(id);
          else
            waiting_.push_front(id);  // it has found the damage itself
        tick();
        if (done) done(saved);
      }));
}

void StoreSuspects::tick() {
  const Time now = net::Loop::now();
  if (const Transfer* const active = repairing_ ? contents_.get(*repairing_) : nullptr) {
    if (active->step() == Step::kChecking) repair_deadline_ = now + kSharedRepairWait;
    if (active->step() != Step::kServing && now < repair_deadline_) return;
  }
  repairing_.reset();
  for (; !waiting_.empty() && !repairing_; waiting_.pop_front())
    if (Transfer* const transfer = contents_.get(waiting_.front())) {
      repairing_ = waiting_.front();
      repair_deadline_ = now + kSharedRepairWait;
      transfer->on_suspected();
    }
}

}  // namespace p2p::engine
