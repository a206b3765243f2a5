#include "node/state_file.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "os/private_file.h"

namespace p2p::node {
namespace {

constexpr Duration kWriteRetry = std::chrono::seconds(5);
constexpr Duration kLastWriteTimeout = std::chrono::seconds(5);
// A corrupt file is replaced at once, so it is reported only long enough for an alert to be seen.
constexpr Duration kCorruptionNoticeTime = std::chrono::hours(1);

Status make_private_folders(const std::filesystem::path& folder) {
  if (std::error_code ignored;
      !folder.has_relative_path() || std::filesystem::is_directory(folder, ignored))
    return {};
  P2P_TRY(make_private_folders(folder.parent_path()));
  return make_folder(folder, 0700);
}

}  // namespace

StateFile::StateFile(net::Loop& loop, std::filesystem::path path, std::function<Bytes()> encode)
    : file_(loop, std::move(path), kMaxStateFileBytes),
      encode_(std::move(encode)),
      health_("saving the control state in " + file_.path().string()),
      write_timer_(loop, [this] { write(); }),
      wait_timer_(loop,
                  [this] {
                    run(writing_);
                    run(waiting_);
                  }),
      inbox_(loop) {}

StateFile::~StateFile() {
  if (is_dirty_) thread_.post([write = writer()] { static_cast<void>(write()); }, [] {});
  thread_.finish(std::chrono::steady_clock::now() + kLastWriteTimeout);
}

void StateFile::load(std::function<Status(ByteView)> decode) {
  loaded_at_ = net::Loop::now();
  save();  // finds an unwritable folder before anything depends on it
  file_.load(
      [decode = std::move(decode)](std::string_view text) { return decode(bytes_of(text)); });
}

std::string StateFile::problem() const {
  if (health_.is_down() || file_.found() != net::SavedState::Found::kCorrupt ||
      net::Loop::now() - loaded_at_ >= kCorruptionNoticeTime)
    return health_.warning();
  return absl::StrCat("the control state in ", file_.path().string(),
                      " was unusable at the last start (", file_.problem().message,
                      "), and is rebuilt from what the hosts report");
}

void StateFile::set_aside(const std::string& suffix) const {
  std::error_code ignored;
  std::filesystem::rename(file_.path(), file_.path().string() + "." + suffix, ignored);
}

std::function<Status()> StateFile::writer() const {
  return [folder = file_.path().parent_path(), write = file_.writer(encode_())]() -> Status {
    P2P_TRY(make_private_folders(folder));
    return write();
  };
}

void StateFile::save(std::function<void()> then) {
  is_dirty_ = true;
  write_timer_.arm(std::max(next_write_, net::Loop::now()));
  if (!then) return;
  if (waiting_.empty() && writing_.empty())
    wait_timer_.arm(net::Loop::now() + (health_.is_down() ? Duration::zero() : kStateWait));
  waiting_.push_back(std::move(then));
}

void StateFile::write() {
  is_dirty_ = false;
  next_write_ = kNever;
  writing_ = std::exchange(waiting_, {});
  const Time began = net::Loop::now();
  thread_.post([write = writer(), deliver = inbox_.sender<Status>(std::bind_front(
                                      &StateFile::on_written, this, began))] { deliver(write()); },
               [] {});
}

// The pause keeps constant changes from using the disk all the time.
void StateFile::on_written(Time began, const Status& written) {
  const Time now = net::Loop::now();
  written ? health_.on_success(now) : health_.on_failure(written.error().message, now);
  next_write_ = now + (written ? std::min(now - began, kWriteRetry) : kWriteRetry);
  if (is_dirty_ || !written) save();
  run(writing_);
}

void StateFile::run(Callbacks& callbacks) {
  for (const auto& callback : std::exchange(callbacks, {})) callback();
}

}  // namespace p2p::node
